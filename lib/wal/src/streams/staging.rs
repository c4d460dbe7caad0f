//! Turns a batch of operations into records for the segment log.
//!
//! This does not change the visible state, because writing the batch may fail.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::reader::RecordRead;
use super::records::batch_end::BatchEnd;
use super::records::item;
use super::records::item::Item;
use super::records::table::{metadata_bytes, row_bytes};
use super::state::StreamsState;
use super::{
    Index, MAX_METADATA_BYTES, MetadataKey, Options, Position, Result, StreamError, StreamId,
    StreamOp,
};
use crate::MAX_RECORD_BYTES;
use crate::record::HEAD_BYTES;

/// The bytes that the headers add to each record of a stream on disk.
pub(super) const RECORD_BYTES: usize = HEAD_BYTES + item::HEAD_BYTES;
/// The maximum size of the record of a truncate, purge, drop or metadata operation. Unlike appends,
/// these may use the log's reserved space.
const SMALL_BYTES: u64 = (RECORD_BYTES + MAX_METADATA_BYTES) as u64;

pub(super) struct Staging<'a> {
    state: &'a StreamsState,
    options: &'a Options,
    /// The size of the log, including the staged records.
    bytes: u64,
    next: Position,
    /// The streams that this batch changes; `None` for a dropped one.
    drafts: BTreeMap<StreamId, Option<Draft>>,
    table_bytes: Option<usize>,
    heads: Vec<u8>,
    pieces: Vec<(usize, Bytes)>,
    items: Vec<Item>,
    end: BatchEnd,
    has_news: bool,
}

/// The state of a stream after the staged operations.
#[derive(Clone, Copy)]
struct Draft {
    first: Index,
    next: Index,
    epoch: Position,
}

/// A batch that is ready to be appended to the segment log.
pub(super) struct StagedBatch {
    pub(super) payloads: Vec<[Bytes; 2]>,
    /// The decoded form of each record in `payloads`.
    pub(super) items: Vec<Item>,
}

impl<'a> Staging<'a> {
    /// Begins a batch for a log that has `bytes` and whose next position is `next`. `pending` lists
    /// earlier records that no batch's end lists yet.
    pub(super) fn new(
        state: &'a StreamsState,
        options: &'a Options,
        bytes: u64,
        next: Position,
        pending: BatchEnd,
    ) -> Self {
        Staging {
            state,
            options,
            bytes,
            next,
            drafts: BTreeMap::new(),
            table_bytes: None,
            heads: Vec::new(),
            pieces: Vec::new(),
            items: Vec::new(),
            end: pending,
            has_news: false,
        }
    }

    /// Adds the record that begins a segment: the table with the state of all streams. It must come
    /// before all other records.
    pub(super) fn begin_segment(&mut self) {
        self.push(Item::Table(self.state.table()), Bytes::new());
        self.has_news = false;
    }

    /// Makes `finish` return the batch even if its only record is the table of streams that begins
    /// a segment.
    pub(super) fn require_write(&mut self) {
        self.has_news = true;
    }

    pub(super) fn copy(&mut self, read: &RecordRead, bytes: Bytes) {
        let RecordRead { stream, index, epoch, .. } = *read;
        self.push(Item::Copied { stream, index, epoch }, bytes);
    }

    pub(super) fn op(&mut self, op: &StreamOp) -> Result<()> {
        match op {
            StreamOp::Append { stream, first, records } => self.append(*stream, *first, records),
            StreamOp::Truncate { stream, from } => self.truncate(*stream, *from),
            StreamOp::Purge { stream, before } => self.purge(*stream, *before),
            StreamOp::Restart { stream, next } => self.restart(*stream, *next),
            StreamOp::PutMetadata { stream, key, value } => self.put_metadata(*stream, *key, value),
            StreamOp::Drop { stream } => self.drop_stream(*stream),
        }
    }

    /// The staged batch; `None` if there is nothing to write.
    pub(super) fn finish(mut self) -> Option<StagedBatch> {
        if !self.has_news {
            return None;
        }
        let end = Item::BatchEnd(std::mem::take(&mut self.end));
        self.push(end, Bytes::new());
        let heads = Bytes::from(self.heads);
        let mut begin = 0;
        let payloads = self.pieces.into_iter().map(|(end, body)| {
            let head = heads.slice(begin..end);
            begin = end;
            [head, body]
        });
        Some(StagedBatch { payloads: payloads.collect(), items: self.items })
    }

    fn append(&mut self, stream: StreamId, first: Index, records: &[Bytes]) -> Result<()> {
        let draft = self.draft(stream);
        let most = usize::try_from(self.options.segment_bytes).unwrap_or(usize::MAX);
        let bytes = records.iter().map(|record| RECORD_BYTES + record.len()).sum();
        if bytes > most {
            return Err(StreamError::TooLarge { stream, bytes, most });
        }
        let most = MAX_RECORD_BYTES - item::HEAD_BYTES;
        if let Some(bytes) = records.iter().map(Bytes::len).find(|bytes| *bytes > most) {
            return Err(StreamError::TooLarge { stream, bytes, most });
        }
        match draft {
            // The stream has only metadata so far.
            Some(Draft { next: Index(0), .. }) => {}
            Some(Draft { next, .. }) if next != first => {
                return Err(StreamError::NotNext { stream, given: first, next });
            }
            _ => {}
        }
        if records.is_empty() {
            return Ok(());
        }
        self.check_capacity(bytes as u64, self.options.append_limit())?;
        match draft {
            None => self.check_table(stream, row_bytes(&BTreeMap::new()))?,
            Some(draft) if draft.next < first => self.push_purge(stream, first),
            Some(_) => {}
        }
        let epoch = self.draft(stream).map_or(self.next, |draft| draft.epoch);
        for (index, record) in (first.0..).map(Index).zip(records) {
            self.push(Item::Data { stream, index, epoch }, record.clone());
        }
        let next = Index(first.0 + records.len() as u64);
        let first = self.draft(stream).map_or(first, |draft| draft.first);
        self.drafts.insert(stream, Some(Draft { first, next, epoch }));
        Ok(())
    }

    fn truncate(&mut self, stream: StreamId, from: Index) -> Result<()> {
        match self.draft(stream) {
            Some(Draft { first, .. }) if from < first => {
                Err(StreamError::Purged { stream, given: from, first })
            }
            Some(draft) if from < draft.next => {
                let epoch = self.next;
                self.push_small(Item::Truncate { stream, from })?;
                self.drafts.insert(stream, Some(Draft { next: from, epoch, ..draft }));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn purge(&mut self, stream: StreamId, before: Index) -> Result<()> {
        let Some(draft) = self.draft(stream) else { return Ok(()) };
        let before = before.min(draft.next);
        if before <= draft.first {
            return Ok(());
        }
        self.check_small()?;
        self.push_purge(stream, before);
        Ok(())
    }

    fn restart(&mut self, stream: StreamId, next: Index) -> Result<()> {
        // A restart may need two records. Check that both fit.
        self.check_capacity(2 * SMALL_BYTES, self.options.op_limit())?;
        match self.draft(stream) {
            Some(Draft { first, .. }) if next < first => {
                return Err(StreamError::Purged { stream, given: next, first });
            }
            Some(draft) if draft.first < draft.next => self.truncate(stream, draft.first)?,
            Some(_) => {}
            None => self.check_table(stream, row_bytes(&BTreeMap::new()))?,
        }
        if self.draft(stream).is_none_or(|draft| draft.next < next) {
            self.push_purge(stream, next);
        }
        Ok(())
    }

    fn put_metadata(&mut self, stream: StreamId, key: MetadataKey, value: &Bytes) -> Result<()> {
        let bytes = value.len();
        let most = MAX_METADATA_BYTES;
        if bytes > most {
            return Err(StreamError::TooLarge { stream, bytes, most });
        }
        let draft = self.draft(stream);
        let row = if draft.is_none() { row_bytes(&BTreeMap::new()) } else { 0 };
        let known = self.state.streams.get(&stream).and_then(|stream| stream.metadata.get(&key));
        let before = known.map_or(0, |value| metadata_bytes(value.as_ref()));
        self.check_table(stream, (row + metadata_bytes(Some(value))).saturating_sub(before))?;
        let epoch = self.next;
        self.push_small(Item::Metadata { stream, key, value: value.clone() })?;
        let new = Draft { first: Index(0), next: Index(0), epoch };
        self.drafts.insert(stream, Some(draft.unwrap_or(new)));
        Ok(())
    }

    fn drop_stream(&mut self, stream: StreamId) -> Result<()> {
        if self.draft(stream).is_some() {
            self.push_small(Item::Drop { stream })?;
            self.drafts.insert(stream, None);
        }
        Ok(())
    }

    fn draft(&self, stream: StreamId) -> Option<Draft> {
        if let Some(draft) = self.drafts.get(&stream) {
            return *draft;
        }
        let stream = self.state.streams.get(&stream)?;
        Some(Draft { first: stream.first(), next: stream.next(), epoch: stream.epoch })
    }

    /// Adds a purge. If `before` is beyond the next index, the stream continues there.
    fn push_purge(&mut self, stream: StreamId, before: Index) {
        let new = Draft { first: before, next: before, epoch: self.next };
        let draft = self.draft(stream).unwrap_or(new);
        self.push(Item::Purge { stream, before }, Bytes::new());
        let next = draft.next.max(before);
        self.drafts.insert(stream, Some(Draft { first: before, next, ..draft }));
    }

    fn push_small(&mut self, item: Item) -> Result<()> {
        self.check_small()?;
        self.push(item, Bytes::new());
        Ok(())
    }

    fn push(&mut self, item: Item, body: Bytes) {
        let begin = self.heads.len();
        item.encode(&mut self.heads);
        self.bytes += (HEAD_BYTES + self.heads.len() - begin + body.len()) as u64;
        self.end.note(item.record_range());
        self.pieces.push((self.heads.len(), body));
        self.items.push(item);
        self.next = Position(self.next.0 + 1);
        self.has_news = true;
    }

    fn check_small(&self) -> Result<()> {
        self.check_capacity(SMALL_BYTES, self.options.op_limit())
    }

    fn check_capacity(&self, bytes_more: u64, limit: u64) -> Result<()> {
        let bytes = self.bytes;
        if bytes + bytes_more > limit {
            return Err(StreamError::Full { bytes, bytes_more, limit });
        }
        Ok(())
    }

    /// Checks that the table of streams, which begins each segment, can grow by `more` bytes within
    /// its size limit, and counts those bytes.
    fn check_table(&mut self, stream: StreamId, more: usize) -> Result<()> {
        let most = self.options.table_limit();
        let bytes = more + *self.table_bytes.get_or_insert_with(|| self.state.table_bytes());
        if bytes > most {
            return Err(StreamError::TooMany { stream, bytes, most });
        }
        self.table_bytes = Some(bytes);
        Ok(())
    }
}
