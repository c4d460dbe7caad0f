//! The jobs that the shard's task gives its writer, and the handling of their results.
//!
//! The writer does one thing at a time: a checkpoint if one is due, otherwise compaction. While
//! compaction is lagging, it goes first, so the head fills up and entries wait in the log. If a
//! checkpoint fails, the data stays in the head and in the log, and the checkpoint is tried again
//! after a backoff.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::Instant;
use tracing::{Instrument, debug_span, warn};
use tributary_disk::{DiskError, ErrorKind};
use tributary_proto::{ProposeError, ShardId};
use tributary_runtime::poll_off_runtime;
use tributary_wal::Index;

use crate::shard::model::error::ShardError;
use crate::shard::model::scrub_page::ScrubPage;
use crate::shard::model::view::ViewData;
use crate::shard::storage::load::load;
use crate::shard::task::request::ExportRequest;
use crate::shard::task::service::ShardService;
use crate::shard::task::writer_slot::{CheckpointWaiter, RETRY_BACKOFF, WriterResult, WriterSlot};
use crate::shard::writer::Writer;

/// The number of commits (log entries that were applied together) after which a checkpoint is due,
/// however small the head is. With one commit every 10 s, that is four hours. Fewer and larger runs
/// take less space and less compaction.
const MAX_HEAD_COMMITS: u32 = 1440;

/// The number of index entries in the head from which a checkpoint is due after [`PENDING_TIME`].
/// Queries look at each entry that is not in the index yet, and after a restart and after midnight,
/// all active series are such entries.
const MAX_PENDING_ENTRIES: usize = 256;
/// The minimum time since the last checkpoint after which pending index entries or a new delete
/// cause the next one. The shard's phase stretches it to up to twice as long.
const PENDING_TIME: Duration = Duration::from_secs(150);

/// The longest time for which the daily step of retention waits for a checkpoint.
const MAX_RETENTION_DELAY: Duration = Duration::from_secs(4 * 3600);

impl ShardService {
    /// When a checkpoint is due in order to free space: the writer learns of deletes and cutoffs
    /// only through one. On a nearly full disk, no new data arrives that would cause it.
    pub(crate) fn removal_due(&self) -> Option<Instant> {
        if self.state.view.deletes.fresh().any(|tombstone| !tombstone.is_expired_series) {
            return Some(self.head_began + PENDING_TIME.mul_f64(1.0 + self.options.phase));
        }
        self.state.has_moved_cutoffs().then(|| self.head_began + MAX_RETENTION_DELAY)
    }

    fn is_checkpoint_due(&self) -> bool {
        // All heads grow alike. An early first checkpoint keeps the later ones apart too.
        let share = if self.has_begun_checkpoint { 1.0 } else { 1.0 - 0.75 * self.options.phase };
        let is_large = self.state.unwritten_bytes() as f64 > share * self.options.head_bytes as f64;
        let is_old = f64::from(self.commits) >= share * f64::from(MAX_HEAD_COMMITS);
        let is_long = self.log_bytes as f64 > share * self.options.log_bytes as f64;
        let is_unindexed = self.head_began.elapsed()
            >= PENDING_TIME.mul_f64(1.0 + self.options.phase)
            && self.state.view.head.pending_entries() >= MAX_PENDING_ENTRIES;
        let frees_space = self.state.has_expired_runs()
            || self.removal_due().is_some_and(|due| due <= Instant::now());
        let is_due = is_large || is_old || is_long || is_unindexed || frees_space;
        self.is_log_full || (is_due && !self.writer.is_lagging())
    }

    /// Gives the writer its next work, if it is idle.
    pub(crate) async fn begin_work(&mut self) {
        self.storage.remove_old_folders().await;
        if let WriterSlot::Idle(writer) = &mut self.writer {
            writer.allow_level(self.consensus.writable_level());
        }
        let is_idle = matches!(self.writer, WriterSlot::Idle(_));
        if is_idle
            && (!self.next_waiting.is_empty() || (self.retry.is_none() && self.is_checkpoint_due()))
        {
            self.begin_checkpoint().await;
        }
        // The checkpoint may have had nothing to write, so the writer can still be idle.
        if self.retry.is_some() || !matches!(self.writer, WriterSlot::Idle(_)) {
            return;
        }
        if let Some((cursor, waiter)) = self.scrub.take() {
            let log = self.log.clone();
            // Only one page for each request, so that compaction is not delayed.
            self.send_writer(|mut writer| async move {
                let page = if cursor.is_in_log() {
                    let checked = log.scrub(Index(writer.written.applied)).await;
                    checked.map(|rows| ScrubPage { rows, next: None }).map_err(ShardError::from)
                } else {
                    isolated(writer.scrub(cursor)).await
                };
                (writer, WriterResult::Scrubbed(page, waiter))
            });
        } else if self.writer.compaction_due().is_some_and(|due| due <= Instant::now()) {
            self.begin_compaction();
        } else {
            // The callers may have gone away.
            for waiter in self.awaiting_compaction.drain(..) {
                let _ = waiter.send(());
            }
        }
    }

    fn begin_compaction(&mut self) {
        let permits = self.permits.clone();
        self.send_writer(|mut writer| async move {
            // RocksDB frees space in its own thread, so no permit is needed.
            let _permit =
                if writer.is_collecting() { None } else { Some(permits.acquire(1).await) };
            let done = isolated(writer.compact()).await;
            (writer, WriterResult::Compacted(done))
        });
    }

    pub(crate) async fn begin_checkpoint(&mut self) {
        self.retry = None;
        self.is_log_full = false;
        self.waiting.append(&mut self.next_waiting);
        if let Err(error) = self.try_begin_checkpoint().await {
            self.checkpoint_failed(&error);
        }
    }

    async fn try_begin_checkpoint(&mut self) -> Result<(), ShardError> {
        if matches!(&self.writer, WriterSlot::Idle(writer) if writer.database.has_failed()) {
            self.reopen().await?;
        }
        if self.state.is_checkpointed() {
            self.reply_to_waiting(&Ok(()));
            return Ok(());
        }
        self.has_begun_checkpoint = true;
        self.commits = 0;
        self.head_began = Instant::now();
        self.log_bytes = 0;
        let input = self.state.freeze();
        let shard = self.options.shard.0;
        let permits = self.permits.clone();
        self.send_writer(|mut writer| async move {
            // A checkpoint takes memory of its own, and many shards may have one at the same time.
            let _permit = permits.acquire(1).await;
            let span = debug_span!(target: "tributary::batch", "checkpoint", shard);
            let done = isolated(writer.checkpoint(input)).instrument(span).await;
            (writer, WriterResult::Checkpoint(done))
        });
        Ok(())
    }

    fn send_writer<W>(&mut self, work: impl FnOnce(Box<Writer>) -> W)
    where
        W: Future<Output = (Box<Writer>, WriterResult)> + Send + 'static,
    {
        self.writer = match std::mem::replace(&mut self.writer, WriterSlot::Gone) {
            WriterSlot::Idle(writer) => WriterSlot::Busy(tokio::spawn(work(writer))),
            busy => busy,
        };
    }

    pub(crate) async fn end_work(&mut self, mut writer: Box<Writer>, done: WriterResult) {
        if let Some(error) = done.error() {
            self.note_damage(error);
        }
        let snapshot = writer.snapshot();
        let catalogue = writer.catalogue();
        let counts = std::mem::take(&mut writer.done);
        self.metrics.samples_in_conflict.add(counts.conflicts);
        self.metrics.written_bytes.add(counts.written_bytes);
        self.writer = WriterSlot::Idle(writer);
        match done {
            WriterResult::Checkpoint(Ok(written)) => {
                let row = written.row;
                self.checkpoint = row.position();
                self.state.checkpoint_written(written, snapshot, catalogue);
                self.publish();
                self.metrics.checkpoints.add(1);
                self.backoff.reset();
                self.reply_to_waiting(&Ok(()));
            }
            WriterResult::Checkpoint(Err(error)) => self.checkpoint_failed(&error),
            WriterResult::Exported => {}
            WriterResult::Compacted(Ok(has_written)) => {
                self.metrics.compactions.add(has_written.into());
                self.state.set_snapshot(snapshot, catalogue);
                self.publish();
            }
            WriterResult::Scrubbed(page, waiter) => {
                if let Err(error) = &page {
                    warn!(shard = self.options.shard.0, %error, "rows could not be checked for damage");
                    self.retry = Some(Instant::now() + RETRY_BACKOFF);
                }
                self.state.set_snapshot(snapshot, catalogue);
                self.publish();
                self.metrics.scrubbed_rows.add(page.as_ref().map_or(0, |page| page.rows));
                // The caller may have gone away.
                let _ = waiter.send(page.map_err(|error| self.unavailable(&error)));
            }
            WriterResult::Compacted(Err(error)) => {
                warn!(shard = self.options.shard.0, %error, "compaction failed");
                // The next attempt shows whether the disk works again.
                self.retry = Some(Instant::now() + RETRY_BACKOFF);
            }
        }
    }

    /// Waits until the writer is idle.
    pub(crate) async fn wait_for_writer(&mut self) {
        while matches!(self.writer, WriterSlot::Busy(_)) {
            let (writer, done) = self.writer.ended().await;
            self.end_work(writer, done).await;
        }
    }

    /// Marks the shard failed if the error reports damaged data.
    pub(crate) fn note_damage(&self, error: &ShardError) {
        let ViewData { dir, damage, .. } = &*self.state.view;
        if let Some(error) = error.damage(dir) {
            damage.note(error);
        }
    }

    fn checkpoint_failed(&mut self, error: &ShardError) {
        let shard = self.options.shard.0;
        warn!(shard, %error, "a checkpoint failed and is tried again; the log still has its data");
        self.metrics.checkpoint_failures.add(1);
        let is_closed = matches!(&self.writer, WriterSlot::Idle(idle) if idle.database.is_closed());
        let backoff = if is_closed { &mut self.reopen_backoff } else { &mut self.backoff };
        self.retry = Some(Instant::now() + backoff.next_delay());
        self.note_damage(error);
        self.reply_to_waiting(&Err(self.unavailable(error)));
    }

    /// Replies to the callers that waited for a checkpoint. Exports follow at once, before the
    /// writer changes any file.
    pub(crate) fn reply_to_waiting(&mut self, done: &Result<(), ProposeError>) {
        let mut exports = Vec::new();
        for waiter in self.waiting.drain(..) {
            // The caller may have gone away.
            match (waiter, done) {
                (CheckpointWaiter::Checkpoint(waiter), _) => drop(waiter.send(done.clone())),
                (CheckpointWaiter::Export(export), Ok(())) => exports.push(export),
                (CheckpointWaiter::Export(export), Err(error)) => {
                    drop(export.reply.send(Err(error.clone())));
                }
            }
        }
        if !exports.is_empty() {
            let shard = self.options.shard;
            self.send_writer(move |mut writer| async move {
                export_to(shard, &mut writer, exports).await;
                (writer, WriterResult::Exported)
            });
        }
    }

    /// Closes the database and opens it again after a disk error. The head is kept, except what a
    /// checkpoint on disk contains.
    async fn reopen(&mut self) -> Result<(), ShardError> {
        let WriterSlot::Idle(writer) = &mut self.writer else { return Ok(()) };
        writer.database.close().await?;
        self.state.view.data_mut().snapshot = writer.database.snapshot();
        // Queries must release the closed database, or it could not be opened again.
        self.publish_view();
        let WriterSlot::Idle(writer) = &mut self.writer else { return Ok(()) };
        writer.database.reopen().await?;
        self.reopen_backoff.reset();
        let dir = self.state.view.dir.clone();
        let metrics = self.metrics.clone();
        let memory = Some(&self.state.view);
        let loaded = load(&writer.database, &self.options, metrics, dir.clone(), memory).await?;
        let found = loaded.written;
        if found.id < writer.written.id {
            let reason = format!(
                "checkpoint {} was on disk, but now {} is the last: see docs/guides/backup.md",
                writer.written.id, found.id
            );
            return Err(DiskError::new(ErrorKind::Corrupt, &*dir, "read again", reason).into());
        }
        if let WriterSlot::Idle(writer) = std::mem::replace(&mut self.writer, WriterSlot::Gone) {
            self.writer = WriterSlot::Idle(Box::new(writer.reloaded(&loaded)));
        }
        // The checkpoint may be durable although it seemed to fail. The new snapshot is published
        // only after the head has dropped what it contains, so that no query counts data twice.
        let ViewData { snapshot, catalogue, index_cache, .. } = (*loaded.view).clone();
        self.state.view.data_mut().index_cache = index_cache;
        self.state.set_snapshot(snapshot, catalogue);
        self.state.drop_written(found);
        self.checkpoint = found.position();
        self.publish();
        if let WriterSlot::Idle(writer) = &mut self.writer {
            writer.database.allow_writes()?;
        }
        self.metrics.reopened.add(1);
        warn!(shard = self.options.shard.0, "the database was opened again after a disk error");
        Ok(())
    }
}

/// Runs work of the writer off the async runtime, since it may compute for seconds. A panic becomes
/// an error, so that it fails only this shard.
async fn isolated<T>(work: impl Future<Output = Result<T, ShardError>>) -> Result<T, ShardError> {
    let outcome = poll_off_runtime(AssertUnwindSafe(Box::pin(work)).catch_unwind()).await;
    outcome
        .unwrap_or_else(|panic| Err(ShardError::from_panic("the writer of a shard", None, &*panic)))
}

async fn export_to(shard: ShardId, writer: &mut Writer, exports: Vec<ExportRequest>) {
    for ExportRequest { dir, reply } in exports {
        if reply.is_closed() {
            continue;
        }
        let exported = writer.database.export(&dir).await;
        let written = exported
            .map(|()| writer.written)
            .map_err(|error| ProposeError::Unavailable { shard, reason: error.to_string() });
        let _ = reply.send(written);
    }
}
