//! The slowest span of each cell, with its ids.

use tributary_model::{Exemplar, SpanIds};
use tributary_time::{NanoTimestamp, Timestamp};

/// The slowest span by cell index. Empty if exemplars are switched off.
#[derive(Debug)]
pub(super) struct Slowest {
    is_wanted: bool,
    by_cell: Vec<Exemplar>,
}

/// Marks a cell without an exemplar. Spans with a duration of zero never become one.
const NONE: Exemplar = Exemplar {
    duration_ns: 0,
    end: Timestamp::EPOCH,
    ids: SpanIds { trace: [0; 16], span: [0; 8] },
};

impl Slowest {
    pub(super) fn new(is_wanted: bool, cells: usize) -> Self {
        Slowest { is_wanted, by_cell: Vec::with_capacity(if is_wanted { cells } else { 0 }) }
    }

    pub(super) fn add_cell(&mut self) {
        if self.is_wanted {
            self.by_cell.push(NONE);
        }
    }

    /// Records a span. `ids` is called only if the span is the slowest so far; a span without ids
    /// is skipped.
    #[inline(always)]
    pub(super) fn see(
        &mut self,
        cell: u32,
        duration_ns: u64,
        end_ns: u64,
        ids: impl FnOnce() -> Option<SpanIds>,
    ) {
        if let Some(slowest) = self.by_cell.get_mut(cell as usize)
            && duration_ns > slowest.duration_ns
            && let Some(ids) = ids()
        {
            let end = NanoTimestamp::from_ns(end_ns).to_timestamp();
            *slowest = Exemplar { duration_ns, end, ids };
        }
    }

    /// Offers the caller's or the callee's span of a call between services as a cell's exemplar.
    /// `ids` are those of the client span at both ends, so that both choose the same call.
    #[inline(always)]
    pub(super) fn see_call(&mut self, cell: u32, end_ns: u64, ids: Option<SpanIds>) {
        if let Some((kept, ids)) = self.by_cell.get_mut(cell as usize).zip(ids) {
            let call = Exemplar::for_call(ids, NanoTimestamp::from_ns(end_ns).to_timestamp());
            if call.duration_ns > kept.duration_ns {
                *kept = call;
            }
        }
    }

    pub(super) fn finish(self) -> Vec<Exemplar> {
        self.by_cell
    }
}
