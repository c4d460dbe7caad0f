//! The task that owns an open shard. It applies the entries of the shard's log in memory, in order,
//! and answers them.
//!
//! The writer stores rows in a task of its own (`writing`), so applying entries does not wait for
//! it. If the head grows to several times its normal size, entries wait in the log until a
//! checkpoint succeeds.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{Instrument, debug_span, error};
use tributary_disk::{DiskError, ErrorKind};
use tributary_proto::ProposeError;
use tributary_runtime::{Backoff, Budget, Gauge, Shutdown, off_runtime_if_large};
use tributary_wal::Index;
use tributary_wal::streams::{StreamError, StreamId};
use xxhash_rust::xxh3::xxh3_64;

use crate::family::Damaged;
use crate::log_position::{EntryId, LogPosition};
use crate::metrics::StoreMetrics;
use crate::shard::apply::log_entry::{CommandResponse, LogEntry};
use crate::shard::apply::state::ShardState;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::error::ShardError;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::scrub_page::ScrubCursor;
use crate::shard::model::view::ViewData;
use crate::shard::storage::shard_log::ShardLog;
use crate::shard::task::closed::ClosedShard;
use crate::shard::task::context::Context;
use crate::shard::task::proposer::Consensus;
use crate::shard::task::published_view::PublishedView;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::request::{ApplyRequest, MAX_REQUESTS, ScrubReply, ShardRequest};
use crate::shard::task::shard_storage::{OpenShard, ShardStorage};
use crate::shard::task::writer_slot::{
    CheckpointWaiter, MAX_BACKOFF, REOPEN_BACKOFF, RETRY_BACKOFF, WriterSlot,
};

/// The multiple of `head_bytes` to which a head may grow before entries have to wait
/// (backpressure).
const MAX_HEAD_FACTOR: usize = 4;
/// The number of bytes of the head that count as one byte of an entry, in the estimate of how long
/// the entry takes to apply.
const HEAD_BYTES_PER_ENTRY_BYTE: usize = 16;

/// The task that owns an open shard: it applies log entries, publishes views, and gives the writer
/// its work.
pub(crate) struct ShardService {
    pub(crate) options: ShardOptions,
    pub(crate) storage: ShardStorage,
    pub(crate) log: ShardLog,
    /// Size of the entries that were applied since the last checkpoint began, in bytes.
    pub(crate) log_bytes: usize,
    /// Whether the log rejected entries because it is full. A checkpoint lets the log purge some.
    pub(crate) is_log_full: bool,
    pub(crate) state: ShardState,
    pub(crate) writer: WriterSlot,
    /// The log position of the last checkpoint.
    pub(crate) checkpoint: LogPosition,
    /// The number of times since the last checkpoint began that the shard has applied one or more
    /// log entries together.
    pub(crate) commits: u32,
    /// When the last checkpoint began, or else when the shard was opened.
    pub(crate) head_began: Instant,
    /// When to try a checkpoint again after an error. Until then the writer gets no work.
    pub(crate) retry: Option<Instant>,
    /// The backoff after the next failed checkpoint.
    pub(crate) backoff: Backoff,
    /// The backoff between attempts to open the database again. It is short, since queries fail
    /// until it is open.
    pub(crate) reopen_backoff: Backoff,
    /// Whether a checkpoint has begun since the shard was opened.
    pub(crate) has_begun_checkpoint: bool,
    /// The callers that wait for the checkpoint in progress.
    pub(crate) waiting: Vec<CheckpointWaiter>,
    /// The callers that need a checkpoint which begins later.
    pub(crate) next_waiting: Vec<CheckpointWaiter>,
    /// Callers that wait until no step of compaction is due.
    pub(crate) awaiting_compaction: Vec<oneshot::Sender<()>>,
    /// The scrubber's pending request: the next page of rows to check for damage, and the channel
    /// for the reply.
    pub(crate) scrub: Option<(ScrubCursor, ScrubReply)>,
    /// The size of the head that was last added to the store's gauge, which adds up all shards.
    counted_bytes: u64,
    /// The size of the cache of active series that was last added to the store's gauge, which adds
    /// up all shards.
    counted_series_bytes: u64,
    /// The catalogue whose runs are included in the store's metrics.
    counted_runs: Arc<Catalogue>,
    requests: mpsc::Receiver<ShardRequest>,
    pub(crate) published: watch::Sender<PublishedView>,
    pub(crate) replica: watch::Sender<Option<ReplicaState>>,
    pub(crate) permits: Budget,
    pub(crate) metrics: Arc<StoreMetrics>,
    pub(crate) consensus: Arc<dyn Consensus>,
}

impl ShardService {
    pub(crate) fn new(context: Context, storage: ShardStorage, opened: OpenShard) -> Self {
        let Context { options, requests, published, replica, permits, metrics, consensus } =
            context;
        let OpenShard { writer, state, log } = opened;
        let checkpoint = writer.written.position();
        // A database that a full disk has made read-only is opened again by a checkpoint.
        let retry = writer.database.has_failed().then(|| Instant::now() + RETRY_BACKOFF);
        let mut service = ShardService {
            options,
            storage,
            log,
            log_bytes: 0,
            is_log_full: false,
            state,
            writer: WriterSlot::Idle(writer),
            checkpoint,
            commits: 0,
            head_began: Instant::now(),
            retry,
            backoff: Backoff::new(RETRY_BACKOFF, MAX_BACKOFF),
            reopen_backoff: Backoff::new(REOPEN_BACKOFF, RETRY_BACKOFF),
            has_begun_checkpoint: false,
            waiting: Vec::new(),
            next_waiting: Vec::new(),
            awaiting_compaction: Vec::new(),
            scrub: None,
            counted_bytes: 0,
            counted_series_bytes: 0,
            counted_runs: Arc::default(),
            requests,
            published,
            replica,
            permits,
            metrics,
            consensus,
        };
        service.publish();
        service
    }

    /// Runs until `shutdown` is requested or every handle is dropped, and then writes a last
    /// checkpoint. Returns a closed shard if the data turns out to be damaged, or is discarded.
    pub(crate) async fn run(mut self: Box<Self>, shutdown: Shutdown) -> Option<Box<ClosedShard>> {
        let mut requests = Vec::new();
        loop {
            let removal = self.removal_due().filter(|due| *due > Instant::now());
            self.begin_work().await;
            let damage = self.state.view.damage.clone();
            let retry = self.retry;
            let compaction = if retry.is_none() { self.writer.compaction_due() } else { None };
            let next_work = compaction.into_iter().chain(removal).min();
            tokio::select! {
                // Shutdown comes before new work. A command without an acknowledgement is proposed
                // again later.
                biased;
                () = shutdown.requested() => break,
                error = damage.found() => return Some(self.close(Some(error), None).await),
                (writer, done) = self.writer.ended() => self.end_work(writer, done).await,
                () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {
                    self.retry = None;
                    self.begin_checkpoint().await;
                }
                () = sleep_until(next_work.unwrap_or_else(Instant::now)), if next_work.is_some() => {}
                received = self.requests.recv_many(&mut requests, MAX_REQUESTS) => {
                    if received == 0 {
                        break;
                    }
                    let is_discarded = requests.iter().any(|request| matches!(request, ShardRequest::Discard));
                    // The state in memory may be half changed, so no checkpoint must write it.
                    if let Err(error @ ShardError::Bug { entry, .. }) = self.handle_requests(&mut requests).await {
                        let error = error.damage(&self.state.view.dir);
                        return Some(self.close(error, entry).await);
                    }
                    if is_discarded {
                        let mut closed = self.close(None, None).await;
                        closed.discard().await;
                        return Some(closed);
                    }
                }
            }
        }
        // The next start then has no log entries to apply.
        self.wait_for_writer().await;
        self.begin_checkpoint().await;
        self.wait_for_writer().await;
        None
    }

    async fn close(
        mut self: Box<Self>,
        error: Option<DiskError>,
        stopped_at: Option<EntryId>,
    ) -> Box<ClosedShard> {
        if stopped_at.is_some() {
            // The result of the writer would publish the state.
            self.writer.abandon().await;
        }
        self.wait_for_writer().await;
        let unavailable = self.unavailable(&error.clone().map_or(ShardError::Replaced, Into::into));
        self.waiting.append(&mut self.next_waiting);
        self.reply_to_waiting(&Err(unavailable.clone()));
        if let Some((_, waiter)) = self.scrub.take() {
            // The caller may have gone away.
            let _ = waiter.send(Err(unavailable));
        }
        self.metrics.head_bytes.sub(self.counted_bytes);
        self.metrics.active_series_bytes.sub(self.counted_series_bytes);
        self.count_runs(Arc::default());
        let dir = self.state.view.dir.clone();
        let ShardService {
            options,
            storage,
            requests,
            published,
            replica,
            permits,
            metrics,
            consensus,
            ..
        } = *self;
        let context =
            Context { options, requests, published, replica, permits, metrics, consensus };
        Box::new(ClosedShard::new(context, storage, dir, error, stopped_at))
    }

    /// Handles requests in order. It fails at an entry that cannot be applied. The remaining
    /// requests are then dropped, which their callers see as an error.
    async fn handle_requests(
        &mut self,
        requests: &mut Vec<ShardRequest>,
    ) -> Result<(), ShardError> {
        for request in requests.drain(..) {
            // Callers may have gone away.
            match request {
                ShardRequest::Apply(ApplyRequest { stream, until, reply }) => {
                    let shard = self.options.shard.0;
                    let span = debug_span!(target: "tributary::batch", "apply", shard);
                    match self.apply_log(stream, until).instrument(span).await {
                        Err(bug @ ShardError::Bug { .. }) => return Err(bug),
                        applied => drop(reply.send(applied.map_err(|error| self.refused(&error)))),
                    }
                }
                ShardRequest::LogIsFull => self.is_log_full = true,
                ShardRequest::LogIsDamaged(reason) => self.log_is_damaged(&reason),
                ShardRequest::Checkpoint(waiter) => {
                    self.next_waiting.push(CheckpointWaiter::Checkpoint(waiter));
                }
                ShardRequest::AwaitCompaction(waiter) => {
                    self.awaiting_compaction.retain(|earlier| !earlier.is_closed());
                    self.awaiting_compaction.push(waiter);
                }
                ShardRequest::Export(export) => {
                    self.next_waiting.push(CheckpointWaiter::Export(export));
                }
                ShardRequest::Replace(replace) => {
                    self.wait_for_writer().await;
                    if !self.next_waiting.is_empty() {
                        self.begin_checkpoint().await;
                        self.wait_for_writer().await;
                    }
                    self.replace(replace).await;
                }
                ShardRequest::Scrub(cursor, waiter) => self.scrub = Some((cursor, waiter)),
                // The caller closes the shard.
                ShardRequest::Discard => {}
            }
        }
        Ok(())
    }

    /// Applies committed entries of the log up to `until`, or fewer if they are large. Returns the
    /// responses to the commands of each entry.
    async fn apply_log(
        &mut self,
        stream: StreamId,
        until: Index,
    ) -> Result<Vec<Vec<CommandResponse>>, ShardError> {
        if stream != self.log.stream() {
            return Err(ShardError::Replaced);
        }
        self.storage.confirm_current().await?;
        self.apply_backpressure().await?;
        let mut responses = Vec::new();
        for (index, record) in self.log.read(Index(self.state.view.applied), until).await? {
            responses.push(self.apply_record(index, &record)?);
            // Records are compressed, so that few bytes of them may fill the head.
            if self.is_head_full() {
                break;
            }
        }
        self.commits += 1;
        self.metrics.commits.add(1);
        self.publish();
        Ok(responses)
    }

    /// Applies one entry. A panic becomes an error, so that it stops only this shard.
    fn apply_record(
        &mut self,
        index: Index,
        record: &Bytes,
    ) -> Result<Vec<CommandResponse>, ShardError> {
        let entry = LogEntry::decode(record).map_err(Damaged::from)?;
        let id = EntryId { index: index.0, hash: xxh3_64(record) };
        let is_skipped = self.consensus.is_skipped(self.options.shard, id);
        // A batch may have to be merged with all of the head.
        let bytes =
            entry.inflated_bytes() + self.state.view.head.bytes() / HEAD_BYTES_PER_ENTRY_BYTE;
        let apply = AssertUnwindSafe(|| self.state.apply_entry(&self.options, &entry, is_skipped));
        let applied = off_runtime_if_large(bytes, || catch_unwind(apply))
            .map_err(|panic| ShardError::from_panic("the state machine", Some(id), &*panic))?
            .map_err(|error| ShardError::Bug { entry: Some(id), reason: error.to_string() })?;
        if is_skipped {
            error!(shard = self.options.shard.0, %index, "an operator has skipped an entry: its data is lost");
            self.metrics.entries_skipped.add(1);
        }
        self.log_bytes += record.len();
        self.metrics.samples_expired.add(applied.samples_expired);
        self.metrics.samples_ahead.add(applied.samples_ahead);
        self.metrics.samples_too_large.add(applied.samples_too_large);
        Ok(applied.responses)
    }

    fn is_head_full(&self) -> bool {
        self.state.view.head.bytes() > MAX_HEAD_FACTOR * self.options.head_bytes
    }

    /// Marks the shard failed, since entries that it has not applied are lost.
    fn log_is_damaged(&self, reason: &impl ToString) {
        let ViewData { dir, damage, .. } = &*self.state.view;
        damage.note(DiskError::new(ErrorKind::Corrupt, &**dir, "read its log", reason.to_string()));
    }

    /// Turns the error of an apply request into the error for its caller. If it reports damage, the
    /// shard fails.
    fn refused(&self, error: &ShardError) -> ProposeError {
        self.note_damage(error);
        if let ShardError::Log(error @ StreamError::Lost { .. }) = error {
            self.log_is_damaged(error);
        }
        self.unavailable(error)
    }

    /// Lets the writer work while the head is far too large. Returns an error if the last
    /// checkpoint failed.
    async fn apply_backpressure(&mut self) -> Result<(), ShardError> {
        while self.is_head_full() && self.retry.is_none() {
            self.begin_work().await;
            if !matches!(self.writer, WriterSlot::Busy(_)) {
                break;
            }
            self.wait_for_writer().await;
        }
        if !self.is_head_full() {
            return Ok(());
        }
        match self.retry {
            Some(_) => Err(ShardError::HeadIsFull { bytes: self.state.view.head.bytes() }),
            None => Ok(()),
        }
    }

    pub(crate) fn unavailable(&self, error: &ShardError) -> ProposeError {
        ProposeError::Unavailable { shard: self.options.shard, reason: error.to_string() }
    }

    pub(crate) fn publish(&mut self) {
        let bytes = self.state.view.head.bytes() as u64;
        self.metrics.head_bytes.add(bytes);
        self.metrics.head_bytes.sub(self.counted_bytes);
        self.counted_bytes = bytes;
        let series_bytes = self.state.active_series.bytes() as u64;
        self.metrics.active_series_bytes.add(series_bytes);
        self.metrics.active_series_bytes.sub(self.counted_series_bytes);
        self.counted_series_bytes = series_bytes;
        self.count_runs(self.state.view.catalogue.clone());
        self.publish_view();
    }

    /// Updates the store's metrics to include the runs of this catalogue, in place of the earlier
    /// one.
    fn count_runs(&mut self, catalogue: Arc<Catalogue>) {
        if !Arc::ptr_eq(&catalogue, &self.counted_runs) {
            let before = std::mem::replace(&mut self.counted_runs, catalogue);
            self.metrics.each_run_gauge(self.counted_runs.lists_not_in(&before), Gauge::add);
            self.metrics.each_run_gauge(before.lists_not_in(&self.counted_runs), Gauge::sub);
        }
    }

    /// Gives queries the current view.
    pub(crate) fn publish_view(&self) {
        let ShardState { view, leader, .. } = &self.state;
        self.replica.send_replace(Some(ReplicaState {
            stream: self.log.stream(),
            applied: LogPosition { entries: view.applied, leader: *leader },
            checkpoint: self.checkpoint,
        }));
        drop(self.published.send_replace(Some(Ok(self.state.view.clone()))));
    }
}
