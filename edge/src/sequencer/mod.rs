//! Group commit: the sequencer is the task that owns the journal. It alone writes records, and
//! changes the state that is derived from them.
//!
//! All waiting requests are appended together and synced once. Only then are they merged into the
//! open windows and acknowledged. A flush is a journal record too, and its position in the journal
//! decides which requests it contains (`flushing`).

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, Sleep};
use tracing::Instrument;
use tributary_access::Access;
use tributary_otlp::ClaimedCalls;
use tributary_otlp::GroupTable;
use tributary_proto::ProducerId;
#[cfg(feature = "injected-bugs")]
use tributary_runtime::injected_bugs::{self, InjectedBug};
use tributary_runtime::{Clock, Shutdown, Task, off_runtime_if_large};
use tributary_wal::{Index, LogError, SegmentLog};

mod flushing;
mod journal;
mod known_series;
mod sync_delay;

use tributary_receivers::{IngestError, SourceOffsets};
use tributary_time::{Millis, Timestamp};

use self::flushing::{ByShard, by_shard};
use self::known_series::KnownSeries;
use self::sync_delay::SyncDelay;
use crate::dedup::Dedup;
use crate::delivery::copy_queue::CopyQueue;
use crate::delivery::exemplar_queue::ExemplarQueue;
use crate::delivery::outbox::Outbox;
use crate::delivery::shard_sender::Latest;
use crate::disk_reserve::DiskReserve;
use crate::exemplars::{KeepTraces, OpenExemplars};
use crate::input::ingest::{Command, CommandPayload, PendingRequest, SampleDelivery};
use crate::journal::flush::FlushedBatches;
use crate::journal::journal_state::{JournalState, OpenSize};
use crate::journal::journal_trimmer::JournalTrimmer;
use crate::journal::record::Record;
use crate::journal::segment_definitions::{PendingDefinitions, SegmentDefinitions};
use crate::metrics::EdgeMetrics;
use crate::options::Options;
use crate::totals::TotalsRequest;

/// Maximum number of requests in one sync.
pub(crate) const BATCH_REQUESTS: usize = 1024;
/// The size limit of the group definitions that one sync of the journal writes, in bytes. The
/// request that reaches it is the last one of that sync.
const BATCH_DEFINITION_BYTES: usize = 8 << 20;
/// How often the size of the open windows is measured, for the metrics.
const OBSERVE_EVERY: Duration = Duration::from_secs(1);
/// Late windows, which end at or before the watermark, are flushed early once they take more than
/// the groups' memory limit divided by this number. A backfill can send hours of them before the
/// next window ends.
const LATE_WINDOWS_SHARE: usize = 8;
/// The interval at which idle groups are removed.
const RETIRE_EVERY: Duration = Duration::from_secs(60);
/// The interval at which an edge whose disk is full tries to free space.
const FREE_SPACE_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct Sequencer {
    /// The producer of this process. `None` if the edge only sends what earlier processes left.
    current: Option<ProducerId>,
    window_width: Millis,
    grace: Millis,
    journal_limit_bytes: u64,
    batch_bytes: usize,
    clock: Arc<dyn Clock>,
    metrics: Arc<EdgeMetrics>,
    log: SegmentLog,
    journal_state: JournalState,
    groups: Arc<GroupTable>,
    access: Arc<Access>,
    group_limit: usize,
    group_limit_bytes: usize,
    /// True while spans in overflow groups are counted under the reason `memory` instead of
    /// `limit`. That is so if the groups use at least half of their memory budget, and are closer
    /// to that budget than to their maximum number. Half is all that one of several tenants can
    /// fill.
    is_group_memory_full: bool,
    /// A group that received nothing for this long is removed.
    group_idle: Duration,
    began: Instant,
    retire_next: Instant,
    /// When the open windows are measured next, for the metrics.
    observe_next: Instant,
    /// The groups that the journal's current segment defines. `None` without a producer.
    definitions: Option<SegmentDefinitions>,
    known_series: KnownSeries,
    exemplars: OpenExemplars,
    exemplar_queue: Arc<ExemplarQueue>,
    /// The size of the batches that were flushed since exemplars were last sent, in bytes. It
    /// determines how many exemplars may be sent next. `None` if exemplars have no such limit.
    flushed_bytes: Option<usize>,
    pub(crate) keep_traces: Arc<OnceLock<KeepTraces>>,
    dedup: Dedup,
    trimmer: JournalTrimmer,
    outbox: Outbox,
    reserve: Arc<DiskReserve>,
    /// The shard senders, by shard. Empty until the number of shards is known. Until then nothing
    /// is flushed.
    senders: SenderChannels,
    inputs: SequencerInputs,
    watermark: Timestamp,
    /// Batches that are not in the outbox yet, by the index of their flush in the journal.
    unstored: BTreeMap<Index, ByShard>,
    /// True while a backlog of windows is flushed in parts, and the next part is due at once.
    has_more_parts: bool,
    /// The time of the next early flush, for samples or late windows that must not wait for the
    /// next window. `None` if none is needed.
    early_flush_due: Option<Instant>,
    sync_delay: SyncDelay,
    copy_queue: Option<Arc<CopyQueue>>,
}

/// How long samples wait for others, so that they share a flush.
const SAMPLES_DELAY: Duration = Duration::from_secs(1);

/// The channels on which a sequencer receives requests.
pub(crate) struct SequencerInputs {
    pub(crate) commands: mpsc::UnboundedReceiver<Command>,
    pub(crate) totals_requests: mpsc::Receiver<TotalsRequest>,
}

/// The sequencer's ends of the channels to the
/// [`ShardSender`](crate::delivery::shard_sender::ShardSender)s.
pub(crate) type SenderChannels = Vec<watch::Sender<Latest>>;

/// The state that an edge recovered from its disk.
pub(crate) struct RecoveredEdge {
    pub(crate) log: SegmentLog,
    pub(crate) journal_state: JournalState,
    pub(crate) groups: Arc<GroupTable>,
    pub(crate) dedup: Dedup,
    pub(crate) trimmer: JournalTrimmer,
    pub(crate) outbox: Outbox,
    pub(crate) reserve: Arc<DiskReserve>,
    /// Flushes of earlier processes whose batches are not in the outbox yet.
    pub(crate) unstored: BTreeMap<Index, FlushedBatches>,
    pub(crate) exemplar_queue: Arc<ExemplarQueue>,
    /// Whether the exemplars that are sent are limited to a share of the batches' bytes. That is so
    /// if the shards are reached over the network.
    pub(crate) limits_exemplars: bool,
}

impl Sequencer {
    /// Creates the sequencer from the recovered state. `seed` seeds its hash tables, and must be
    /// secret and random.
    pub(crate) fn new(
        current: Option<ProducerId>,
        seed: u64,
        options: &Options,
        found: RecoveredEdge,
        clock: Arc<dyn Clock>,
        metrics: Arc<EdgeMetrics>,
        inputs: SequencerInputs,
    ) -> Self {
        let RecoveredEdge {
            log,
            journal_state,
            groups,
            dedup,
            trimmer,
            outbox,
            reserve,
            unstored,
            exemplar_queue,
            limits_exemplars,
        } = found;
        let unstored = unstored.into_iter().map(|(at, flushed)| (at, by_shard(flushed))).collect();
        let layout = &options.config.layout;
        let definitions = current.map(|producer| SegmentDefinitions::new(producer, groups.clone()));
        groups.set_memory(options.group_bytes, 0);
        let now = Instant::now();
        Sequencer {
            current,
            window_width: layout.window_width(),
            grace: Millis::from_duration(options.grace),
            journal_limit_bytes: options.journal_limit_bytes,
            batch_bytes: options.batch_bytes,
            clock,
            metrics,
            log,
            journal_state,
            groups,
            access: options.access.clone(),
            group_limit: options.groups,
            group_limit_bytes: options.group_bytes,
            is_group_memory_full: false,
            group_idle: options.group_idle,
            began: now,
            retire_next: now,
            observe_next: now,
            definitions,
            known_series: KnownSeries::new(seed, options.known_series_bytes),
            exemplars: OpenExemplars::default(),
            exemplar_queue,
            flushed_bytes: limits_exemplars.then_some(0),
            keep_traces: Arc::default(),
            dedup,
            trimmer,
            outbox,
            reserve,
            senders: Vec::new(),
            inputs,
            watermark: Timestamp::MIN,
            unstored,
            has_more_parts: false,
            early_flush_due: None,
            sync_delay: SyncDelay::default(),
            copy_queue: options.copy_queue.clone(),
        }
    }

    pub(crate) fn groups(&self) -> &Arc<GroupTable> {
        &self.groups
    }

    pub(crate) fn offsets(&self) -> &SourceOffsets {
        &self.journal_state.offsets
    }

    pub(crate) fn dedup(&self) -> &Dedup {
        &self.dedup
    }

    pub(crate) fn metrics(&self) -> &Arc<EdgeMetrics> {
        &self.metrics
    }

    /// Runs until a shutdown is requested, or, without a producer of its own, until the outbox has
    /// all data. `connected` yields the channels to the shard senders once the number of shards is
    /// known.
    pub(crate) async fn run(
        mut self,
        shutdown: Shutdown,
        mut connected: oneshot::Receiver<SenderChannels>,
    ) {
        let mut waiting = Vec::new();
        // Keep one timer for the whole loop: if an iteration takes longer than the remaining time,
        // the timer must have elapsed, and not start again for the next window.
        let flush_due = tokio::time::sleep(self.until_next_flush());
        tokio::pin!(flush_due);
        while self.current.is_some()
            || self.senders.is_empty()
            || !self.journal_state.producers_except(self.current).is_empty()
        {
            tokio::select! {
                // Requests come last: otherwise a flood of them would delay flushes and totals. The
                // other events are rare.
                biased;
                () = shutdown.requested() => break,
                Ok(senders) = &mut connected, if self.senders.is_empty() => {
                    self.senders = senders;
                    self.start().await;
                    self.bring_forward(flush_due.as_mut());
                }
                () = &mut flush_due => {
                    self.tick().await;
                    flush_due.as_mut().reset(Instant::now() + self.until_next_flush());
                    self.bring_forward(flush_due.as_mut());
                }
                Some(request) = self.inputs.totals_requests.recv() => {
                    self.journal_state.keep_totals();
                    request.answer(&self.journal_state, &self.groups, self.current);
                    // Take requests after each page, so that a client that reads page after page
                    // cannot block them.
                    self.take_commands(&mut waiting);
                    self.commit(&mut waiting).await;
                    self.bring_forward(flush_due.as_mut());
                }
                taken = self.inputs.commands.recv_many(&mut waiting, BATCH_REQUESTS),
                    if self.current.is_some() =>
                {
                    if taken == 0 {
                        break;
                    }
                    self.wait_for_more(&mut waiting).await;
                    self.commit(&mut waiting).await;
                    self.bring_forward(flush_due.as_mut());
                }
            }
        }
    }

    /// Runs `work` on a task of its own, and commits the requests that arrive meanwhile.
    async fn commit_during<T: Send + 'static>(
        &mut self,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let mut task = Task::spawn(name, work.in_current_span());
        let mut waiting = Vec::new();
        loop {
            tokio::select! {
                biased;
                ended = &mut task => return ended.unwrap_or_else(|failure| failure.escalate()),
                1.. = self.inputs.commands.recv_many(&mut waiting, BATCH_REQUESTS),
                    if self.current.is_some() =>
                {
                    self.wait_for_more(&mut waiting).await;
                    self.commit(&mut waiting).await;
                }
            }
        }
    }

    fn take_commands(&mut self, waiting: &mut Vec<Command>) {
        while waiting.len() < BATCH_REQUESTS
            && let Ok(command) = self.inputs.commands.try_recv()
        {
            waiting.push(command);
        }
    }

    /// Waits a moment for further commands, if that is likely to save syncs.
    async fn wait_for_more(&mut self, waiting: &mut Vec<Command>) {
        let Some(delay) = self.sync_delay.next(waiting.len()) else {
            return self.let_ready_requests_join(waiting).await;
        };
        tokio::time::sleep_until(waiting[0].queued_at + delay).await;
        self.take_commands(waiting);
        self.sync_delay.ended(waiting.len(), waiting[waiting.len() - 1].queued_at.elapsed());
    }

    /// Yields to other tasks before a sync that is not delayed, so that requests that are nearly
    /// ready can share it. That takes time only while the CPUs are busy, and then the saved syncs
    /// make up for it.
    async fn let_ready_requests_join(&mut self, waiting: &mut Vec<Command>) {
        let began = Instant::now();
        let mut yields = 0;
        while sync_delay::is_worth_a_yield(waiting.len(), yields, began.elapsed()) {
            tokio::task::yield_now().await;
            self.take_commands(waiting);
            yields += 1;
        }
    }

    /// Reschedules the timer `flush_due` to an earlier time if an early flush is due before it, or
    /// if the disk is full.
    fn bring_forward(&self, flush_due: Pin<&mut Sleep>) {
        let space_due = self.reserve.is_disk_full().then(|| Instant::now() + FREE_SPACE_EVERY);
        let due = self.early_flush_due.into_iter().chain(space_due).min();
        if let Some(due) = due.filter(|due| *due < flush_due.deadline()) {
            flush_due.reset(due);
        }
    }

    /// Sends what earlier processes left, and then the first watermark of this one. The watermark
    /// must not cover windows whose acknowledged spans are still to be sent.
    async fn start(&mut self) {
        // Spans may have waited for the number of shards.
        let waited = self.current.and_then(|producer| self.journal_state.first_open(producer));
        let first = waited.map_or(Timestamp::MAX, |end| end - self.window_width);
        self.watermark = self.flushable_until().min(first);
        self.finish_old_producers().await;
        self.publish_latest().await;
    }

    /// Writes the waiting commands to the journal, and responds to each of them.
    async fn commit(&mut self, waiting: &mut Vec<Command>) {
        if waiting.is_empty() {
            return;
        }
        let mut commands = std::mem::take(waiting);
        #[cfg(feature = "injected-bugs")]
        injected::drop_cancelled(&mut commands);
        while !commands.is_empty() {
            let capacity = IngestError::if_full(self.log.bytes(), self.journal_limit_bytes);
            if let Err(full) = capacity.and(self.metrics.check_disk()) {
                return refuse(&full, commands);
            }
            let (pending, batch) = self.next_batch(&mut commands);
            let appended = self.append_commands(&pending, &batch).await;
            self.metrics.journal_error.set(appended.as_ref().err().map(LogError::to_string));
            match appended {
                Ok(first) => self.count(first, batch),
                Err(error) => refuse(&IngestError::Journal(error.to_string()), batch),
            }
        }
    }

    /// Splits off the commands that one sync takes, and collects the definitions that must precede
    /// them.
    fn next_batch(&mut self, commands: &mut Vec<Command>) -> (PendingDefinitions, Vec<Command>) {
        self.enter_segment();
        let definitions =
            self.definitions.as_mut().expect("only an edge with a producer takes requests");
        let mut pending = PendingDefinitions::default();
        let ends_with = commands.iter().position(|command| {
            if let CommandPayload::Request(waiting) = &command.payload {
                definitions.require(&waiting.deltas, &waiting.config.layout, &mut pending);
            }
            pending.bytes >= BATCH_DEFINITION_BYTES
        });
        let later = ends_with.map(|at| commands.split_off(at + 1)).unwrap_or_default();
        (pending, std::mem::replace(commands, later))
    }

    /// Appends definitions and then the commands' records. Returns the index of the first command.
    async fn append_commands(
        &mut self,
        pending: &PendingDefinitions,
        commands: &[Command],
    ) -> Result<Index, LogError> {
        let definitions =
            self.definitions.as_mut().expect("only an edge with a producer takes requests");
        let mut records = definitions.records(pending);
        let defines = records.len() as u64;
        records.extend(commands.iter().map(|command| command.record.clone()));
        let appended = self.append(records).await;
        if appended.is_err() {
            self.restart_definitions();
        }
        Ok(Index(appended?.0 + defines))
    }

    /// Merges commands that are on disk into the open windows, and acknowledges them.
    fn count(&mut self, first: Index, commands: Vec<Command>) {
        let producer = self.current.expect("only an edge with a producer takes requests");
        let generation = Some(self.groups.generation());
        for (at, command) in (first.0..).map(Index).zip(commands) {
            match command.payload {
                CommandPayload::Request(waiting) => {
                    let PendingRequest {
                        tenant,
                        mut deltas,
                        config,
                        exemplars,
                        counts,
                        uptime,
                        model_calls,
                        registered,
                        offset,
                    } = *waiting;
                    if deltas.generation != generation {
                        for cell in &mut deltas.cells {
                            cell.slot = self.groups.revive(cell.slot);
                        }
                    }
                    if !self.journal_state.layouts().contains_key(&deltas.layout) {
                        self.journal_state.add_layout(&config.layout);
                    }
                    off_runtime_if_large(deltas.bytes(), || {
                        self.journal_state.merge(at, producer, &deltas);
                    });
                    self.journal_state.offsets.extend(offset);
                    if let Some(feed) = offset.and_then(|_| self.metrics.sources.feed(&tenant)) {
                        feed.add_request(&deltas, &self.groups);
                    }
                    let left_out = self.exemplars.add(&deltas, &exemplars, &self.groups);
                    self.metrics.exemplars_dropped.add(left_out);
                    self.metrics.count(&counts, self.is_group_memory_full);
                    if !deltas.cells.is_empty() {
                        self.metrics.sampled_requests.add(&tenant, registered.fingerprint());
                    }
                    let duplicates = model_calls.map_or(0, ClaimedCalls::confirm);
                    self.metrics.model_spans_duplicate.add(duplicates);
                    registered.complete(uptime, counts.answer);
                }
                CommandPayload::Samples(content, delivery) => {
                    if delivery == SampleDelivery::Soon {
                        self.early_flush_due.get_or_insert_with(|| Instant::now() + SAMPLES_DELAY);
                    }
                    self.journal_state.merge_samples(at, producer, content);
                }
            }
            // The client may have hung up. The request counts all the same.
            let _ = command.answer.send(Ok(()));
        }
        self.limit_groups();
        self.observe_open_at_times(producer);
    }

    async fn tick(&mut self) {
        self.journal_state.set_running_time(self.began.elapsed());
        self.outbox.evict_if_blocking(&self.metrics).await;
        self.outbox.free_space().await;
        self.flush_ended_windows().await;
        self.trim().await;
        self.finish_old_producers().await;
        self.restore_reserve().await;
        self.retire_groups();
        self.observe();
    }

    /// Accepts requests again if the disk was full and has space now, and rejects them if the core
    /// has declared it full.
    async fn restore_reserve(&mut self) {
        if !self.reserve.needs_check() {
            return;
        }
        self.reserve.restore().await;
        if !self.reserve.is_disk_full() {
            self.metrics.journal_error.set(None);
            self.outbox.free_space().await;
        }
    }

    fn retire_groups(&mut self) {
        let now = Instant::now();
        if now >= self.retire_next {
            self.retire_next = now + RETIRE_EVERY;
            let retired = self.journal_state.retire(self.group_idle);
            self.metrics.groups_retired.add(retired as u64);
        }
    }

    /// Tells the group table its memory limit, and how much of it the open windows and the totals
    /// use. Beyond the limit, spans of new groups count in an overflow group. The memory of open
    /// windows is as of the last measurement.
    fn limit_groups(&mut self) {
        let other_bytes =
            self.journal_state.flushed_groups_bytes() + self.metrics.open_bytes.get() as usize;
        self.groups.set_memory(self.group_limit_bytes, other_bytes);
        let used = (self.groups.bytes() + other_bytes) as f64 / self.group_limit_bytes as f64;
        self.is_group_memory_full =
            used >= 0.5 && used > self.groups.len() as f64 / self.group_limit as f64;
    }

    /// Updates the metrics of the open windows, at most once per `OBSERVE_EVERY`, since there may
    /// be a hundred thousand of them. Schedules an immediate flush if the late windows are large.
    fn observe_open_at_times(&mut self, producer: ProducerId) {
        if Instant::now() < self.observe_next {
            return;
        }
        self.observe_open();
        let late_bytes = self.journal_state.open_bytes_until(producer, self.watermark);
        if late_bytes > self.group_limit_bytes / LATE_WINDOWS_SHARE {
            self.early_flush_due = Some(Instant::now());
        }
    }

    fn observe_open(&mut self) {
        self.observe_next = Instant::now() + OBSERVE_EVERY;
        self.metrics.feed.add_groups(&self.groups);
        let OpenSize { deltas, bytes } = self.journal_state.open_size();
        self.metrics.open_deltas.set(deltas as u64);
        self.metrics.open_bytes.set(bytes as u64);
    }

    fn observe(&mut self) {
        self.limit_groups();
        self.observe_open();
        self.outbox.observe(&self.metrics);
        self.metrics.totals_bytes.set(self.journal_state.totals_bytes() as u64);
        self.metrics.groups.set(self.groups.len() as u64);
        self.metrics.groups_bytes.set(self.groups.bytes() as u64);
        for (tenant, bytes) in self.groups.bytes_by_tenant() {
            self.access.account(&tenant).groups_bytes.set(bytes as u64);
        }
        self.metrics.known_series_bytes.set(self.known_series.bytes() as u64);
        self.metrics.dedup_bytes.set(self.dedup.bytes() as u64);
        let evicted = &self.metrics.dedup_evicted;
        evicted.add(self.dedup.evicted().saturating_sub(evicted.get()));
    }

    /// Applies a record that is on disk and contains no request.
    fn apply(&mut self, at: Index, record: Record) {
        self.journal_state.apply(at, record).expect("only requests can refer to undefined groups");
    }

    /// The watermark that a flush may have now: the end of the last window that ended at least the
    /// grace period ago.
    fn flushable_until(&self) -> Timestamp {
        (self.clock.now() - self.grace).floor(self.window_width)
    }

    /// Time until the next flush: at most the width of a window, even if the clock steps.
    fn until_next_flush(&self) -> Duration {
        if self.has_more_parts {
            return Duration::ZERO;
        }
        let next = self.flushable_until() + self.window_width + self.grace;
        let wait = (next - self.clock.now()).clamp(Millis::ONE, self.window_width).to_duration();
        if self.reserve.is_disk_full() { wait.min(FREE_SPACE_EVERY) } else { wait }
    }
}

/// Rejects commands. Nothing in them is counted.
fn refuse(error: &IngestError, commands: Vec<Command>) {
    for command in commands {
        if let CommandPayload::Request(waiting) = command.payload {
            drop(waiting.model_calls);
            waiting.registered.refuse(error.clone());
        }
        let _ = command.answer.send(Err(error.clone()));
    }
}

#[cfg(feature = "injected-bugs")]
mod injected {
    use super::{Command, CommandPayload, InjectedBug, injected_bugs};

    pub(super) fn drop_cancelled(commands: &mut Vec<Command>) {
        if !injected_bugs::is(InjectedBug::CancelledRequestDropped) {
            return;
        }
        let cancelled = commands.extract_if(.., |command| command.answer.is_closed());
        for command in cancelled {
            if let CommandPayload::Request(waiting) = command.payload {
                waiting.registered.complete(waiting.uptime, waiting.counts.answer);
            }
        }
    }
}
