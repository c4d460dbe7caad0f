//! The time range of the windows that a request needs, and the precision with which it needs them.

use std::sync::Arc;

use tributary_store::TimeRange;
use tributary_time::{Millis, Timestamp};

use super::request::{Origin, SumsRequest};
use super::step_ranges::StepRanges;

pub(super) struct NeededWindows {
    /// The range of the windows that add to a step's value, or produce a sample in its range. It
    /// may be empty.
    pub(super) range: TimeRange,
    /// The time after which the values of windows are needed. For earlier windows, it only matters
    /// that they exist.
    pub(super) values_after: Timestamp,
    /// The times at which the range of some step begins or ends. The store may add up the windows
    /// between two of them.
    pub(super) cuts: Vec<Timestamp>,
}

impl NeededWindows {
    /// Computes the needed windows from `ranges`, which has one entry for each window width that
    /// the tenant uses.
    pub(super) fn new(request: &SumsRequest, ranges: &[Arc<StepRanges>]) -> Self {
        let is_latest = request.aggregate.function.is_latest();
        let idle = request.reading.idle;
        let mut from = Timestamp::MAX;
        let mut to = Timestamp::MIN;
        let mut cuts = Vec::new();
        for ranges in ranges {
            let StepRanges { boundaries, firsts, lasts, .. } = &**ranges;
            // A window produces samples for the idle time after its end, and a rollup for at least
            // its own width.
            let earliest = firsts[0].saturating_sub(idle.max(Millis::HOUR));
            let reach = idle.max(boundaries.width_at(earliest));
            from = from.min(boundaries.at_or_before(firsts[0].saturating_sub(reach)));
            // The window after the last step produces a sample at its start.
            to = to.max(boundaries.after(lasts[lasts.len() - 1]));
            cuts.extend(lasts);
            if !is_latest {
                cuts.extend(firsts);
            }
        }
        // The stable sort merges the ascending runs in linear time.
        cuts.sort();
        cuts.dedup();
        if idle > Millis::ZERO && matches!(request.origin, Origin::Aggregates(_)) {
            // For the earliest windows it only matters that they exist, which the store can tell
            // from its hourly sums. Label sets are not rounded, since recent ones have no such
            // sums.
            from = from.saturating_sub(from.offset_in(Millis::HOUR));
        }
        let from = from.max(request.cutoffs.hours);
        let values_after = match cuts.first() {
            Some(first) if !is_latest => *first,
            _ => Timestamp::MIN,
        };
        let range = TimeRange { from, to: to.max(from) };
        NeededWindows { range, values_after, cuts }
    }
}
