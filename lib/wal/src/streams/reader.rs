//! Reads streams while other tasks write to them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::records::item::{HEAD_BYTES, Item};
use super::records::location::RecordLocation;
use super::state::{StreamsState, Usage};
use super::{Index, MetadataKey, Position, Result, StreamError, StreamId};
use crate::record;
use tributary_disk::File;

/// Records with a gap of at most this many bytes between them are read together.
const GAP_BYTES: u64 = 16 << 10;
/// The maximum size of one read in bytes, unless a single record is larger.
const READ_BYTES: u64 = 1 << 20;

/// Reads the durable records of all streams. A read that has begun is not affected by purges and
/// truncates, because it keeps the files open.
#[derive(Clone)]
pub struct StreamReader {
    state: Shared,
}

/// The state that the writer shares with all readers. The lock is never held across an `await`.
#[derive(Clone, Default)]
pub(super) struct Shared(Arc<RwLock<StreamsState>>);

impl Shared {
    pub(super) fn new(state: StreamsState) -> Self {
        Shared(Arc::new(RwLock::new(state)))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, StreamsState> {
        self.0.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, StreamsState> {
        self.0.write()
    }
}

impl StreamReader {
    pub(super) fn new(state: Shared) -> Self {
        StreamReader { state }
    }

    pub fn streams(&self) -> Vec<StreamId> {
        self.state.read().streams.keys().copied().collect()
    }

    /// The range from a stream's first index to its next one, or `None` if the stream does not
    /// exist.
    pub fn bounds(&self, stream: StreamId) -> Option<Range<Index>> {
        let state = self.state.read();
        state.streams.get(&stream).map(|stream| stream.first()..stream.next())
    }

    pub fn metadata(&self, stream: StreamId, key: MetadataKey) -> Result<Option<Bytes>> {
        let state = self.state.read();
        match state.streams.get(&stream).and_then(|stream| stream.metadata.get(&key)) {
            Some(None) => Err(StreamError::LostMetadata { stream, key }),
            Some(value) => Ok(value.clone()),
            None => Ok(None),
        }
    }

    pub fn usage(&self) -> Usage {
        let state = self.state.read();
        let live_bytes = state.segments.live_bytes();
        let streams = state.streams.len();
        Usage { live_bytes, streams, ..state.usage }
    }

    /// Reads records from a range of indexes, up to about `most_bytes` but at least one. A lost
    /// record is an error if it is the first, and otherwise ends the result before it.
    pub async fn read(
        &self,
        stream: StreamId,
        indexes: Range<Index>,
        most_bytes: usize,
    ) -> Result<Vec<(Index, Bytes)>> {
        let reads = self.find(stream, &indexes, most_bytes as u64)?;
        let found = fetch(&reads).await?;
        let mut records = Vec::with_capacity(found.len());
        for (read, bytes) in reads.into_iter().zip(found) {
            let index = read.index;
            match bytes {
                Some(bytes) => records.push((index, bytes)),
                None if records.is_empty() => return Err(StreamError::Lost { stream, index }),
                None => break,
            }
        }
        Ok(records)
    }

    fn find(
        &self,
        id: StreamId,
        indexes: &Range<Index>,
        most_bytes: u64,
    ) -> Result<Vec<RecordRead>> {
        let state = self.state.read();
        let Some(stream) = state.streams.get(&id) else { return Ok(Vec::new()) };
        let given = indexes.start;
        let first = stream.first();
        if given < first {
            return Err(StreamError::Purged { stream: id, given, first });
        }
        let mut reads = Vec::new();
        let mut bytes = 0;
        for index in (given.0..indexes.end.min(stream.next()).0).map(Index) {
            let location = stream.get(index).unwrap_or(RecordLocation::LOST);
            let Some(next) = RecordRead::new(&state, id, index, location) else {
                if reads.is_empty() {
                    return Err(StreamError::Lost { stream: id, index });
                }
                break;
            };
            bytes += location.size();
            if bytes > most_bytes && !reads.is_empty() {
                break;
            }
            reads.push(next);
        }
        Ok(reads)
    }
}

/// A record that is to be read.
pub(super) struct RecordRead {
    pub(super) stream: StreamId,
    pub(super) index: Index,
    pub(super) epoch: Position,
    pub(super) location: RecordLocation,
    file: Arc<dyn File>,
}

impl RecordRead {
    /// Prepares the read of a record. Returns `None` if the record is lost.
    pub(super) fn new(
        state: &StreamsState,
        stream: StreamId,
        index: Index,
        location: RecordLocation,
    ) -> Option<Self> {
        let epoch = state.streams.get(&stream)?.epoch;
        if location.is_lost() {
            return None;
        }
        let segment = state.segments.containing(location.position)?;
        let file = Arc::clone(&segment.file);
        Some(RecordRead { stream, index, epoch, location, file })
    }

    /// Extracts the record's content from the start of `bytes`. Returns `None` if it is damaged.
    fn take(&self, bytes: &Bytes) -> Option<Bytes> {
        let record = record::parse(bytes)?;
        let (Item::Data { stream, index, .. } | Item::Copied { stream, index, .. }) =
            Item::parse(&record.payload)?
        else {
            return None;
        };
        let is_expected = Position::from(record.index) == self.location.position
            && (stream, index) == (self.stream, self.index);
        is_expected.then(|| record.payload.slice(HEAD_BYTES..))
    }
}

/// Reads the records with as few reads of the files as possible. `None` for a damaged record.
pub(super) async fn fetch(mut reads: &[RecordRead]) -> tributary_disk::Result<Vec<Option<Bytes>>> {
    let mut found = Vec::with_capacity(reads.len());
    while let Some(first) = reads.first() {
        let (near, rest) = reads.split_at(together(reads));
        let at = u64::from(first.location.at);
        let end = near.last().map_or(0, |last| last.location.end());
        let bytes = first.file.read_at(at, (end - at) as usize).await?;
        found.extend(near.iter().map(|read| {
            let from = (u64::from(read.location.at) - at) as usize;
            read.take(&bytes.slice(from.min(bytes.len())..))
        }));
        reads = rest;
    }
    Ok(found)
}

/// The number of records at the start of `reads` that are close enough in one file to be fetched
/// with a single read.
fn together(reads: &[RecordRead]) -> usize {
    let begin = u64::from(reads[0].location.at);
    let is_near = |before: &RecordRead, next: &RecordRead| {
        let at = u64::from(next.location.at);
        Arc::ptr_eq(&before.file, &next.file)
            && (before.location.end()..=before.location.end() + GAP_BYTES).contains(&at)
            && next.location.end() - begin <= READ_BYTES
    };
    1 + reads.windows(2).take_while(|pair| is_near(&pair[0], &pair[1])).count()
}
