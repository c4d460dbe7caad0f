//! Active ranges: the ranges of time in which the series of a group have samples.
//!
//! A window with spans gives them a sample at each boundary from its start until the idle time
//! after its end. A deleted range has only the samples of windows that were added to it after the
//! delete. Each window acts alone, so the samples of an aggregate are those of all its members.

use tributary_model::WindowEnd;
use tributary_store::{RetentionCutoffs, TimeRange};

use super::boundaries::Boundaries;
use crate::source::TimeMs;

/// Collects the windows of one group after the other.
#[derive(Debug)]
pub(super) struct ActiveRanges {
    idle_ms: TimeMs,
    /// The longest time between two windows of a run.
    max_gap_ms: TimeMs,
    complete_to: Option<TimeMs>,
    cutoffs: RetentionCutoffs,
    deleted: Vec<TimeRange>,
    runs: Vec<Run>,
}

/// The samples at all boundaries in `first..=last`, which both are boundaries.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActiveRange {
    pub(super) boundaries: Boundaries,
    pub(super) first: TimeMs,
    pub(super) last: TimeMs,
}

/// Windows whose ends are at most the idle time apart.
#[derive(Clone, Copy, Debug)]
struct Run {
    window_ms: TimeMs,
    first_end: TimeMs,
    last_end: TimeMs,
    /// Later windows have another resolution, or are on the other side of a deleted range's end.
    latest_end: TimeMs,
}

impl ActiveRanges {
    pub(super) fn new(
        idle_ms: TimeMs,
        complete_to: Option<TimeMs>,
        cutoffs: RetentionCutoffs,
    ) -> Self {
        // Without an idle time, each window would be a run of its own, and nobody needs the gaps.
        let max_gap_ms = if idle_ms > 0 { idle_ms } else { TimeMs::MAX };
        ActiveRanges {
            idle_ms,
            max_gap_ms,
            complete_to,
            cutoffs,
            deleted: Vec::new(),
            runs: Vec::new(),
        }
    }

    /// Forgets the windows so far, and begins a group in which these ranges were deleted.
    pub(super) fn begin(&mut self, deleted: &[TimeRange]) {
        self.runs.clear();
        self.deleted.clear();
        self.deleted.extend_from_slice(deleted);
    }

    /// Adds the windows of a sum, which are given by the ends of the first and the last one.
    #[inline(always)]
    pub(super) fn add(&mut self, window_ms: TimeMs, first_end: TimeMs, last_end: TimeMs) {
        if let Some(run) = self.runs.last_mut()
            && run.window_ms == window_ms
            && (run.first_end..=run.last_end.saturating_add(self.max_gap_ms)).contains(&first_end)
            && last_end <= run.latest_end
        {
            run.last_end = run.last_end.max(last_end);
        } else {
            self.begin_run(window_ms, first_end, last_end);
        }
    }

    /// Adds windows of one resolution, in ascending order.
    pub(super) fn add_all(
        &mut self,
        window_ms: TimeMs,
        ends: impl DoubleEndedIterator<Item = TimeMs> + Clone,
    ) {
        let Some((first, last)) = ends.clone().next().zip(ends.clone().next_back()) else { return };
        let is_near =
            |earlier: TimeMs, later: TimeMs| later.abs_diff(earlier) <= self.max_gap_ms as u64;
        let is_one_run = is_near(first, last) || ends.clone().is_sorted_by(|a, b| is_near(*a, *b));
        if self.deleted.is_empty() && is_one_run {
            self.add(window_ms, first, last);
        } else {
            ends.for_each(|end| self.add(window_ms, end, end));
        }
    }

    /// Replaces `found` by the group's active ranges. They are in any order, and may overlap.
    pub(super) fn find(&self, found: &mut Vec<ActiveRange>) {
        found.clear();
        let Some(newest) = self.runs.iter().map(|run| run.last_end).max() else { return };
        // After the completeness time, missing data does not mean that there were no spans.
        let until = self.complete_to.map_or(newest, |complete_to| complete_to.max(newest));
        for run in &self.runs {
            let boundaries = Boundaries { window_ms: run.window_ms, cutoffs: self.cutoffs };
            let first_end = self.cutoffs.window(WindowEnd(run.first_end)).0;
            let last_end = self.cutoffs.window(WindowEnd(run.last_end)).0;
            let idle_ms = self.idle_ms.max(boundaries.width_at(last_end));
            let first = first_end.saturating_sub(boundaries.width_at(first_end));
            let last = last_end.saturating_add(idle_ms).min(until.max(last_end));
            let begun = found.len();
            found.push(ActiveRange { boundaries, first, last: boundaries.at_or_before(last) });
            for deleted in self.deleted.iter().filter(|range| !range.contains(first_end)) {
                let whole = found.split_off(begun);
                found.extend(whole.into_iter().flat_map(|active| active.without(*deleted)));
            }
        }
    }

    #[inline(never)]
    fn begin_run(&mut self, window_ms: TimeMs, first_end: TimeMs, last_end: TimeMs) {
        let of_deletes = self.deleted.iter().flat_map(|range| [range.from_ms, range.to_ms]);
        let limits = of_deletes.chain([self.cutoffs.minutes_ms, self.cutoffs.raw_ms]);
        let latest_end = limits.filter(|limit| *limit >= first_end).min().unwrap_or(TimeMs::MAX);
        self.runs.push(Run { window_ms, first_end, last_end, latest_end });
    }
}

impl ActiveRange {
    /// The parts before and after a range.
    fn without(self, range: TimeRange) -> impl Iterator<Item = ActiveRange> {
        let last = self.last.min(self.boundaries.at_or_before(range.from_ms));
        let first = self.first.max(self.boundaries.after(range.to_ms));
        let parts = [ActiveRange { last, ..self }, ActiveRange { first, ..self }];
        parts.into_iter().filter(|part| part.first <= part.last)
    }
}
