//! The windows that a request needs, and how exactly it needs them.

use std::sync::Arc;

use tributary_store::TimeRange;

use super::request::{Origin, SumsRequest};
use super::step_ranges::StepRanges;
use crate::source::TimeMs;
use crate::span_series::boundaries::HOUR_MS;

pub(super) struct NeededWindows {
    /// The windows that give the steps their values or their samples. It may be empty.
    pub(super) range: TimeRange,
    /// Of earlier windows it only matters that they exist.
    pub(super) values_after_ms: TimeMs,
    /// The times at which the range of some step begins or ends. The store may add up the windows
    /// between two of them.
    pub(super) cuts_ms: Vec<TimeMs>,
}

impl NeededWindows {
    /// `ranges` has those of each width that the tenant's windows have.
    pub(super) fn of(request: &SumsRequest, ranges: &[Arc<StepRanges>]) -> Self {
        let is_latest = request.aggregate.function.is_latest();
        let idle_ms = request.reading.idle_ms;
        let mut from_ms = TimeMs::MAX;
        let mut to_ms = TimeMs::MIN;
        let mut cuts_ms = Vec::new();
        for ranges in ranges {
            let StepRanges { boundaries, firsts, lasts, .. } = &**ranges;
            // A window has samples for the idle time after it, and a rollup for at least its width.
            let earliest_ms = firsts[0].saturating_sub(idle_ms.max(HOUR_MS));
            let reach_ms = idle_ms.max(boundaries.width_at(earliest_ms));
            from_ms = from_ms.min(boundaries.at_or_before(firsts[0].saturating_sub(reach_ms)));
            // The window after the last step has a sample at its start.
            to_ms = to_ms.max(boundaries.after(lasts[lasts.len() - 1]));
            cuts_ms.extend(lasts);
            if !is_latest {
                cuts_ms.extend(firsts);
            }
        }
        // The stable sort merges the ascending runs in linear time.
        cuts_ms.sort();
        cuts_ms.dedup();
        if idle_ms > 0 && matches!(request.origin, Origin::Aggregates(_)) {
            // Only the existence of these windows matters, which the sums of whole hours tell.
            // Recent label sets have no sums.
            from_ms = from_ms.saturating_sub(from_ms.rem_euclid(HOUR_MS));
        }
        let from_ms = from_ms.max(request.cutoffs.hours_ms);
        let values_after_ms = match cuts_ms.first() {
            Some(first) if !is_latest => *first,
            _ => TimeMs::MIN,
        };
        let range = TimeRange { from_ms, to_ms: to_ms.max(from_ms) };
        NeededWindows { range, values_after_ms, cuts_ms }
    }
}
