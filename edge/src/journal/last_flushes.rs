//! When each group last had data, by which idle groups are found.

use tributary_otlp::{GroupIndex, WindowDeltas};

/// For each group index, the edge's running time in milliseconds at the last flush with its data.
#[derive(Debug, Default)]
pub(crate) struct LastFlushes(Vec<i64>);

impl LastFlushes {
    pub(crate) fn record(&mut self, flushed: &WindowDeltas, running_ms: i64) {
        for slot in flushed.slots() {
            let at = slot.0 as usize;
            if self.0.len() <= at {
                self.0.resize(at + 1, i64::MIN);
            }
            self.0[at] = self.0[at].max(running_ms);
        }
    }

    /// Whether a flush at or after this running time had data of the group.
    pub(crate) fn has_since(&self, slot: GroupIndex, running_ms: i64) -> bool {
        self.0.get(slot.0 as usize).is_some_and(|last_ms| *last_ms >= running_ms)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<i64>()
    }
}
