//! Puts the log sections of one shard in order. No IO.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use tributary_proto::Timeline;

use super::log_object::LogSection;

/// A reordering buffer for the log entries that follow a shard's tables. Sections may overlap,
/// since several cores may have uploaded the same entries.
pub(crate) struct LogTail {
    timeline: Timeline,
    /// The indexes of the log entries that have not been returned yet.
    wanted: Range<u64>,
    /// The sections that have arrived before their predecessors, by their first index.
    early: BTreeMap<u64, LogSection>,
}

impl LogTail {
    pub(crate) fn new(timeline: Timeline, wanted: Range<u64>) -> Self {
        LogTail { timeline, wanted, early: BTreeMap::new() }
    }

    pub(crate) fn wants(&self, timeline: Timeline, entries: Range<u64>) -> bool {
        timeline == self.timeline
            && entries.start.max(self.wanted.start) < entries.end.min(self.wanted.end)
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Adds a section of the shard's log, which may arrive out of order. Returns the records that
    /// now continue the log without a gap.
    pub(crate) fn offer(&mut self, section: LogSection) -> Vec<Bytes> {
        if self.wants(section.timeline, section.first..section.end())
            && self.early.get(&section.first).is_none_or(|known| known.end() < section.end())
        {
            self.early.insert(section.first, section);
        }
        let mut records = Vec::new();
        while let Some(next) =
            self.early.first_entry().filter(|next| *next.key() <= self.wanted.start)
        {
            let section = next.remove();
            let new =
                section.records.into_iter().skip((self.wanted.start - section.first) as usize);
            records.extend(new.zip(&mut self.wanted).map(|(record, _)| record));
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use tributary_proto::ShardId;

    use super::*;

    fn offer(tail: &mut LogTail, timeline: u32, indexes: Range<u8>) -> Vec<u8> {
        let first = indexes.start.into();
        let records = indexes.map(|index| vec![index].into()).collect();
        tail.offer(LogSection { shard: ShardId(0), timeline: Timeline(timeline), first, records })
            .concat()
    }

    #[test]
    fn each_entry_of_the_timeline_comes_once_and_in_order() {
        let mut tail = LogTail::new(Timeline(1), 3..9);
        assert_eq!(offer(&mut tail, 1, 0..5), [3, 4]);
        assert_eq!(offer(&mut tail, 0, 5..9), [0; 0], "an old core still uploads");
        assert_eq!(offer(&mut tail, 1, 7..12), [0; 0], "the clock of a new leader is behind");
        assert!(!tail.is_complete());
        assert_eq!(offer(&mut tail, 1, 4..7), [5, 6, 7, 8]);
        assert_eq!(offer(&mut tail, 1, 5..8), [0; 0]);
        assert!(tail.is_complete());
    }

    #[test]
    fn sections_after_a_gap_take_no_memory() {
        let mut tail = LogTail::new(Timeline(1), 3..4);
        assert!(offer(&mut tail, 1, 5..200).is_empty() && tail.early.is_empty());
    }
}
