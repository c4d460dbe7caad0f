//! The durable state of all streams, which is what readers see.
//!
//! [`StreamsState::apply`] handles a record in the same way when it was just written and when it is
//! replayed. A replay may miss some records: see [`Losses`]. Without losses, the code that handles
//! them has no effect.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::records::item::Item;
use super::records::location::RecordLocation;
use super::records::table::{Table, TableRow, row_bytes};
use super::segments::Segments;
use super::stream::{Freed, Stream};
use super::{Damage, Index, MetadataKey, Position, StreamId};

#[derive(Default)]
pub(super) struct StreamsState {
    pub(super) streams: BTreeMap<StreamId, Stream>,
    pub(super) segments: Segments,
    pub(super) losses: Losses,
    pub(super) usage: Usage,
}

/// Counts of the log's records that were lost to damage, for which it is not known which streams
/// they affected.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Losses {
    /// The number of lost records whose content is not known.
    pub(super) unknown: u64,
    /// The number of records, lost after the last table, that may have belonged to any stream.
    pub(super) lost_since_table: u64,
    /// The position after the last lost record.
    pub(super) until: Position,
}

impl StreamsState {
    pub(super) fn apply(&mut self, item: &Item, location: RecordLocation) {
        match item {
            Item::Data { stream, index, epoch } => {
                self.check_epoch(*stream, *index, *epoch);
                self.append(*stream, *index, location, location.position);
            }
            Item::Copied { stream, index, epoch } => {
                // The stream may have been truncated after this record was first written, so the
                // record does not show the current epoch.
                self.streams.entry(*stream).or_insert_with(|| Stream::new(*index, *epoch));
                self.copied(*stream, *index, location);
            }
            Item::Truncate { stream, from } => self.truncate(*stream, *from, location.position),
            Item::Purge { stream, before } => self.purge(*stream, *before, location.position),
            Item::Metadata { stream, key, value } => {
                self.put_metadata(*stream, *key, Some(value.clone()), location.position);
            }
            Item::Drop { stream } => self.drop_stream(*stream),
            Item::Table(table) => {
                self.segments.note_table(location.position);
                self.apply_table(table);
            }
            Item::BatchEnd(_) => {}
        }
    }

    /// Detects a lost truncation by comparing the `epoch` in a record with the stream's. The epoch
    /// is the position of the last truncation. If they differ, the records below `below` that the
    /// truncation may have replaced are marked as lost.
    fn check_epoch(&mut self, id: StreamId, below: Index, epoch: Position) {
        let Some(stream) = self.streams.get_mut(&id) else {
            self.streams.insert(id, Stream::new(below, epoch));
            return;
        };
        if stream.epoch != epoch {
            // One of the lost records was the truncation itself.
            let count = self.losses.lost_since_table.saturating_sub(1);
            let freed = stream.mark_lost_before(below, count, self.losses.until);
            stream.epoch = epoch;
            self.free(freed);
        }
    }

    /// Appends a record. `position` is known even if the record is lost.
    pub(super) fn append(
        &mut self,
        id: StreamId,
        index: Index,
        location: RecordLocation,
        position: Position,
    ) {
        let stream = self.streams.entry(id).or_insert_with(|| Stream::new(index, position));
        let first = stream.first();
        let next = stream.next();
        let freed = if index < first || index.0 > next.0 + self.losses.lost_since_table {
            // A purge or a drop of the stream was lost.
            stream.restart(index)
        } else {
            stream.lose_until(index);
            stream.truncate(index)
        };
        stream.push(location);
        self.free(freed);
        self.add_live(id, index, location);
    }

    /// Points a stream's record to the location to which it was copied forward. If the copy is
    /// lost, the original stays in use while it exists.
    pub(super) fn copied(&mut self, id: StreamId, index: Index, location: RecordLocation) {
        if location.is_lost() {
            return;
        }
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if self.losses.unknown > 0 {
            // The gap between this record and the known ones cannot be larger than the log.
            let most = location.position.0 - self.segments.first().0;
            let first = stream.first();
            let next = stream.next();
            if (first.0.saturating_sub(most)..first.0).contains(&index.0) {
                stream.lose_from(index);
            } else if (next.0..next.0 + most).contains(&index.0) {
                stream.lose_until(index.next());
            }
        }
        if let Some(before) = stream.put(index, location) {
            self.segments.free(before);
            self.add_live(id, index, location);
        }
    }

    /// Marks a record as lost, after it was found damaged.
    pub(super) fn mark_lost(&mut self, id: StreamId, index: Index) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if let Some(before) = stream.put(index, RecordLocation::LOST) {
            self.segments.free(before);
            self.usage.lost_records += 1;
        }
    }

    pub(super) fn truncate(&mut self, id: StreamId, from: Index, position: Position) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.epoch = position;
            let freed = stream.truncate(from);
            self.free(freed);
        }
    }

    pub(super) fn purge(&mut self, id: StreamId, before: Index, position: Position) {
        let stream = self.streams.entry(id).or_insert_with(|| Stream::new(before, position));
        let freed = stream.purge(before);
        self.free(freed);
    }

    pub(super) fn put_metadata(
        &mut self,
        id: StreamId,
        key: MetadataKey,
        value: Option<Bytes>,
        position: Position,
    ) {
        let stream = self.streams.entry(id).or_insert_with(|| Stream::new(Index(0), position));
        stream.metadata.insert(key, value);
    }

    pub(super) fn drop_stream(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.remove(&id) {
            self.free(stream.locations().collect());
        }
    }

    /// Replaces the state by that of a table, which is correct even if records before it were lost.
    fn apply_table(&mut self, table: &Table) {
        let named: BTreeSet<StreamId> = table.rows.iter().map(|row| row.stream).collect();
        let gone: Vec<_> = self.streams.keys().filter(|id| !named.contains(id)).copied().collect();
        for id in gone {
            self.drop_stream(id);
        }
        for row in &table.rows {
            self.check_epoch(row.stream, row.next, row.epoch);
            let Some(stream) = self.streams.get_mut(&row.stream) else { continue };
            let mut freed = Freed::new();
            if stream.next() < row.first || stream.first() > row.next {
                freed = stream.restart(row.first);
            }
            stream.lose_from(row.first);
            freed.extend(stream.purge(row.first));
            stream.lose_until(row.next);
            freed.extend(stream.truncate(row.next));
            stream.metadata.clone_from(&row.metadata);
            self.free(freed);
        }
        self.losses = Losses { unknown: table.unknown, ..Losses::default() };
    }

    fn add_live(&mut self, stream: StreamId, index: Index, location: RecordLocation) {
        if !location.is_lost() {
            self.segments.add_live(stream, index, location);
        }
    }

    fn free(&mut self, freed: Freed) {
        for location in freed {
            self.segments.free(location);
        }
    }

    /// Finds all live records of the segment that begins at `first`, and adds them to its index
    /// ranges. Returns whether there are any.
    pub(super) fn note_ranges(&mut self, first: Position) -> bool {
        let mut found = Vec::new();
        for (id, stream) in &self.streams {
            let placed = (stream.first().0..).map(Index).zip(stream.locations());
            let here = placed.filter(|(_, location)| {
                !location.is_lost()
                    && self
                        .segments
                        .containing(location.position)
                        .is_some_and(|segment| segment.first == first)
            });
            found.extend(here.map(|(index, _)| (*id, index)));
        }
        let Some(segment) = self.segments.segment_mut(first) else { return false };
        for (id, index) in &found {
            segment.note_range(*id, *index..index.next());
        }
        !found.is_empty()
    }

    pub(super) fn table(&self) -> Table {
        let rows = self.streams.iter().map(|(id, stream)| TableRow {
            stream: *id,
            first: stream.first(),
            next: stream.next(),
            epoch: stream.epoch,
            metadata: stream.metadata.clone(),
        });
        Table { unknown: self.losses.unknown, rows: rows.collect() }
    }

    pub(super) fn table_bytes(&self) -> usize {
        self.streams.values().map(|stream| row_bytes(&stream.metadata)).sum()
    }

    pub(super) fn damage(&self) -> Vec<Damage> {
        let mut damaged = Vec::new();
        for (id, stream) in &self.streams {
            let lost = stream.lost().into_iter();
            damaged.extend(lost.map(|range| Damage::Records {
                stream: *id,
                from: range.start,
                to: range.end,
            }));
            let metadata = stream.metadata.iter().filter(|(_, value)| value.is_none());
            damaged.extend(metadata.map(|(key, _)| Damage::Metadata { stream: *id, key: *key }));
        }
        if self.losses.unknown > 0 {
            damaged.push(Damage::AnyStream { records: self.losses.unknown });
        }
        damaged
    }
}

/// Statistics of the log. The first three fields are current values, the others count since the
/// start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub bytes: u64,
    pub live_bytes: u64,
    pub streams: usize,
    pub syncs: u64,
    pub ops: u64,
    /// The number of records that were appended, not counting copies.
    pub records: u64,
    pub copied_records: u64,
    pub copied_bytes: u64,
    /// The number of records that were found damaged when they were to be copied forward.
    pub lost_records: u64,
}

impl Usage {
    pub(super) fn count(&mut self, item: &Item, bytes: u64) {
        match item {
            Item::Data { .. } => self.records += 1,
            Item::Copied { .. } => {
                self.copied_records += 1;
                self.copied_bytes += bytes;
            }
            _ => {}
        }
    }
}
