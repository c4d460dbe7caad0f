//! Active ranges: the ranges of time in which the series of a group have samples.
//!
//! A window with spans gives them a sample at each boundary from its start until the idle time
//! after its end. A deleted range has only the samples of windows that were added to it after the
//! delete. Each window acts alone, so the samples of an aggregate are those of all its members.

use tributary_model::WindowEnd;
use tributary_store::{RetentionCutoffs, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::boundaries::Boundaries;

/// Collects the windows of one group after the other.
#[derive(Debug)]
pub(super) struct ActiveRanges {
    idle: Millis,
    /// The longest time between two windows of a run.
    max_gap: Millis,
    complete_to: Option<Timestamp>,
    cutoffs: RetentionCutoffs,
    deleted: Vec<TimeRange>,
    runs: Vec<Run>,
}

/// The samples at all boundaries in `first..=last`, which both are boundaries.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActiveRange {
    pub(super) boundaries: Boundaries,
    pub(super) first: Timestamp,
    pub(super) last: Timestamp,
}

/// Windows whose ends are at most the idle time apart.
#[derive(Clone, Copy, Debug)]
struct Run {
    window: Millis,
    first_end: Timestamp,
    last_end: Timestamp,
    /// Later windows have another resolution, or are on the other side of a deleted range's end.
    latest_end: Timestamp,
}

impl ActiveRanges {
    pub(super) fn new(
        idle: Millis,
        complete_to: Option<Timestamp>,
        cutoffs: RetentionCutoffs,
    ) -> Self {
        // Without an idle time, each window would be a run of its own, and nobody needs the gaps.
        let max_gap = if idle > Millis::ZERO { idle } else { Millis::MAX };
        ActiveRanges { idle, max_gap, complete_to, cutoffs, deleted: Vec::new(), runs: Vec::new() }
    }

    /// Forgets the windows so far, and begins a group in which these ranges were deleted.
    pub(super) fn begin(&mut self, deleted: &[TimeRange]) {
        self.runs.clear();
        self.deleted.clear();
        self.deleted.extend_from_slice(deleted);
    }

    /// Adds the windows of a sum, which are given by the ends of the first and the last one.
    #[inline(always)]
    pub(super) fn add(&mut self, window: Millis, first_end: Timestamp, last_end: Timestamp) {
        if let Some(run) = self.runs.last_mut()
            && run.window == window
            && (run.first_end..=run.last_end.saturating_add(self.max_gap)).contains(&first_end)
            && last_end <= run.latest_end
        {
            run.last_end = run.last_end.max(last_end);
        } else {
            self.begin_run(window, first_end, last_end);
        }
    }

    /// Adds windows of one resolution, in ascending order.
    pub(super) fn add_all(
        &mut self,
        window: Millis,
        ends: impl DoubleEndedIterator<Item = Timestamp> + Clone,
    ) {
        let Some((first, last)) = ends.clone().next().zip(ends.clone().next_back()) else { return };
        let is_near =
            |earlier: Timestamp, later: Timestamp| later.abs_diff(earlier) <= self.max_gap;
        let is_one_run = is_near(first, last) || ends.clone().is_sorted_by(|a, b| is_near(*a, *b));
        if self.deleted.is_empty() && is_one_run {
            self.add(window, first, last);
        } else {
            ends.for_each(|end| self.add(window, end, end));
        }
    }

    /// Replaces `found` by the group's active ranges. They are in any order, and may overlap.
    pub(super) fn find(&self, found: &mut Vec<ActiveRange>) {
        found.clear();
        let Some(newest) = self.runs.iter().map(|run| run.last_end).max() else { return };
        // After the completeness time, missing data does not mean that there were no spans.
        let until = self.complete_to.map_or(newest, |complete_to| complete_to.max(newest));
        for run in &self.runs {
            let boundaries = Boundaries { window: run.window, cutoffs: self.cutoffs };
            let first_end = self.cutoffs.window(WindowEnd::at(run.first_end)).timestamp();
            let last_end = self.cutoffs.window(WindowEnd::at(run.last_end)).timestamp();
            let idle = self.idle.max(boundaries.width_at(last_end));
            let first = first_end.saturating_sub(boundaries.width_at(first_end));
            let last = last_end.saturating_add(idle).min(until.max(last_end));
            let begun = found.len();
            found.push(ActiveRange { boundaries, first, last: boundaries.at_or_before(last) });
            for deleted in self.deleted.iter().filter(|range| !range.contains(first_end)) {
                let whole = found.split_off(begun);
                found.extend(whole.into_iter().flat_map(|active| active.without(*deleted)));
            }
        }
    }

    #[inline(never)]
    fn begin_run(&mut self, window: Millis, first_end: Timestamp, last_end: Timestamp) {
        let of_deletes = self.deleted.iter().flat_map(|range| [range.from, range.to]);
        let limits = of_deletes.chain([self.cutoffs.minutes, self.cutoffs.raw]);
        let latest_end = limits.filter(|limit| *limit >= first_end).min().unwrap_or(Timestamp::MAX);
        self.runs.push(Run { window, first_end, last_end, latest_end });
    }
}

impl ActiveRange {
    /// The parts before and after a range.
    fn without(self, range: TimeRange) -> impl Iterator<Item = ActiveRange> {
        let last = self.last.min(self.boundaries.at_or_before(range.from));
        let first = self.first.max(self.boundaries.after(range.to));
        let parts = [ActiveRange { last, ..self }, ActiveRange { first, ..self }];
        parts.into_iter().filter(|part| part.first <= part.last)
    }
}
