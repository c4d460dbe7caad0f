//! Puts the runs of one shard in order. No IO.

use std::collections::BTreeMap;

use bytes::Bytes;
use tributary_proto::Timeline;

use super::log_object::Run;
use super::names::ManifestName;

/// The clocks of two cores, which put their times into the names of log objects, may differ by this
/// many milliseconds.
pub(crate) const MAX_CLOCK_OFFSET_MS: i64 = 10 * 60_000;

/// The entries that follow a shard's tables. Runs may overlap, since several cores may have
/// uploaded the same entries.
pub(crate) struct LogTail {
    timeline: Timeline,
    /// The number of entries so far, and the time of the object with the last of them.
    pub(crate) entries: u64,
    pub(crate) time_ms: i64,
    /// Runs that have come too early, by their first index, each with the time of its object.
    early: BTreeMap<u64, (Run, i64)>,
    has_dropped_runs: bool,
}

impl LogTail {
    pub(crate) fn after(manifest: &ManifestName) -> Self {
        let ManifestName { timeline, entries, time_ms, .. } = *manifest;
        LogTail { timeline, entries, time_ms, early: BTreeMap::new(), has_dropped_runs: false }
    }

    /// Takes a run from an object with this time, and returns the records that come next. The times
    /// must not decrease.
    pub(crate) fn offer(&mut self, run: Run, time_ms: i64) -> Vec<Bytes> {
        if run.timeline == self.timeline
            && self.early.get(&run.first).is_none_or(|(known, _)| known.end() < run.end())
        {
            self.early.insert(run.first, (run, time_ms));
        }
        let mut records = Vec::new();
        while let Some(next) = self.early.first_entry().filter(|next| *next.key() <= self.entries) {
            let (run, _) = next.remove();
            if run.end() > self.entries {
                records.extend_from_slice(&run.records[(self.entries - run.first) as usize..]);
                self.entries = run.end();
                self.time_ms = time_ms.max(self.time_ms);
            }
        }
        // The entries in front of these will not come any more.
        let before = self.early.len();
        self.early.retain(|_, (_, then_ms)| time_ms - *then_ms <= MAX_CLOCK_OFFSET_MS);
        self.has_dropped_runs |= self.early.len() < before;
        records
    }

    /// Whether the bucket has later entries, which cannot be applied because some in front of them
    /// are missing.
    pub(crate) fn has_gap(&self) -> bool {
        self.has_dropped_runs || !self.early.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use tributary_proto::ShardId;

    use super::*;

    fn tail() -> LogTail {
        LogTail::after(&ManifestName {
            shard: ShardId(0),
            timeline: Timeline(1),
            time_ms: 0,
            entries: 3,
            log_from_ms: 0,
        })
    }

    fn offer(tail: &mut LogTail, timeline: u32, indexes: Range<u8>, time_ms: i64) -> Vec<u8> {
        let first = indexes.start.into();
        let records = indexes.map(|index| vec![index].into()).collect();
        tail.offer(Run { shard: ShardId(0), timeline: Timeline(timeline), first, records }, time_ms)
            .concat()
    }

    #[test]
    fn each_entry_of_the_timeline_comes_once_and_in_order() {
        let mut tail = tail();
        assert_eq!(offer(&mut tail, 1, 0..5, 1), [3, 4]);
        assert_eq!(offer(&mut tail, 0, 5..9, 2), [0; 0], "an old core still uploads");
        assert_eq!(offer(&mut tail, 1, 7..9, 3), [0; 0], "the clock of a new leader is behind");
        assert_eq!(offer(&mut tail, 1, 4..7, 4), [5, 6, 7, 8]);
        assert_eq!(offer(&mut tail, 1, 5..8, 5), [0; 0]);
        assert_eq!((tail.entries, tail.time_ms, tail.has_gap()), (9, 4, false));
    }

    #[test]
    fn runs_after_a_gap_take_bounded_memory() {
        let mut tail = tail();
        for first in 5..200 {
            assert!(offer(&mut tail, 1, first..first + 1, i64::from(first) * 60_000).is_empty());
        }
        assert_eq!((tail.entries, tail.early.len(), tail.has_gap()), (3, 11, true));
    }
}
