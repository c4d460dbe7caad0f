//! The runs of one tenant and content, sorted by period, and within a period by age.
//!
//! Stored series add four runs a day to each shard that has one of them, however few they are. So
//! the descriptions of their old runs are packed (decision 0127). A read of old times unpacks the
//! list, and the writer drops that copy when it plans its next jobs.

use std::sync::{Arc, OnceLock};

use tributary_time::{Millis, Timestamp};

use super::content::Content;
use super::description::{FINAL_LEVEL, Run, RunRows};
use super::packed::PackedRuns;
use crate::delete::TimeRange;

/// The age after which a period's runs are packed, measured from the start of the list's latest
/// period.
const PACKED_AFTER: Millis = Millis::from_days(3);

/// The descriptions of all runs of one tenant and content, sorted by period and then by age.
#[derive(Debug)]
pub(crate) struct RunList {
    /// The runs of the oldest periods, in packed form. All of them are final.
    old: Option<Arc<PackedRuns>>,
    /// The runs that are not packed. There is always at least one.
    recent: Vec<Run>,
    /// A cached copy of the old and the recent runs together, made when a reader first needs it.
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

    /// The runs that are not packed. Only lists of stored series also have packed runs, which are
    /// final.
    pub(crate) fn recent(&self) -> &[Run] {
        &self.recent
    }

    /// Returns all runs as a slice. If some are packed, this unpacks them, and the copy stays in
    /// memory until the writer drops it.
    pub(crate) fn all(&self) -> &[Run] {
        match self.old {
            Some(_) => self.unpacked.get_or_init(|| self.iter().collect()),
            None => &self.recent,
        }
    }

    /// Iterates over all runs without keeping an unpacked copy, for a reader that needs them once.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Run> {
        self.old.iter().flat_map(|old| old.iter()).chain(self.recent.iter().cloned())
    }

    /// The runs whose periods overlap a range.
    pub(crate) fn overlapping(&self, range: TimeRange) -> &[Run] {
        let is_recent = |old: &Arc<PackedRuns>| old.last.period().to <= range.from;
        let runs = if self.old.as_ref().is_none_or(is_recent) { self.recent() } else { self.all() };
        overlapping(runs, range)
    }

    /// The size of the packed runs on disk. They are archived, and have only a stream of values.
    pub(crate) fn old_bytes(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.stored_bytes)
    }

    /// The memory of the list in bytes. The unpacked copy is not counted, so that reads do not
    /// change the result.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(self.recent()) + self.old.as_ref().map_or(0, |old| old.memory_bytes())
    }

    /// The highest run number below that of `rows`, among this list's runs in the same column
    /// family.
    pub(crate) fn last_before(&self, rows: RunRows) -> Option<u64> {
        let last_packed = match &self.old {
            Some(old) if rows.is_archived && old.lowest_number < rows.number => {
                if old.highest_number < rows.number {
                    Some(old.highest_number)
                } else {
                    old.iter().map(|run| run.number).filter(|number| *number < rows.number).max()
                }
            }
            _ => None,
        };
        self.recent
            .iter()
            .map(Run::rows)
            .filter(|other| other.family() == rows.family() && other.number < rows.number)
            .map(|other| other.number)
            .chain(last_packed)
            .max()
    }

    /// The numbers of this list's runs. The packed ones are skipped if `other` shares them.
    pub(crate) fn numbers_beside(&self, other: Option<&RunList>) -> impl Iterator<Item = u64> {
        let other_old = other.and_then(|other| other.old.as_ref());
        let old = self
            .old
            .iter()
            .filter(move |old| other_old.is_none_or(|other_old| !Arc::ptr_eq(other_old, old)));
        let old = old.flat_map(|old| old.iter().map(|run| run.number));
        old.chain(self.recent.iter().map(|run| run.number))
    }

    pub(crate) fn insert(&mut self, run: Run) {
        let runs = self.runs_for_change(run.start);
        let order = |run: &Run| (run.start, run.last_checkpoint, run.number);
        runs.insert(runs.partition_point(|other| order(other) < order(&run)), run);
    }

    /// Removes a run. Returns its size in bytes, and whether the list is now empty and has to be
    /// dropped.
    pub(crate) fn remove(&mut self, run: &Run) -> (u64, bool) {
        let start = if self.recent.len() == 1 { Timestamp::MIN } else { run.start };
        let runs = self.runs_for_change(start);
        let removed = runs.extract_if(.., |other| other.number == run.number);
        (removed.map(|run| run.bytes()).sum(), runs.is_empty())
    }

    /// Returns the unpacked runs, so that the caller can change those of the period that starts at
    /// `start`. If that period is packed, the whole list is unpacked first.
    fn runs_for_change(&mut self, start: Timestamp) -> &mut Vec<Run> {
        if self.old.as_ref().is_some_and(|old| start <= old.last.start) {
            self.recent = self.iter().collect();
            self.old = None;
        }
        self.unpacked.take();
        &mut self.recent
    }

    /// Returns a list with the same runs in less memory, or `None` if there is nothing to pack and
    /// no unpacked copy to drop.
    pub(crate) fn packed(&self) -> Option<Self> {
        if !self.content().is_for_stored_series() {
            return None;
        }
        let before = self.recent[self.recent.len() - 1].start.saturating_sub(PACKED_AFTER);
        let is_old = |run: &Run| run.start < before && run.level == FINAL_LEVEL;
        let periods = self.recent.chunk_by(|run, next| run.start == next.start);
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

/// Returns the part of a sorted list of runs whose periods overlap a range.
pub(crate) fn overlapping(runs: &[Run], range: TimeRange) -> &[Run] {
    if runs.is_empty() || range.is_empty() {
        return &[];
    }
    let first_start = runs[0].content.period().start(range.from + Millis::ONE);
    let later = &runs[runs.partition_point(|run| run.start < first_start)..];
    &later[..later.partition_point(|run| run.start < range.to)]
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const PERIOD: Millis = Millis::from_hours(8);

    fn final_run(number: u64, period: i64) -> Run {
        let start = Timestamp::EPOCH + Millis::from_days(20_000) + period * PERIOD;
        let mut run = Run::new(number, Content::Samples, start, number / 500);
        run.include_times(start + Millis::MINUTE, start + PERIOD);
        run.stream_bytes[0] = 900 + number % 97;
        Run { level: FINAL_LEVEL, entries: 2, largest_entry: 400 + number % 53, ..run }
    }

    #[test]
    fn a_year_of_a_few_series_takes_a_tenth_of_its_memory_unless_it_was_read() {
        let mut list = RunList::new(final_run(0, 0));
        for period in 1..1200 {
            list.insert(final_run(4000 * period as u64, period));
        }
        let packed = list.packed().unwrap();
        assert!(packed.memory_bytes() < list.memory_bytes() / 10, "{}", packed.memory_bytes());

        let last_days = TimeRange { from: final_run(0, 1191).start, ..TimeRange::ALL };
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
                let [from, to] = [period, other].map(|period| final_run(0, period).start + Millis::from_ms(period % 3 - 1));
                let range = TimeRange { from, to };
                prop_assert_eq!(list.overlapping(range), plain.overlapping(range));
                prop_assert_eq!(list.all(), plain.all());
                prop_assert_eq!(list.first(), plain.first());
                let rows = RunRows { number: other as u64, is_archived: action % 2 == 1 };
                prop_assert_eq!(list.last_before(rows), plain.last_before(rows));
                let unfinished = |list: &RunList| list.recent.iter().filter(|run| run.level == 0).count();
                prop_assert_eq!(unfinished(&list), unfinished(&plain));
            }
        }
    }
}
