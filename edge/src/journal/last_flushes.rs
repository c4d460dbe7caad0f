//! When each group last had data, by which idle groups are found.

use tributary_otlp::{GroupIndex, WindowDeltas};
use tributary_time::Millis;

/// The time of the last flush for a group that was never in a flush. It is less than any running
/// time.
const NEVER: Millis = Millis::from_ms(i64::MIN);

/// For each group index, the edge's running time at the last flush with its data.
#[derive(Debug, Default)]
pub(crate) struct LastFlushes(Vec<Millis>);

impl LastFlushes {
    pub(crate) fn record(&mut self, flushed: &WindowDeltas, running: Millis) {
        for slot in flushed.slots() {
            let at = slot.0 as usize;
            if self.0.len() <= at {
                self.0.resize(at + 1, NEVER);
            }
            self.0[at] = self.0[at].max(running);
        }
    }

    /// Whether a flush at or after this running time had data of the group.
    pub(crate) fn has_since(&self, slot: GroupIndex, running: Millis) -> bool {
        self.0.get(slot.0 as usize).is_some_and(|last| *last >= running)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<Millis>()
    }
}
