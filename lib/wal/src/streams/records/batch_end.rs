//! The last record of each batch, which lists the records of the batch. If one of them is damaged,
//! it is known what it was.
//!
//! ```text
//!   from 8 · for each range: kind 1 · stream 4 · index 8 · records 4
//! ```
//!
//! The ranges cover the positions from `from` up to this record. These are the batch itself, and
//! what is left of an earlier batch whose end was torn off.

use super::record_kind::RecordKind;
use super::wire::{Put, Take};
use crate::streams::{Index, Position, StreamId};

/// Consecutive records of one kind. Only `Data` and `Copied` form ranges of several records, which
/// have contiguous indexes.
///
/// `index` is the index in a truncate or purge, the key of a metadata value, or the number of
/// streams in a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordRange {
    pub(crate) kind: RecordKind,
    pub(crate) stream: StreamId,
    pub(crate) index: Index,
    pub(crate) records: u32,
}

impl RecordRange {
    fn goes_on_with(&self, next: &RecordRange) -> bool {
        matches!(self.kind, RecordKind::Data | RecordKind::Copied)
            && (self.kind, self.stream) == (next.kind, next.stream)
            && self.index.0 + u64::from(self.records) == next.index.0
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchEnd {
    pub(crate) from: Position,
    pub(crate) ranges: Vec<RecordRange>,
}

impl BatchEnd {
    pub(crate) fn new(from: Position) -> Self {
        BatchEnd { from, ranges: Vec::new() }
    }

    pub(crate) fn note(&mut self, range: RecordRange) {
        match self.ranges.last_mut() {
            Some(last) if last.goes_on_with(&range) && last.records < u32::MAX => last.records += 1,
            _ => self.ranges.push(range),
        }
    }

    /// The number of records in all ranges.
    pub(crate) fn records(&self) -> u64 {
        self.ranges.iter().map(|range| u64::from(range.records)).sum()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64(self.from.0);
        for range in &self.ranges {
            out.push(range.kind as u8);
            out.put_u32(range.stream.0);
            out.put_u64(range.index.0);
            out.put_u32(range.records);
        }
    }

    pub(crate) fn parse(take: &mut Take) -> Option<BatchEnd> {
        let mut end = BatchEnd::new(take.position()?);
        while !take.0.is_empty() {
            let kind = RecordKind::parse(take.u8()?)?;
            let stream = take.stream()?;
            let index = take.index()?;
            let records = take.u32()?;
            end.ranges.push(RecordRange { kind, stream, index, records });
        }
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::super::item::Item;
    use super::*;

    #[test]
    fn the_bytes_of_a_batch_end_are_pinned() {
        let stream = StreamId(5);
        let epoch = Position(0);
        let mut end = BatchEnd::new(Position(8));
        for index in [3, 4, 5, 7].map(Index) {
            end.note(Item::Data { stream, index, epoch }.record_range());
        }
        end.note(Item::Drop { stream }.record_range());
        assert_eq!(end.records(), 5);
        let mut out = Vec::new();
        end.encode(&mut out);
        let pinned: &[u8] = &[
            8, 0, 0, 0, 0, 0, 0, 0, // from
            1, 5, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, // three in one range
            1, 5, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, //
            6, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0,
        ];
        assert_eq!(out, pinned);
        assert_eq!(BatchEnd::parse(&mut Take(out.into())), Some(end));
    }
}
