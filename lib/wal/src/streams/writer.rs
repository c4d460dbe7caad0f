//! Writes batches of operations to the log, one after another.

use std::sync::Arc;

use bytes::Bytes;
use tracing::{error, warn};

use super::copying::{self, CopyBatch};
use super::reader::{RecordRead, Shared, StreamReader, fetch};
use super::records::batch_end::BatchEnd;
use super::records::location::RecordLocation;
use super::replay::replay;
use super::staging::{StagedBatch, Staging};
use super::state::StreamsState;
use super::{Options, Position, Recovered, Result, StreamError, StreamOp};
use crate::record::{HEAD_BYTES, Payload};
use crate::{Index, SegmentLog};
use tributary_disk::Files;

/// The size in bytes from which a segment is closed early if the log has nearly no live records.
/// Otherwise the dead records would stay until the segment is full.
const CLOSE_EARLY_BYTES: u64 = 1 << 20;
/// The size in bytes up to which [`Streams::compact`] leaves the log as it is.
const COMPACT_FROM_BYTES: u64 = 64 << 10;
/// The threshold for "nearly no live records": at most one in this many bytes is live.
const BYTES_PER_LIVE_BYTE: u64 = 16;

pub struct Streams {
    log: SegmentLog,
    options: Options,
    state: Shared,
    /// The records that no `BatchEnd` record lists yet. Each batch ends with such a list, and that
    /// of the next batch will include them.
    pending: BatchEnd,
    /// The position after the last batch that had operations. Later batches only had records that
    /// were copied forward.
    written: Position,
}

impl Streams {
    /// Opens the log in `dir`, and creates the folder if it is missing. This reads every record
    /// twice.
    pub async fn open(
        files: Arc<dyn Files>,
        dir: impl Into<String>,
        options: Options,
    ) -> Result<(Self, Recovered)> {
        options.check()?;
        let dir = dir.into();
        let (log, recovered) = SegmentLog::open(files, dir.clone(), options.log_options()).await?;
        let (state, pending) = replay(&log, &dir).await?;
        let damaged = state.damage();
        for damage in &damaged {
            warn!(dir, "{damage}");
        }
        let written = log.next_index().into();
        let state = Shared::new(state);
        let mut streams = Streams { log, options, state, pending, written };
        streams.trim().await;
        Ok((streams, Recovered { log: recovered, damaged }))
    }

    pub fn reader(&self) -> StreamReader {
        StreamReader::new(self.state.clone())
    }

    /// Writes the operations in order, with one sync, and returns a result for each. Those that
    /// succeed are durable. If the whole call fails, none of them counts, and they may be tried
    /// again.
    ///
    /// The caller limits the size of a batch to that of one segment, unless it is a single
    /// operation.
    pub async fn write(&mut self, ops: &[StreamOp]) -> Result<Vec<Result<()>>> {
        let copies = match self.load_copies().await {
            Ok(copies) => copies,
            Err(error) => {
                warn!(%error, "could not read records to copy; this is tried again");
                None
            }
        };
        let has_copies = copies.is_some();
        match self.write_with(ops, copies).await {
            // The operations alone may fit, and may be those that free space.
            Err(StreamError::Log(error)) if has_copies && error.is_disk_full() => {
                self.write_with(ops, None).await
            }
            written => written,
        }
    }

    /// Whether live records should be copied from the oldest segment to the end of the log, to free
    /// that segment, even without new operations.
    pub fn is_copying_due(&self) -> bool {
        let state = self.state.read();
        copying::due(&state, &self.options, self.log.bytes(), self.written).is_some()
    }

    /// Whether the log is so full that lazy operations (purges and drops that wait for another
    /// operation's sync) should be written now.
    pub fn is_nearly_full(&self) -> bool {
        self.log.bytes() >= self.options.append_limit() / 4 * 3
    }

    /// Copies some live records from the oldest segment to the end of the log, in a batch of their
    /// own, so that the segment can be removed.
    pub async fn copy(&mut self) -> Result<()> {
        let copies = self.load_copies().await?;
        self.write_with(&[], copies).await.map(drop)
    }

    /// Removes the dead records, if the log has nearly no live ones.
    pub async fn compact(&mut self) -> Result<()> {
        // The last two tables are kept, so begin two new segments.
        for _ in 0..2 {
            if self.log.bytes() < COMPACT_FROM_BYTES || !self.is_nearly_dead(self.log.bytes()) {
                break;
            }
            let batch = {
                let state = self.state.read();
                let mut staging = self.staging(&state);
                staging.begin_segment();
                staging.require_write();
                staging.finish()
            };
            if let Some(batch) = batch {
                self.append(&batch, &[], true).await?;
            }
        }
        Ok(())
    }

    async fn write_with(
        &mut self,
        ops: &[StreamOp],
        copies: Option<LoadedCopies>,
    ) -> Result<Vec<Result<()>>> {
        let last_bytes = self.log.segments().next_back().map_or(0, |last| last.len);
        let new_segment = last_bytes >= CLOSE_EARLY_BYTES && self.is_nearly_dead(last_bytes);
        let (answers, batch) = self.stage(ops, copies.as_ref(), new_segment);
        let Some(batch) = batch else {
            self.give_back(copies);
            // The result relies on the current state, so first truncate what a failed batch may
            // have left.
            self.log.truncate_unconfirmed().await?;
            return Ok(answers);
        };
        if let Err(error) = self.append(&batch, ops, new_segment).await {
            self.give_back(copies);
            return Err(error);
        }
        Ok(answers)
    }

    fn is_nearly_dead(&self, bytes: u64) -> bool {
        self.state.read().segments.live_bytes() <= bytes / BYTES_PER_LIVE_BYTE
    }

    async fn append(
        &mut self,
        batch: &StagedBatch,
        ops: &[StreamOp],
        new_segment: bool,
    ) -> Result<()> {
        self.log.append_all(&batch.payloads, new_segment).await?;
        self.note_durable(batch, ops);
        self.pending = BatchEnd::new(self.log.next_index().into());
        if !ops.is_empty() {
            self.written = self.log.next_index().into();
        }
        self.trim().await;
        Ok(())
    }

    fn staging<'a>(&'a self, state: &'a StreamsState) -> Staging<'a> {
        let bytes = self.log.bytes();
        let next = self.log.next_index().into();
        Staging::new(state, &self.options, bytes, next, self.pending.clone())
    }

    fn stage(
        &self,
        ops: &[StreamOp],
        copies: Option<&LoadedCopies>,
        new_segment: bool,
    ) -> (Vec<Result<()>>, Option<StagedBatch>) {
        let state = self.state.read();
        let mut staging = self.staging(&state);
        if new_segment || self.log.begins_segment() {
            staging.begin_segment();
        }
        for (read, bytes) in copies.iter().flat_map(|copies| copies.whole()) {
            staging.copy(read, bytes);
        }
        let answers = ops.iter().map(|op| staging.op(op)).collect();
        (answers, staging.finish())
    }

    /// Updates the state after a batch became durable.
    fn note_durable(&mut self, batch: &StagedBatch, ops: &[StreamOp]) {
        let mut state = self.state.write();
        state.segments.update(self.log.segments());
        let size = |payload: &[Bytes; 2]| (HEAD_BYTES + payload.size()) as u64;
        let end = self.log.segments().next_back().map_or(0, |last| last.len);
        let mut at = end - batch.payloads.iter().map(size).sum::<u64>();
        let first = self.log.next_index().0 - batch.payloads.len() as u64;
        let records = batch.items.iter().zip(&batch.payloads);
        for (position, (item, payload)) in (first..).map(Position).zip(records) {
            state.apply(item, RecordLocation::new(position, at, payload.size()));
            state.usage.count(item, size(payload));
            at += size(payload);
        }
        state.usage.syncs += 1;
        state.usage.ops += ops.len() as u64;
        state.usage.bytes = self.log.bytes();
    }

    /// Reads the records that are to be copied forward now.
    async fn load_copies(&mut self) -> Result<Option<LoadedCopies>> {
        let batch = {
            let mut state = self.state.write();
            let due = copying::due(&state, &self.options, self.log.bytes(), self.written);
            let Some(segment) = due else { return Ok(None) };
            CopyBatch::take(&mut state, segment)
        };
        match fetch(&batch.reads).await {
            Ok(bytes) => {
                let copies = LoadedCopies { batch, bytes };
                self.mark_lost(&copies);
                Ok(Some(copies))
            }
            Err(error) => {
                batch.give_back(&mut self.state.write());
                Err(error.into())
            }
        }
    }

    /// Marks the records that could not be read as lost. Readers get an error for them, and the
    /// next start reports them.
    fn mark_lost(&self, copies: &LoadedCopies) {
        for (read, _) in copies.all().filter(|(_, bytes)| bytes.is_none()) {
            error!(stream = read.stream.0, index = read.index.0, "a record is lost to damage");
            self.state.write().mark_lost(read.stream, read.index);
        }
    }

    fn give_back(&self, copies: Option<LoadedCopies>) {
        if let Some(copies) = copies {
            copies.batch.give_back(&mut self.state.write());
        }
    }

    /// Removes the segments that are not needed any more. After an error, a later call removes
    /// them.
    async fn trim(&mut self) {
        let trimmable = self.state.read().segments.trimmable();
        if let Some(before) = trimmable
            && let Err(error) = self.log.trim(Index(before.0)).await
        {
            warn!(%error, "could not remove an old segment; this is tried again");
        }
        let mut state = self.state.write();
        state.segments.remove_before(self.log.first_index().into());
        state.usage.bytes = self.log.bytes();
    }
}

/// The live records that one batch copies forward, with their bytes as read from disk. The bytes of
/// a damaged record are `None`.
struct LoadedCopies {
    batch: CopyBatch,
    bytes: Vec<Option<Bytes>>,
}

impl LoadedCopies {
    fn all(&self) -> impl Iterator<Item = (&RecordRead, &Option<Bytes>)> {
        self.batch.reads.iter().zip(&self.bytes)
    }

    fn whole(&self) -> impl Iterator<Item = (&RecordRead, Bytes)> {
        self.all().filter_map(|(read, bytes)| Some((read, bytes.clone()?)))
    }
}
