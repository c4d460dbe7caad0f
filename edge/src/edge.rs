//! Opens an edge: recovers its journal, and connects the sequencer, the shard senders and the
//! handle for receivers.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tributary_disk::Files;
use tributary_otlp::GroupTable;
use tributary_proto::{BootId, EdgeId, ProducerId, ShardId, Shards};
use tributary_runtime::{Budget, Clock, Shutdown, Task, TaskGroup};
use tributary_time::Millis;
use tributary_wal::SegmentLog;
use tributary_wal::streams::StreamsService;

use crate::dedup::{self, Dedup, FingerprintLog, RunningTime};
use crate::delivery::damage_report::DamageReport;
use crate::delivery::exemplar_queue::ExemplarQueue;
use crate::delivery::outbox::Outbox;
use crate::delivery::reported_losses::ReportedLosses;
use crate::delivery::shard_sender::{Latest, ShardSender};
use crate::disk_reserve::{DiskReserve, Purpose};
use crate::edge_id;
use crate::error::EdgeError;
use crate::input::ingest::EdgeHandle;
use crate::input::tenants::Tenants;
use crate::journal::journal_state::JournalState;
use crate::journal::journal_trimmer::JournalTrimmer;
use crate::journal::record::Record;
use crate::journal::replay::replay;
use crate::known_groups::KnownGroupsFile;
use crate::metrics::EdgeMetrics;
use crate::options::Options;
use crate::sequencer::{RecoveredEdge, SenderChannels, Sequencer, SequencerInputs};
use crate::totals::{MAX_WAITING, TotalsHandle};

/// The random values with which an edge's process starts: its ids and its hash seed. The node
/// generates them.
#[derive(Clone, Copy, Debug)]
pub struct BootIdentity {
    /// The id that the edge takes at its first start. It is ignored if the edge's folder has an id
    /// already.
    pub edge: EdgeId,
    pub boot: BootId,
    /// Seed of the edge's hash tables. Clients must not know it: they could cause collisions.
    pub seed: u64,
}

impl BootIdentity {
    /// Generates the random values for a new process. An edge that was started before keeps its
    /// edge id.
    pub fn random() -> Self {
        BootIdentity {
            edge: EdgeId(rand::random()),
            boot: BootId(rand::random()),
            seed: rand::random(),
        }
    }
}

pub struct Edge {
    pub(crate) sequencer: Sequencer,
    outbox: StreamsService,
    senders: Senders,
    /// The file that remembers the edge's groups across restarts. `None` if the edge accepts no
    /// requests.
    known_groups: Option<KnownGroupsFile>,
}

/// The inputs of the shard senders, which start once the number of shards is known.
struct Senders {
    files: Arc<dyn Files>,
    dir: String,
    shards: Arc<dyn Shards>,
    outbox: Outbox,
    clock: Arc<dyn Clock>,
    metrics: Arc<EdgeMetrics>,
    edge: EdgeId,
    current: Option<ProducerId>,
    damaged: Arc<BTreeSet<ProducerId>>,
    damage_report: Option<DamageReport>,
    closed: Arc<Notify>,
    exemplars: Arc<ExemplarQueue>,
    /// If the edge leaves, this channel signals that the shards have all messages. The senders then
    /// wait for the backup.
    all_sent: Option<oneshot::Sender<()>>,
}

impl Edge {
    /// Opens an edge that accepts requests.
    pub async fn open(
        options: Options,
        identity: BootIdentity,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
        shards: Arc<dyn Shards>,
    ) -> Result<(Edge, EdgeHandle), EdgeError> {
        let edge = edge_id::load_or_create(&*files, &options.dir, identity.edge).await?;
        let producer = ProducerId { edge, boot: identity.boot };
        let config = Arc::new(options.config.clone());
        let memory_limits = options.memory_limits.clone();
        let journal_limit_bytes = options.journal_limit_bytes;
        let (commands_in, commands) = mpsc::unbounded_channel();
        let (totals_requests_in, totals_requests) = mpsc::channel(MAX_WAITING);
        let inputs = SequencerInputs { commands, totals_requests };
        let is_remote = shards.is_remote();
        let opened = Self::start(
            options.clone(),
            Some(producer),
            identity.seed,
            files.clone(),
            clock.clone(),
            shards,
            inputs,
        )
        .await?;
        let sequencer = &opened.sequencer;
        let groups = sequencer.groups().clone();
        let dir = options.dir.clone();
        let known = KnownGroupsFile { dir, files, groups: groups.clone(), clock: clock.clone() };
        known.load().await?;
        let metrics = sequencer.metrics().clone();
        if is_remote {
            let max_lag = config.layout.window_width() + Millis::from_duration(options.grace);
            metrics.feed.start(Some(max_lag));
        }
        let dedup = sequencer.dedup().clone();
        let handle = EdgeHandle {
            producer,
            tenants: Arc::new(Tenants::new(
                &options,
                groups,
                identity.seed,
                metrics.clone(),
                dedup.clone(),
            )),
            config,
            clock,
            running: RunningTime::resume_from(dedup.latest()),
            queue_bytes: Budget::with_metrics(options.queue_bytes, metrics.queue.clone()),
            metrics,
            dedup,
            commands: commands_in,
            totals: TotalsHandle { requests: totals_requests_in },
            journal_limit_bytes,
            memory_limits,
            pods: options.pods,
            recovered_offsets: Arc::new(sequencer.offsets().clone()),
            keep_traces: sequencer.keep_traces.clone(),
        };
        Ok((Edge { known_groups: Some(known), ..opened }, handle))
    }

    /// Opens an edge that accepts no requests. It sends what earlier processes left to the store,
    /// and then ends.
    pub async fn open_to_drain(
        options: Options,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
        shards: Arc<dyn Shards>,
    ) -> Result<Edge, EdgeError> {
        // Nothing sends on these channels.
        let inputs = SequencerInputs {
            commands: mpsc::unbounded_channel().1,
            totals_requests: mpsc::channel(MAX_WAITING).1,
        };
        Self::start(options, None, 0, files, clock, shards, inputs).await
    }

    /// Makes a draining edge keep running until the cluster's backup has its data. The returned
    /// channel fires earlier, when the shards have acknowledged everything.
    pub(crate) fn run_until_backed_up(&mut self) -> oneshot::Receiver<()> {
        let (all_sent, receiver) = oneshot::channel();
        self.senders.all_sent = Some(all_sent);
        receiver
    }

    pub(crate) fn id(&self) -> EdgeId {
        self.senders.edge
    }

    /// The edge's metrics, for an edge that was opened without a handle.
    pub fn metrics(&self) -> &Arc<EdgeMetrics> {
        self.sequencer.metrics()
    }

    /// Runs until a shutdown is requested, or until a shard closes the edge's producer. All
    /// acknowledged requests are in the journal by then. What the shards have not acknowledged is
    /// sent after the next start.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let Edge { sequencer, outbox, senders, known_groups } = self;
            // The outbox stops last, since the others write to it.
            let mut storage = TaskGroup::default();
            storage.spawn("the outbox", |stop| outbox.run(stop));
            if let Some(file) = known_groups {
                storage.spawn("the writer of known label sets", |stop| file.run(stop));
            }
            let (connect, connected) = oneshot::channel();
            let closed = senders.closed.clone();
            let messages = senders.outbox.clone();
            // None of these is restarted. After a panic, the sequencer's state may differ from the
            // journal, and only the replay at the next start makes them agree again.
            // If the sequencer ends, so do the senders and the edge, which the edge's owner
            // notices.
            let mut workers = TaskGroup::default();
            workers.spawn_finite("the sequencer", sequencer.run(shutdown.clone(), connected));
            workers.spawn_finite("the delivery of batches", senders.run(connect, shutdown));
            let work = async {
                tokio::select! {
                    ended = workers.join() => ended?,
                    () = closed.notified() => workers.stop().await?,
                }
                messages.free_space().await;
                Ok(())
            };
            storage.supervise(work).await;
        })
    }

    fn start(
        options: Options,
        current: Option<ProducerId>,
        seed: u64,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
        shards: Arc<dyn Shards>,
        inputs: SequencerInputs,
    ) -> BoxFuture<'static, Result<Edge, EdgeError>> {
        Box::pin(async move {
            let metrics = Arc::new(EdgeMetrics::default());
            let dedup_options =
                dedup::Options { window: options.dedup_window, limit_bytes: options.dedup_bytes };
            let dedup = Dedup::new(dedup_options, seed);
            let dir = format!("{}/fingerprints", options.dir);
            let (fingerprints, loaded) = FingerprintLog::open(files.clone(), &dir, &dedup)
                .await
                .map_err(|error| EdgeError::Fingerprints(error.to_string()))?;
            metrics.dedup_damaged_records.set(loaded.damaged_records);
            let fingerprints_until = dedup.end();
            let log_options = tributary_wal::Options { segment_bytes: options.segment_bytes };
            let dir = format!("{}/journal", options.dir);
            let (mut log, recovered) = SegmentLog::open(files.clone(), dir, log_options).await?;
            let reserve = DiskReserve::open(
                &*files,
                &options.dir,
                options.reserve_bytes,
                options.is_disk_full.clone(),
                metrics.clone(),
            );
            let reserve = Arc::new(reserve.await?);
            let dir = format!("{}/outbox", options.dir);
            let (outbox_service, outbox) =
                Outbox::open(files.clone(), dir, options.outbox_limit_bytes, reserve.clone())
                    .await?;
            reserve.restore().await;
            let groups = Arc::new(GroupTable::new(options.groups));
            let mut journal_state = JournalState::new(groups.clone());
            let replayed = replay(&log, &recovered, &mut journal_state, &dedup).await?;
            metrics.observe_damage(
                &recovered.damaged,
                replayed.unreadable,
                journal_state.dropped_deltas(),
            );
            let damaged = journal_state.damaged_producers();
            let is_damaged = metrics.journal_damaged_records.get() > 0;
            let edge = match current {
                Some(producer) => producer.edge,
                None => {
                    edge_id::load_or_create(&*files, &options.dir, EdgeId(rand::random())).await?
                }
            };
            let damage_report = DamageReport::open(files.clone(), &options.dir, is_damaged).await?;
            let mut checkpoint_at = None;
            if let Some(producer) = current {
                let boot = Record::Boot { producer };
                let record = boot.encode().into();
                journal_state
                    .apply(log.next_index(), boot)
                    .expect("only requests can refer to undefined groups");
                let records = vec![record, journal_state.checkpoint(None).encode().into()];
                let bytes = records.iter().map(Bytes::len).sum();
                let written = reserve.write(Purpose::Recovery, bytes, log.append(records)).await?;
                checkpoint_at = Some(written.start.next());
            }
            let trimmer = JournalTrimmer::new(fingerprints, fingerprints_until, checkpoint_at);
            let senders = Senders {
                files,
                dir: options.dir.clone(),
                shards,
                outbox: outbox.clone(),
                clock: clock.clone(),
                metrics: metrics.clone(),
                edge,
                current,
                damaged: Arc::new(damaged),
                damage_report,
                closed: Arc::default(),
                exemplars: Arc::default(),
                all_sent: None,
            };
            let unstored = replayed.unstored;
            let recovered = RecoveredEdge {
                log,
                journal_state,
                groups,
                dedup,
                trimmer,
                outbox,
                reserve,
                unstored,
                exemplar_queue: senders.exemplars.clone(),
                limits_exemplars: senders.shards.is_remote(),
            };
            let sequencer =
                Sequencer::new(current, seed, &options, recovered, clock, metrics, inputs);
            Ok(Edge { sequencer, outbox: outbox_service, senders, known_groups: None })
        })
    }
}

impl Senders {
    /// Waits until the number of shards is known, connects a sender for each to the sequencer, and
    /// runs them.
    async fn run(mut self, connect: oneshot::Sender<SenderChannels>, shutdown: Shutdown) {
        let shards = tokio::select! {
            () = shutdown.requested() => return,
            shards = self.shards.count() => shards,
        };
        let mut channels = Vec::with_capacity(shards.into());
        let mut running = FuturesUnordered::new();
        for shard in 0..shards {
            let (latest_in, latest) = watch::channel(Latest::default());
            let sender = ShardSender {
                shard: ShardId(shard),
                shards: self.shards.clone(),
                outbox: self.outbox.clone(),
                clock: self.clock.clone(),
                metrics: self.metrics.clone(),
                edge: self.edge,
                current: self.current,
                damaged: self.damaged.clone(),
                closed: self.closed.clone(),
                latest,
                exemplars: self.exemplars.clone(),
                timeline: Default::default(),
                in_step: None,
                marks: Default::default(),
                checked_timeline: Default::default(),
                damage_report: self.damage_report.take(),
                reported_losses: ReportedLosses::new(self.files.clone(), &self.dir, ShardId(shard)),
            };
            channels.push(latest_in);
            running.push(Task::spawn("a shard sender", sender.run(shutdown.clone())));
        }
        // The sequencer has only ended by now if a shutdown was requested.
        let _ = connect.send(channels);
        let mut finished = Vec::new();
        while let Some(ended) = running.next().await {
            // A sender that has failed ends the edge at once: its shard would receive no more data.
            finished.extend(ended.unwrap_or_else(|failure| failure.escalate()));
        }
        if let Some(all_sent) = self.all_sent.filter(|_| finished.len() == usize::from(shards)) {
            let _ = all_sent.send(());
            tokio::select! {
                () = shutdown.requested() => {}
                _ = join_all(finished.into_iter().map(ShardSender::await_backup)) => {}
            }
        }
    }
}
