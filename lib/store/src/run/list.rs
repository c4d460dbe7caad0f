//! The runs of one tenant and content, sorted by period, and within a period by age.
//!
//! Stored series add four runs a day to each shard that has one of them, however few they are. So the
//! descriptions of their old runs are packed (decision 0127). A read of old times unpacks the list,
//! and the writer drops that copy when it plans its next jobs.

use std::sync::{Arc, OnceLock};

use super::content::Content;
use super::description::{FINAL_LEVEL, Run, RunRows};
use super::packed::PackedRuns;
use crate::delete::TimeRange;
use crate::family::DAY_MS;

/// A period is packed if the list has one that begins so much later.
const PACKED_AFTER_MS: i64 = 3 * DAY_MS;

#[derive(Debug)]
pub(crate) struct RunList {
    /// All runs of some first periods. They are final.
    old: Option<Arc<PackedRuns>>,
    /// It is never empty.
    recent: Vec<Run>,
    /// The old and the recent runs, if somebody has needed them.
    unpacked: OnceLock<Vec<Run>>,
}

impl RunList {
    pub(crate) fn new(run: Run) -> Self {
        RunList { old: None, recent: vec![run], unpacked: OnceLock::new() }
    }

    pub(crate) fn content(&self) -> Content {
        self.recent[0].content
    }

    pub(crate) fn first(&self) -> &Run {
        self.old.as_ref().map_or(&self.recent[0], |old| &old.first)
    }

    /// The runs that are not packed. Only lists of stored series have others, which are final.
    pub(crate) fn recent(&self) -> &[Run] {
        &self.recent
    }

    /// All runs. Their memory stays in use for a while.
    pub(crate) fn all(&self) -> &[Run] {
        match self.old {
            Some(_) => self.unpacked.get_or_init(|| self.iter().collect()),
            None => &self.recent,
        }
    }

    /// All runs, for a reader that needs them once.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Run> {
        self.old.iter().flat_map(|old| old.iter()).chain(self.recent.iter().cloned())
    }

    /// The runs whose periods overlap a range.
    pub(crate) fn overlapping(&self, range: TimeRange) -> &[Run] {
        let is_recent = |old: &Arc<PackedRuns>| old.last.period().to_ms <= range.from_ms;
        let runs = if self.old.as_ref().is_none_or(is_recent) { self.recent() } else { self.all() };
        overlapping(runs, range)
    }

    /// The size of the packed runs on disk. They are archived, and have only a stream of values.
    pub(crate) fn old_bytes(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.stored_bytes)
    }

    /// It leaves out the unpacked copy, and so does not change.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(self.recent()) + self.old.as_ref().map_or(0, |old| old.memory_bytes())
    }

    /// The highest number of a run that lies before some rows, in their column family.
    pub(crate) fn last_before(&self, rows: RunRows) -> Option<u64> {
        let is_before = |of: &RunRows| of.family() == rows.family() && of.number < rows.number;
        let old = self.old.as_ref().filter(|old| rows.is_archived && old.numbers.0 < rows.number);
        let of_old = old.and_then(|old| match old.numbers {
            (_, highest) if highest < rows.number => Some(highest),
            _ => old.iter().map(|run| run.number).filter(|number| *number < rows.number).max(),
        });
        let recent = self.recent.iter().map(Run::rows).filter(is_before);
        recent.map(|of| of.number).chain(of_old).max()
    }

    /// The numbers of its runs, without those that it shares with another list in packed form.
    pub(crate) fn numbers_beside(&self, other: Option<&RunList>) -> impl Iterator<Item = u64> {
        let of_other = other.and_then(|other| other.old.as_ref());
        let old =
            self.old.iter().filter(move |old| of_other.is_none_or(|of| !Arc::ptr_eq(of, old)));
        let old = old.flat_map(|old| old.iter().map(|run| run.number));
        old.chain(self.recent.iter().map(|run| run.number))
    }

    pub(crate) fn insert(&mut self, run: Run) {
        let runs = self.runs_for_change(run.start_ms);
        let order = |run: &Run| (run.start_ms, run.last_checkpoint, run.number);
        runs.insert(runs.partition_point(|other| order(other) < order(&run)), run);
    }

    /// Returns the size of the run, and whether the list is now empty and has to be dropped.
    pub(crate) fn remove(&mut self, run: &Run) -> (u64, bool) {
        let start_ms = if self.recent.len() == 1 { i64::MIN } else { run.start_ms };
        let runs = self.runs_for_change(start_ms);
        let removed = runs.extract_if(.., |other| other.number == run.number);
        (removed.map(|run| run.bytes()).sum(), runs.is_empty())
    }

    /// The runs among which those of a period are.
    fn runs_for_change(&mut self, start_ms: i64) -> &mut Vec<Run> {
        if self.old.as_ref().is_some_and(|old| start_ms <= old.last.start_ms) {
            self.recent = self.iter().collect();
            self.old = None;
        }
        self.unpacked.take();
        &mut self.recent
    }

    /// A list with the same runs in less memory, if there is one.
    pub(crate) fn packed(&self) -> Option<Self> {
        if !self.content().is_of_series() {
            return None;
        }
        let before_ms = self.recent[self.recent.len() - 1].start_ms.saturating_sub(PACKED_AFTER_MS);
        let is_old = |run: &Run| run.start_ms < before_ms && run.level == FINAL_LEVEL;
        let periods = self.recent.chunk_by(|one, next| one.start_ms == next.start_ms);
        let count = periods.take_while(|runs| runs.iter().all(is_old)).map(<[Run]>::len).sum();
        let (old, recent) = self.recent.split_at(count);
        if old.is_empty() {
            return self.unpacked.get().map(|_| self.clone());
        }
        let old = Some(Arc::new(PackedRuns::new(self.old.as_deref(), old)));
        Some(RunList { old, recent: recent.to_vec(), unpacked: OnceLock::new() })
    }
}

/// The clone has no unpacked copy.
impl Clone for RunList {
    fn clone(&self) -> Self {
        RunList { old: self.old.clone(), recent: self.recent.clone(), unpacked: OnceLock::new() }
    }
}

/// Those runs of a list whose periods overlap a range.
pub(crate) fn overlapping(runs: &[Run], range: TimeRange) -> &[Run] {
    if runs.is_empty() || range.is_empty() {
        return &[];
    }
    let first_ms = runs[0].content.period().start(range.from_ms + 1);
    let later = &runs[runs.partition_point(|run| run.start_ms < first_ms)..];
    &later[..later.partition_point(|run| run.start_ms < range.to_ms)]
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const PERIOD_MS: i64 = DAY_MS / 3;

    fn final_run(number: u64, period: i64) -> Run {
        let start_ms = 20_000 * DAY_MS + period * PERIOD_MS;
        let mut run = Run::new(number, Content::Samples, start_ms, number / 500);
        run.include_times(start_ms + 60_000, start_ms + PERIOD_MS);
        run.stream_bytes[0] = 900 + number % 97;
        Run { level: FINAL_LEVEL, entries: 2, largest_entry: 400 + number % 53, ..run }
    }

    #[test]
    fn a_year_of_a_few_series_takes_a_tenth_of_its_memory_unless_it_was_read() {
        let mut list = RunList::new(final_run(0, 0));
        (1..1200).for_each(|period| list.insert(final_run(4000 * period as u64, period)));
        let packed = list.packed().unwrap();
        assert!(packed.memory_bytes() < list.memory_bytes() / 10, "{}", packed.memory_bytes());

        let last_days = TimeRange { from_ms: final_run(0, 1191).start_ms, ..TimeRange::ALL };
        assert_eq!(packed.overlapping(last_days).len(), 9);
        assert!(packed.packed().is_none(), "reading the last days has unpacked it");
        assert_eq!(packed.all(), list.all());
        assert!(packed.packed().unwrap().unpacked.get().is_none());
    }

    proptest! {
        #[test]
        fn packing_changes_no_answer(steps in vec((0..4u8, 0..30i64, 0..30i64), 1..60)) {
            let mut plain = RunList::new(final_run(0, 20));
            let mut list = plain.clone();
            for (number, (action, period, other)) in (1..).zip(steps) {
                if action > 0 {
                    let level = if other < 3 { 0 } else { FINAL_LEVEL };
                    let run = Run { level, ..final_run(number, period) };
                    plain.insert(run.clone());
                    list.insert(run);
                } else if plain.recent.len() > 1 {
                    let run = plain.recent[period as usize % plain.recent.len()].clone();
                    prop_assert_eq!(list.remove(&run), plain.remove(&run));
                }
                list = list.packed().unwrap_or(list);
                let [from_ms, to_ms] = [period, other].map(|of| final_run(0, of).start_ms + of % 3 - 1);
                let range = TimeRange { from_ms, to_ms };
                prop_assert_eq!(list.overlapping(range), plain.overlapping(range));
                prop_assert_eq!(list.all(), plain.all());
                prop_assert_eq!(list.first(), plain.first());
                let rows = RunRows { number: other as u64, is_archived: action % 2 == 1 };
                prop_assert_eq!(list.last_before(rows), plain.last_before(rows));
                let unfinished = |of: &RunList| of.recent.iter().filter(|run| run.level == 0).count();
                prop_assert_eq!(unfinished(&list), unfinished(&plain));
            }
        }
    }
}
