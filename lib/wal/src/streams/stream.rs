//! The durable state of one stream.

use std::collections::VecDeque;
use std::ops::Range;

use super::records::location::RecordLocation;
use super::records::table::Metadata;
use super::{Index, Position};

/// The number of locations for which an empty stream may keep memory.
const SPARE_LOCATIONS: usize = 256;

pub(super) struct Stream {
    first: Index,
    /// The position of the last truncation, or of the record that created the stream.
    pub(super) epoch: Position,
    /// The locations of all records from the first on, 16 bytes each.
    locations: VecDeque<RecordLocation>,
    pub(super) metadata: Metadata,
}

/// The locations of records that are dead now.
pub(super) type Freed = Vec<RecordLocation>;

impl Stream {
    pub(super) fn new(first: Index, epoch: Position) -> Self {
        Stream { first, epoch, locations: VecDeque::new(), metadata: Metadata::new() }
    }

    pub(super) fn first(&self) -> Index {
        self.first
    }

    pub(super) fn next(&self) -> Index {
        Index(self.first.0 + self.locations.len() as u64)
    }

    pub(super) fn get(&self, index: Index) -> Option<RecordLocation> {
        self.locations.get(self.offset(index)?).copied()
    }

    pub(super) fn locations(&self) -> impl Iterator<Item = RecordLocation> {
        self.locations.iter().copied()
    }

    pub(super) fn push(&mut self, location: RecordLocation) {
        self.locations.push_back(location);
    }

    /// Replaces the location of an existing record, and returns the old one.
    pub(super) fn put(&mut self, index: Index, location: RecordLocation) -> Option<RecordLocation> {
        let at = self.offset(index)?;
        Some(std::mem::replace(self.locations.get_mut(at)?, location))
    }

    pub(super) fn truncate(&mut self, from: Index) -> Freed {
        let keep = usize::try_from(from.0.saturating_sub(self.first.0)).unwrap_or(usize::MAX);
        self.locations.drain(keep.min(self.locations.len())..).collect()
    }

    pub(super) fn purge(&mut self, before: Index) -> Freed {
        let most = before.0.saturating_sub(self.first.0);
        let gone = self.locations.len().min(usize::try_from(most).unwrap_or(usize::MAX));
        self.first = self.first.max(before);
        let freed = self.locations.drain(..gone).collect();
        // Release the memory after a burst.
        if self.locations.capacity() > 4 * self.locations.len() + SPARE_LOCATIONS {
            self.locations.shrink_to(2 * self.locations.len());
        }
        freed
    }

    /// Removes all records, and continues at `first`.
    pub(super) fn restart(&mut self, first: Index) -> Freed {
        self.first = first;
        self.locations.drain(..).collect()
    }

    /// Extends the stream up to the index `next` with records that are marked as lost.
    pub(super) fn lose_until(&mut self, next: Index) {
        while self.next() < next {
            self.locations.push_back(RecordLocation::LOST);
        }
    }

    /// Extends the stream at its beginning, down to the index `first`, with records that are marked
    /// as lost.
    pub(super) fn lose_from(&mut self, first: Index) {
        while self.first > first {
            self.first = Index(self.first.0 - 1);
            self.locations.push_front(RecordLocation::LOST);
        }
    }

    /// Marks the last `count` records below `below` as lost, except for those at or after the
    /// position `until`.
    pub(super) fn mark_lost_before(&mut self, below: Index, count: u64, until: Position) -> Freed {
        let from = Index(below.0.saturating_sub(count).max(self.first.0));
        let mut freed = Freed::new();
        for index in (from.0..below.min(self.next()).0).map(Index) {
            if self.get(index).is_some_and(|location| location.position < until) {
                freed.extend(self.put(index, RecordLocation::LOST));
            }
        }
        freed
    }

    /// The ranges of lost records.
    pub(super) fn lost(&self) -> Vec<Range<Index>> {
        let mut ranges: Vec<Range<Index>> = Vec::new();
        for (index, location) in (self.first.0..).map(Index).zip(&self.locations) {
            if !location.is_lost() {
                continue;
            }
            match ranges.last_mut() {
                Some(range) if range.end == index => range.end = index.next(),
                _ => ranges.push(index..index.next()),
            }
        }
        ranges
    }

    fn offset(&self, index: Index) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.first.0)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(n: u64) -> RecordLocation {
        RecordLocation::new(Position(n), n, 1)
    }

    fn stream(first: u64, records: u64) -> Stream {
        let mut stream = Stream::new(Index(first), Position(0));
        for n in 0..records {
            stream.push(location(n));
        }
        stream
    }

    #[test]
    fn records_are_removed_at_both_ends() {
        let mut stream = stream(5, 10);
        assert_eq!(
            (stream.purge(Index(7)).len(), stream.first(), stream.next()),
            (2, Index(7), Index(15))
        );
        assert_eq!((stream.truncate(Index(12)).len(), stream.next()), (3, Index(12)));
        assert_eq!(stream.get(Index(7)), Some(location(2)));
        assert_eq!((stream.get(Index(6)), stream.get(Index(12))), (None, None));
        assert_eq!(
            (stream.purge(Index(20)).len(), stream.first(), stream.next()),
            (5, Index(20), Index(20))
        );
    }

    #[test]
    fn lost_records_are_reported_as_ranges() {
        let mut stream = stream(5, 3);
        stream.lose_until(Index(10));
        stream.push(location(9));
        stream.lose_from(Index(3));
        assert_eq!(stream.lost(), [Index(3)..Index(5), Index(8)..Index(10)]);
    }

    #[test]
    fn records_that_may_have_been_truncated_are_lost() {
        let mut stream = stream(5, 6);
        let freed = stream.mark_lost_before(Index(9), 2, Position(3));
        assert_eq!(freed, [location(2)], "7 was written before the lost records, 8 after them");
        assert_eq!(stream.lost(), [Index(7)..Index(8)]);
    }
}
