//! Active ranges: the ranges of time in which the series of a group have samples.
//!
//! A window with spans produces a sample at each window boundary, from its start until the idle
//! time after its end. In a deleted range, only windows that arrived after the delete produce
//! samples. Each window does so independently of the others, so the samples of an aggregate are the
//! union of those of its members.

use tributary_model::WindowEnd;
use tributary_store::{RetentionCutoffs, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::boundaries::Boundaries;

/// Computes the active ranges of a group from its windows. It is reused for one group after the
/// other.
#[derive(Debug)]
pub(crate) struct ActiveRanges {
    idle: Millis,
    /// The longest time between two windows of a run.
    max_gap: Millis,
    complete_to: Option<Timestamp>,
    cutoffs: RetentionCutoffs,
    deleted: Vec<TimeRange>,
    runs: Vec<Run>,
}

/// A time range with a sample at each window boundary in `first..=last`. Both ends are boundaries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ActiveRange {
    pub(crate) boundaries: Boundaries,
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
}

/// A sequence of windows in which each ends at most the idle time after the one before.
#[derive(Clone, Copy, Debug)]
struct Run {
    window: Millis,
    first_end: Timestamp,
    last_end: Timestamp,
    /// The latest end of a window that may join this run. A later window has another resolution, or
    /// lies beyond the start or the end of a deleted range.
    latest_end: Timestamp,
}

impl ActiveRanges {
    pub(crate) fn new(
        idle: Millis,
        complete_to: Option<Timestamp>,
        cutoffs: RetentionCutoffs,
    ) -> Self {
        // With an idle time of zero, the caller does not care about gaps. Ignoring them avoids a
        // separate run for each window.
        let max_gap = if idle > Millis::ZERO { idle } else { Millis::MAX };
        ActiveRanges { idle, max_gap, complete_to, cutoffs, deleted: Vec::new(), runs: Vec::new() }
    }

    /// Starts a new group, and discards the windows of the previous one. `deleted` has the time
    /// ranges that were deleted from the group.
    pub(crate) fn begin(&mut self, deleted: &[TimeRange]) {
        self.runs.clear();
        self.deleted.clear();
        self.deleted.extend_from_slice(deleted);
    }

    /// Adds a window, or several that the store has summed up. `window` is their width, and the
    /// timestamps are the ends of the first and the last one.
    #[inline(always)]
    pub(crate) fn add(&mut self, window: Millis, first_end: Timestamp, last_end: Timestamp) {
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

    /// Adds windows or sums of one resolution, in ascending order. Each is given by the ends of its
    /// first and its last window.
    pub(crate) fn add_all(
        &mut self,
        window: Millis,
        ends: impl DoubleEndedIterator<Item = (Timestamp, Timestamp)> + Clone,
    ) {
        let Some((first, _)) = ends.clone().next() else { return };
        let Some((_, last)) = ends.clone().next_back() else { return };
        let is_near =
            |earlier: Timestamp, later: Timestamp| later.abs_diff(earlier) <= self.max_gap;
        let is_one_run =
            is_near(first, last) || ends.clone().is_sorted_by(|a, b| is_near(a.1, b.0));
        if self.deleted.is_empty() && is_one_run {
            self.add(window, first, last);
        } else {
            for (first, last) in ends {
                self.add(window, first, last);
            }
        }
    }

    /// Replaces the contents of `found` with the group's active ranges. They are in any order, and
    /// may overlap.
    pub(crate) fn find(&self, found: &mut Vec<ActiveRange>) {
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
        let delete_limits = self.deleted.iter().flat_map(|range| [range.from, range.to]);
        let limits = delete_limits.chain([self.cutoffs.minutes, self.cutoffs.raw]);
        let latest_end = limits.filter(|limit| *limit >= first_end).min().unwrap_or(Timestamp::MAX);
        self.runs.push(Run { window, first_end, last_end, latest_end });
    }
}

impl ActiveRange {
    /// Returns the parts of this active range that lie before and after `range`.
    fn without(self, range: TimeRange) -> impl Iterator<Item = ActiveRange> {
        let last = self.last.min(self.boundaries.at_or_before(range.from));
        let first = self.first.max(self.boundaries.after(range.to));
        let parts = [ActiveRange { last, ..self }, ActiveRange { first, ..self }];
        parts.into_iter().filter(|part| part.first <= part.last)
    }
}
