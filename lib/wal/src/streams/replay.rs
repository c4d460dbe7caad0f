//! Restores the state of all streams from the log.
//!
//! Records are applied in order of position, one batch at a time. The end of each batch lists its
//! records, so the effect of a lost record is known:
//!
//! - a lost *truncate, purge or drop* is still applied, since the list contains all of it;
//! - a lost *data* record leaves a gap at its index, and a lost *copy* changes nothing while the
//!   original exists;
//! - a lost *metadata* record makes the value unreadable, and no earlier value is used;
//! - a lost *table* matters only at the very beginning of the log, and only until the next table;
//! - a lost *end of a batch* has no effect, and the next one shows that it existed.
//!
//! If records are lost together with the end of their batch, it is not known what they were. A gap
//! before a stream's next record shows what the stream lost. Each record contains the epoch of its
//! stream, which is the position of the last truncation. If that truncation is lost, some of the
//! stream's last records may have been replaced, so as many as could be affected are treated as
//! lost. The next table has the correct state of all streams. Losses after the last table stay
//! uncertain for every stream, and all later tables say so.

use std::ops::Range;

use super::records::batch_end::{BatchEnd, RecordRange};
use super::records::item::Item;
use super::records::location::RecordLocation;
use super::records::record_kind::RecordKind;
use super::state::StreamsState;
use super::{Index, MetadataKey, Position, Result, StreamError};
use crate::SegmentLog;

/// Restores the state of all streams. Also returns a list of the records that no batch's end lists
/// yet.
pub(super) async fn replay(log: &SegmentLog, dir: &str) -> Result<(StreamsState, BatchEnd)> {
    let mut replay = Replay::new(log);
    let mut reader = log.read_from(log.first_index());
    while let Some((index, at, payload)) = reader.next_with_offset(usize::MAX).await? {
        let taken = Item::parse(&payload).and_then(|item| {
            let location = RecordLocation::new(index.into(), at, payload.len());
            replay.take(item, location)
        });
        if taken.is_none() {
            return Err(StreamError::Foreign { dir: dir.to_owned(), position: index.0 });
        }
    }
    Ok(replay.finish(log.next_index().into()))
}

struct Replay {
    state: StreamsState,
    first: Position,
    /// All records below this position were applied.
    applied_below: Position,
    /// The position of the `BatchEnd` record of the previous batch, even if that record is lost.
    previous_end: Option<Position>,
    /// The records that were read but not applied yet.
    batch: Vec<(Item, RecordLocation)>,
}

impl Replay {
    fn new(log: &SegmentLog) -> Self {
        let mut state = StreamsState::default();
        state.segments.update(log.segments());
        state.usage.bytes = log.bytes();
        let first = log.first_index().into();
        Replay { state, first, applied_below: first, previous_end: None, batch: Vec::new() }
    }

    /// Adds a record to the replay. Returns `None` if a log of streams cannot contain that record.
    fn take(&mut self, item: Item, location: RecordLocation) -> Option<()> {
        let is_table = matches!(item, Item::Table(_));
        if location.position == self.first && !is_table {
            return None;
        }
        if let Item::Table(table) = &item {
            // A stream cannot have more records than there are positions before the table.
            let written = location.position.0;
            if !table.rows.iter().all(|row| row.next.0 - row.first.0 <= written) {
                return None;
            }
        }
        let Item::BatchEnd(end) = item else {
            self.batch.push((item, location));
            return Some(());
        };
        if end.from.0.checked_add(end.records()) != Some(location.position.0) {
            return None;
        }
        // The position before the batch held the end of the previous one. If that record is lost,
        // no data is.
        self.previous_end = end.from.0.checked_sub(1).map(Position);
        self.apply_below(location.position, &end);
        self.applied_below = Position(location.position.0 + 1);
        Some(())
    }

    fn finish(mut self, next: Position) -> (StreamsState, BatchEnd) {
        let mut pending = BatchEnd::new(self.applied_below);
        for (item, location) in &self.batch {
            if pending.from.0 + pending.records() != location.position.0 {
                pending = BatchEnd::new(location.position);
            }
            pending.note(item.record_range());
        }
        if pending.from.0 + pending.records() != next.0 {
            pending = BatchEnd::new(next);
        }
        self.previous_end = None;
        self.apply_below(next, &BatchEnd::new(next));
        (self.state, pending)
    }

    /// Applies all records below the position `until` to the state: those that were read, and the
    /// lost ones as far as the batch's last record, `end`, lists them.
    fn apply_below(&mut self, until: Position, end: &BatchEnd) {
        for (item, location) in std::mem::take(&mut self.batch) {
            self.lost(self.applied_below..location.position, end);
            self.state.apply(&item, location);
            self.applied_below = Position(location.position.0 + 1);
        }
        self.lost(self.applied_below..until, end);
        self.applied_below = until;
    }

    fn lost(&mut self, positions: Range<Position>, end: &BatchEnd) {
        if positions.is_empty() {
            return;
        }
        let is_end = self.previous_end.is_some_and(|end| positions.contains(&end));
        let unlisted = end.from.min(positions.end).0.saturating_sub(positions.start.0);
        let unknown = unlisted - u64::from(is_end);
        let losses = &mut self.state.losses;
        losses.lost_since_table += unknown;
        if unknown > 0 {
            losses.unknown += unknown;
            losses.until = Position(positions.start.0 + unlisted);
        }
        let mut at = end.from.0;
        for range in &end.ranges {
            let begin = at;
            let behind = at + u64::from(range.records);
            let from = positions.start.0.max(begin);
            let to = positions.end.0.min(behind);
            if from < to {
                self.lost_in_range(range, from - begin..to - begin, Position(from));
            }
            at = behind;
        }
    }

    /// Applies the effect of lost records, as far as `range` from the `BatchEnd` record describes
    /// them. `records` are their offsets within the range, and the first of them was at `position`.
    fn lost_in_range(&mut self, range: &RecordRange, records: Range<u64>, position: Position) {
        let state = &mut self.state;
        let stream = range.stream;
        match range.kind {
            RecordKind::Data => {
                state.losses.lost_since_table += records.end - records.start;
                for index in records.map(|at| Index(range.index.0 + at)) {
                    state.append(stream, index, RecordLocation::LOST, position);
                }
            }
            RecordKind::Truncate => state.truncate(stream, range.index, position),
            RecordKind::Purge => state.purge(stream, range.index, position),
            RecordKind::Metadata => {
                state.put_metadata(stream, MetadataKey(range.index.0 as u8), None, position);
            }
            RecordKind::Drop => state.drop_stream(stream),
            RecordKind::Table if position == self.first && range.index > Index(0) => {
                state.losses.unknown += 1;
                state.losses.until = Position(position.0 + 1);
            }
            RecordKind::Table | RecordKind::Copied | RecordKind::BatchEnd => {}
        }
    }
}
