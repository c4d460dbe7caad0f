//! Keeps openraft running for a local replica, and carries out the leader's orders to copy or
//! delete the replica.
//!
//! ```text
//! Closed ── the leader wants a replica here ──▶ Copying ──▶ Starting ──▶ Running
//!    ▲                                             ▲            ▲           │
//!    │                                             │            └───────────┤ openraft has ended
//!    │                                             └────────────────────────┤ the leader has purged what it lacks
//!    └──────────────────────────────────────────────────────────────────────┘ it is damaged, stale, or no member any more
//! ```
//!
//! While a shard is being rebuilt, its replicas are closed on all cores: see `parked_replica`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{info, warn};
use tributary_proto::Timeline;
use tributary_proto::link::ReplicaSize;
use tributary_runtime::{Backoff, Permit, Shutdown};
use tributary_store::{LogPosition, Replica, ReplicaState};

use crate::adapter::instance::Instance;
use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log::RaftLog;
use crate::adapter::log_index::KeptEntries;
use crate::adapter::network::Network;
use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::replication::copy::ReplicaCopy;
use crate::replication::copy_error::CopyError;
use crate::replication::log_budget::Need;
use crate::replication::raft_group::{Order, RaftGroup, Stage};
use crate::replication::raft_groups::RaftGroups;

/// How long a stopping core waits for openraft, which waits for the disk.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff before openraft is started again after an error. It is reset once openraft has run
/// for `MAX_BACKOFF`.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), MAX_BACKOFF);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// The backoff before a copy that has failed is tried again.
const COPY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long to wait for openraft to take a snapshot. If it takes longer, the purge may be put off
/// until the next checkpoint.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the only member of a Raft group waits for its own election, which needs two writes. If
/// its disk accepts no writes, it begins to serve reads after this time anyway.
const SOLE_ELECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a log is purged between checkpoints, since a member may have caught up, or the disk
/// may have become tight.
const PURGE_EVERY: Duration = Duration::from_secs(60);
/// How often a stale replica checks whether any core can give it a copy.
const STALE_CHECK_EVERY: Duration = Duration::from_millis(200);

pub(super) struct Runner {
    pub(super) replica: LocalReplica,
    pub(super) groups: Arc<RaftGroups>,
    pub(super) shutdown: Shutdown,
}

/// Work on the replica for which openraft must not run.
enum Job<'a> {
    /// Replace the replica by a copy of the leader's. The cluster metadata is small and urgent, so
    /// its copy needs no permit.
    Copy {
        _permit: Option<Permit>,
    },
    Discard(&'a Replica),
}

impl Runner {
    pub(super) async fn run(self) {
        let mut backoff = BACKOFF;
        let mut copy_backoff = COPY_BACKOFF;
        let mut copy_at = Instant::now();
        let id = self.replica.id();
        let mut lock = self.group().replica_lock.lock().await;
        while !self.shutdown.is_requested() && self.replica.subscribe().has_changed().is_ok() {
            let membership = self.groups.node.membership();
            if membership.rebuilds.contains_key(&id.number()) {
                drop(lock);
                self.await_rebuild().await;
                lock = self.group().replica_lock.lock().await;
                continue;
            }
            let timeline = membership.timeline_of(id.number());
            if self.replica.timeline().is_some_and(|own| own < timeline) {
                info!("{id} was rebuilt on another core, and its old replica is deleted here");
                self.replica.discard().await;
            }
            let is_stale = self.is_stale();
            let opened = if is_stale { None } else { self.replica.state() };
            let (job, log) = match opened {
                None => (self.stay_closed(copy_at, timeline).await, None),
                Some(opened) => match self.start(opened).await {
                    None => break,
                    Some(Ok(instance)) => {
                        let began = Instant::now();
                        let job = Box::pin(self.serve(&instance, opened, copy_at, timeline)).await;
                        if began.elapsed() > MAX_BACKOFF {
                            backoff.reset();
                        }
                        (self.stop(&instance, job).await, Some(instance.log.clone()))
                    }
                    Some(Err(reason)) => {
                        warn!(%reason, "the Raft group of {id} cannot start");
                        // Other cores stand in, so nothing has to wait for this replica.
                        if !self.groups.node.is_alone() {
                            self.enter(Stage::Closed);
                        }
                        (None, None)
                    }
                },
            };
            let was_closed = log.is_none();
            match job {
                Some(Job::Copy { .. }) => match self.copy(log).await {
                    Ok(()) => {
                        copy_backoff.reset();
                        if was_closed && !self.shutdown.is_requested() {
                            self.groups.node.progress.clear_stale(id);
                        }
                    }
                    Err(reason) => {
                        warn!(%reason, "{id} cannot be copied from its leader; will retry");
                        copy_at = Instant::now() + copy_backoff.next_delay();
                    }
                },
                Some(Job::Discard(shard)) => {
                    info!("{id} has moved to other cores, and is deleted here");
                    shard.discard().await;
                }
                // With the same data, the same error may come again at once.
                None if opened
                    .zip(self.replica.state())
                    .is_some_and(|(then, now)| then.stream == now.stream) =>
                {
                    let mut state = self.replica.subscribe();
                    let changed = state.wait_for(|now| {
                        now.map(|now| now.stream) != opened.map(|then| then.stream)
                    });
                    tokio::select! {
                        _ = timeout(backoff.next_delay(), changed) => {}
                        () = self.shutdown.requested() => {}
                    }
                }
                None => {}
            }
        }
        self.enter(Stage::Closed);
        // If the shard's task has ended, its owner reports that failure.
        self.shutdown.requested().await;
    }

    /// Whether the replica has gone back in time with a revert of the data folder, and has to wait
    /// for a copy of the leader's.
    fn is_stale(&self) -> bool {
        let node = &self.groups.node;
        let id = self.replica.id();
        if node.progress.stale_in(id).is_none() {
            return false;
        }
        let is_absent = matches!(&self.replica, LocalReplica::Shard(shard) if shard.is_absent());
        if node.is_stale(id) && !is_absent {
            if node.needs_copy_after_revert(id) {
                return true;
            }
            warn!(
                "most replicas of {id} have gone back in time, so it goes on with what they have"
            );
        }
        node.progress.clear_stale(id);
        false
    }

    /// Leaves the replica alone until the shard is rebuilt, here or on another core, or this core
    /// stops.
    async fn await_rebuild(&self) {
        self.enter(Stage::Closed);
        *self.group().heard() = Default::default();
        let shard = self.replica.id().number();
        tokio::select! {
            () = self.shutdown.requested() => {}
            () = self.groups.node.await_membership(|membership| !membership.rebuilds.contains_key(&shard)) => {}
        }
    }

    async fn await_other_timeline(&self, known: Timeline) {
        let shard = self.replica.id().number();
        self.groups
            .node
            .await_membership(|membership| membership.timeline_of(shard) != known)
            .await;
    }

    /// Keeps the replica out of service until it is open and not stale, a rebuild begins, or the
    /// core stops. If the leader orders a copy or a deletion first, this returns that job.
    async fn stay_closed(&self, copy_at: Instant, timeline: Timeline) -> Option<Job<'_>> {
        self.enter(Stage::Closed);
        let is_usable = async {
            let mut state = self.replica.subscribe();
            loop {
                let is_stale = self.is_stale();
                if state.borrow_and_update().is_some() && !is_stale {
                    return;
                }
                tokio::select! {
                    changed = state.changed() => if changed.is_err() { return },
                    () = sleep(STALE_CHECK_EVERY), if is_stale => {}
                    () = self.groups.node.await_stale(self.replica.id()), if !is_stale => {}
                }
            }
        };
        tokio::select! {
            () = self.shutdown.requested() => None,
            () = self.await_other_timeline(timeline) => None,
            () = is_usable => None,
            job = self.await_job(copy_at) => Some(job),
        }
    }

    /// Starts openraft, which first applies the committed entries. Returns `None` if the core stops
    /// meanwhile.
    async fn start(&self, opened: ReplicaState) -> Option<Result<Arc<Instance>, ReplicationError>> {
        self.enter(Stage::Starting);
        let activity = self.group().activity.clone();
        let node = &self.groups.node;
        let id = self.replica.id();
        let network = Network { id, node: node.clone(), activity: activity.clone() };
        let start = Instance::start(node, self.replica.clone(), opened, activity, network);
        tokio::select! {
            biased;
            started = Box::pin(start) => Some(started),
            () = self.shutdown.requested() => None,
        }
    }

    /// Puts the replica into service, and returns when openraft has to stop.
    async fn serve(
        &self,
        instance: &Arc<Instance>,
        opened: ReplicaState,
        copy_at: Instant,
        timeline: Timeline,
    ) -> Option<Job<'_>> {
        let serve = async {
            // A sole member has applied its whole log. Its first proposals wait for its election.
            if instance.log.has_sole_leader
                && let Ok(Some(vote)) =
                    timeout(SOLE_ELECTION_TIMEOUT, instance.await_election()).await
            {
                self.group().note_leader(vote);
            }
            self.enter(Stage::Running(instance.clone()));
            tokio::join!(
                self.group().campaign(instance),
                self.groups.rebalance(self.group(), instance)
            );
        };
        tokio::select! {
            biased;
            () = self.shutdown.requested() => None,
            () = self.await_other_timeline(timeline) => None,
            () = self.groups.node.await_stale(self.replica.id()) => None,
            () = instance.await_failure() => None,
            () = self.follow_changes(instance, opened) => None,
            () = serve => None,
            job = self.await_job(copy_at) => Some(job),
        }
    }

    fn log_end(&self, instance: &Instance) {
        let message =
            format!("the Raft group of {} has ended, and starts again", self.replica.id());
        match instance.raft.metrics().borrow_watched().running_state.clone() {
            // Only `transfer_leadership` stops a group that is in service.
            Err(Fatal::Stopped) => {
                info!(reason = "the next leader has not taken over", "{message}");
            }
            state => warn!(reason = state.err().map(|error| error.to_string()), "{message}"),
        }
    }

    /// Notes new leaders, and purges the log after each checkpoint. Returns when openraft has
    /// ended, the replica has failed, or its data was replaced.
    async fn follow_changes(&self, instance: &Instance, opened: ReplicaState) {
        let mut state = self.replica.subscribe();
        let mut server = instance.server.clone();
        let mut checkpoint = opened.checkpoint;
        let mut leaders_vote = None;
        let mut purge_at = Instant::now() + PURGE_EVERY;
        loop {
            let now = *state.borrow_and_update();
            let Some(now) = now.filter(|now| now.stream == opened.stream) else { return };
            let vote = server.borrow_and_update().vote;
            if vote.committed && Some(vote) != leaders_vote {
                if leaders_vote.is_some() {
                    self.groups.metrics.leader_changes.add(1);
                }
                leaders_vote = Some(vote);
                self.group().note_leader(vote);
                if vote.leader_id.node_id == self.groups.node.id {
                    self.groups.elected.send_replace(());
                }
            }
            if now.checkpoint != checkpoint || Instant::now() >= purge_at {
                purge_at = Instant::now() + PURGE_EVERY;
                checkpoint = now.checkpoint;
                self.purge(instance, checkpoint).await;
            }
            tokio::select! {
                () = sleep_until(purge_at) => {}
                changed = state.changed() => if changed.is_err() {
                    return;
                },
                changed = server.changed() => if changed.is_err() {
                    self.log_end(instance);
                    return;
                },
            }
        }
    }

    /// Lets openraft purge the entries that a checkpoint contains, except for those that are kept
    /// for other members or the backup.
    async fn purge(&self, instance: &Instance, checkpoint: LogPosition) {
        let Instance { raft, log, .. } = instance;
        let kept = self.kept_entries(instance, checkpoint).await;
        log.index().release(checkpoint.entries, &kept);
        let released = log.index().last_released();
        if released == log.index().purged {
            return;
        }
        // If openraft has ended, the caller notices it. It ignores a trigger while it works on the
        // last one, hence the wait.
        let _ = raft.trigger().snapshot().await;
        let wait = raft.wait(Some(SNAPSHOT_TIMEOUT));
        let _ = wait.metrics(|metrics| metrics.snapshot >= released, "a snapshot").await;
    }

    /// Decides which entries to keep although the checkpoint contains them, because the backup or
    /// the other members may still need them. After a restart, the first entry of the log only
    /// gives its id, so one more is kept.
    async fn kept_entries(&self, instance: &Instance, checkpoint: LogPosition) -> Vec<KeptEntries> {
        let RaftGroups { node, usual_log_bytes, log_budget, .. } = &*self.groups;
        let usual = |from| KeptEntries { from, bytes: *usual_log_bytes };
        let backed_up = self.replica.backed_up(node, instance.timeline);
        let voters = &node.topology().voters;
        let replicas =
            voters.iter().filter(|(id, cores)| id.is_shard() && cores.contains(&node.id));
        let replicas = replicas.count() as u64;
        let mut kept = Vec::new();
        if let Some(from) = backed_up.map(|entries| entries.saturating_sub(1)) {
            kept.extend([usual(from), log_budget.kept_for(Need::Backup { from }, replicas)]);
        }
        if node.is_alone() {
            return kept;
        }
        kept.push(usual(checkpoint.entries.saturating_sub(node.options.entries_kept)));
        let replicated = self.group().heard().replicated;
        let needs_copy = (1..instance.log.index().first()).contains(&replicated);
        let need = match &self.replica {
            _ if self.group().activity.is_being_copied() => Need::AfterCopy,
            LocalReplica::Shard(shard) if node.options.keeps_missed_entries && !needs_copy => {
                Need::Entries {
                    from: replicated.saturating_sub(1),
                    copy_bytes: shard.bytes().await,
                }
            }
            _ => return kept,
        };
        let for_members = log_budget.kept_for(need, replicas);
        kept.extend([for_members, usual(for_members.from)]);
        kept
    }

    /// Waits for an order of the leader that the replica can carry out. A copy does not begin
    /// before `copy_at`.
    async fn await_job(&self, copy_at: Instant) -> Job<'_> {
        let node = &self.groups.node;
        let mut orders = self.group().order.subscribe();
        let needs_copy = |order| {
            let Some(Order::Copy { entries }) = order else { return false };
            node.is_stale(self.replica.id())
                || self.replica.state().is_none_or(|state| state.applied.entries < entries)
        };
        loop {
            orders.changed().await.expect("the sender is in `self`");
            let order = *orders.borrow();
            match (order, &self.replica) {
                (Some(Order::Discard), LocalReplica::Shard(shard)) if !shard.is_absent() => {
                    return Job::Discard(shard);
                }
                _ if !needs_copy(order) || Instant::now() < copy_at => {}
                (_, LocalReplica::Meta(_)) => return Job::Copy { _permit: None },
                (_, LocalReplica::Shard(_)) => {
                    let _permit = Some(self.copy_permit().await);
                    // Much can change while other shards are copied.
                    let has_leader = self.group().leader().is_some_and(|leader| node.is_up(leader));
                    if needs_copy(*orders.borrow()) && has_leader && !node.is_low_on_space(node.id)
                    {
                        return Job::Copy { _permit };
                    }
                }
            }
        }
    }

    /// Waits until the budget for copies has capacity for this shard. A shard whose size is unknown
    /// counts as large.
    async fn copy_permit(&self) -> Permit {
        let leader = self.group().leader().unwrap_or_default();
        let request = ReplicaSize { shard: self.replica.id().0 };
        let bytes = self.groups.node.ask(leader, Traffic::Entries, request, Bytes::new()).await;
        self.groups.copy_limits.admit_shard(bytes.unwrap_or(u64::MAX)).await
    }

    /// Stops openraft, and returns `job` for the caller to carry out. If the stop hangs, the job is
    /// dropped instead, so that other shards do not wait for its copy permit.
    async fn stop<'a>(&self, instance: &Instance, job: Option<Job<'a>>) -> Option<Job<'a>> {
        self.enter(Stage::Starting);
        self.group().activity.current.clear();
        let mut stopped = Box::pin(instance.stop());
        tokio::select! {
            () = &mut stopped => return job,
            () = sleep(STOP_TIMEOUT) => drop(job),
        }
        warn!("the Raft group of {} still waits for the disk", self.replica.id());
        // Two instances must never write one log. If the core is stopping, this one ends when the
        // log is closed.
        tokio::select! {
            () = stopped => {}
            () = self.shutdown.requested() => {}
        }
        None
    }

    async fn copy(&self, log: Option<RaftLog>) -> Result<(), CopyError> {
        self.enter(Stage::Copying);
        let copy = ReplicaCopy {
            replica: &self.replica,
            log,
            node: &self.groups.node,
            from: self
                .groups
                .node
                .peer(self.group().leader().ok_or(ReplicationError::UnknownLeader)?)?,
            metrics: &self.groups.metrics,
            limits: &self.groups.copy_limits,
            bytes_to_copy: &self.group().bytes_to_copy,
            shutdown: &self.shutdown,
        };
        tokio::select! {
            copied = Box::pin(copy.run()) => copied,
            () = self.shutdown.requested() => Ok(()),
        }
    }

    fn enter(&self, stage: Stage) {
        self.group().stage.send_replace(stage);
    }

    fn group(&self) -> &RaftGroup {
        self.groups.by_number(self.replica.id().0).expect("each replica has a Raft group")
    }
}
