//! Keeps openraft running for the local replica of a shard.
//!
//! ```text
//!    ┌───────────────── the data was replaced, or openraft ended ──┐
//!    ▼                                                             │
//! Starting ──▶ Running ────────────────────────────────────────────┘
//!    ▲            ├── the leader has purged what it lacks ──▶ Copying ──┐
//!    │            └── the shard has failed ─────────────────▶ Failed ───┤ the data was replaced
//!    └──────────────────────────────────────────────────────────────────┘
//! ```

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};
use tributary_journal::log::streams::{StreamError, StreamId};
use tributary_proto::Shutdown;
use tributary_store::{LogPosition, Replica, ReplicaState};

use crate::adapter::lifecycle::{STOP_TIMEOUT, config, ended};
use crate::adapter::log::{LogRetention, RaftLog};
use crate::adapter::shard_machine::ShardMachine;
use crate::adapter::types::Raft;
use crate::cluster::raft_group::{RaftGroup, Stage};
use crate::cluster::raft_groups::RaftGroups;
use crate::cluster::shard_copy::ShardCopy;

/// The pause before openraft is started again after an error. It doubles with each attempt, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// The pause before a copy that has failed is tried again. It doubles with each attempt, up to `LONGEST_COPY_PAUSE`.
const FIRST_COPY_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_COPY_PAUSE: Duration = Duration::from_secs(600);
/// How long to wait for openraft to take a snapshot. If it takes longer, the purge may be put off until the next checkpoint.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(1);
/// The log of a shard keeps this many times as many bytes while another member copies the shard.
const RETENTION_FACTOR_FOR_COPIES: u64 = 8;

pub(crate) struct ShardRunner {
    replica: Arc<Replica>,
    groups: Arc<RaftGroups>,
    shutdown: Shutdown,
}

/// One start of openraft.
struct Instance {
    raft: Raft,
    log: RaftLog,
    /// The state of the replica at that start.
    opened: ReplicaState,
    /// The number of entries that the shard has to apply before it is used.
    committed: u64,
}

/// The permission to copy the shard now.
struct CopyTurn<'a> {
    /// The id of the core from which to copy.
    from: u64,
    _permit: SemaphorePermit<'a>,
}

impl ShardRunner {
    pub(crate) fn new(replica: Replica, groups: Arc<RaftGroups>, shutdown: Shutdown) -> Self {
        ShardRunner { replica: Arc::new(replica), groups, shutdown }
    }

    pub(crate) async fn run(self) {
        let shard = self.replica.shard.0;
        let mut pause = FIRST_PAUSE;
        let mut copy_pause = FIRST_COPY_PAUSE;
        let mut copy_at = Instant::now();
        while let Some(opened) = self.await_open().await {
            self.enter(Stage::Starting);
            match self.start(opened).await {
                Ok(instance) => {
                    pause = FIRST_PAUSE;
                    let turn = self.serve(&instance, copy_at).await;
                    if let Some(turn) = self.stop(&instance.raft, turn).await {
                        if let Err(reason) = self.copy(&instance, turn).await {
                            warn!(
                                shard,
                                reason, "the shard cannot be copied from another core; will retry"
                            );
                            copy_at = Instant::now() + copy_pause;
                            copy_pause = (2 * copy_pause).min(LONGEST_COPY_PAUSE);
                        } else {
                            copy_pause = FIRST_COPY_PAUSE;
                        }
                    }
                }
                Err(reason) => {
                    warn!(shard, reason, "the shard's Raft group cannot start; will retry");
                    pause = (2 * pause).min(LONGEST_PAUSE);
                }
            }
            if self.shutdown.is_requested() {
                return;
            }
            // With the same data, the same error may come again at once.
            if self.replica.is_current(opened.stream) {
                sleep(pause).await;
            }
        }
    }

    /// Waits until the shard is open. Returns `None` if the core or its store stops first.
    async fn await_open(&self) -> Option<ReplicaState> {
        let mut state = self.replica.state.clone();
        if state.borrow().is_none() {
            self.enter(Stage::Failed);
        }
        let opened = tokio::select! {
            () = self.shutdown.requested() => None,
            opened = state.wait_for(Option::is_some) => *opened.ok()?,
        };
        opened.filter(|_| !self.replica.has_stopped())
    }

    async fn start(&self, opened: ReplicaState) -> Result<Instance, String> {
        let log = match self.open_log(opened.stream, opened.checkpoint).await {
            Ok(log) => log,
            Err(error) => {
                if !error.is_retryable() && !matches!(error, StreamError::Stopped) {
                    self.replica.log_is_damaged(error.to_string()).await;
                }
                return Err(error.to_string());
            }
        };
        let members = log.members().map_err(|error| error.to_string())?;
        let is_alone = members.membership().nodes().count() == 1;
        // With other members, only a leader can say how much of the log is committed.
        let committed = if is_alone { log.end() } else { 0 };
        let replica = self.replica.clone();
        let machine = ShardMachine { replica, stream: opened.stream, log: log.clone(), members };
        let config = config(self.replica.shard.into(), is_alone);
        let network = self.raft_group().network();
        let raft = Raft::new(self.groups.node.id, config, network, log.clone(), machine).await;
        Ok(Instance { raft: raft.map_err(|error| error.to_string())?, log, opened, committed })
    }

    async fn open_log(
        &self,
        stream: StreamId,
        checkpoint: LogPosition,
    ) -> Result<RaftLog, StreamError> {
        let first_members = self.groups.node.members_of(&self.raft_group().holders);
        let replica = Some(self.replica.clone());
        RaftLog::open(self.replica.log.clone(), stream, &first_members, checkpoint, replica).await
    }

    /// Puts the replica into service once it has applied the committed entries, and returns when openraft has to stop. If the
    /// shard has to be copied, the result says so, but not before `copy_at`.
    async fn serve(&self, instance: &Instance, copy_at: Instant) -> Option<CopyTurn<'_>> {
        let mut state = self.replica.state.clone();
        let is_applied = |state: &Option<ReplicaState>| {
            state.is_none_or(|state| {
                state.applied.entries >= instance.committed
                    || state.stream != instance.opened.stream
            })
        };
        tokio::select! {
            () = self.shutdown.requested() => return None,
            () = ended(&instance.raft) => return None,
            _ = state.wait_for(is_applied) => {}
        }
        self.enter(Stage::Running(instance.raft.clone()));
        let turn = tokio::select! {
            () = self.shutdown.requested() => None,
            () = self.follow_changes(instance) => None,
            turn = self.await_copy_turn(copy_at) => Some(turn),
        };
        self.raft_group().has_recovered.store(false, Ordering::Relaxed);
        turn
    }

    /// Notes new leaders, and purges the log after each checkpoint. Returns when openraft has ended, the shard has failed, or
    /// its data was replaced.
    async fn follow_changes(&self, Instance { raft, log, opened, .. }: &Instance) {
        let mut state = self.replica.state.clone();
        let mut server = raft.server_metrics();
        let mut checkpoint = opened.checkpoint;
        let mut leader = None;
        let end_at_start = log.end();
        loop {
            let now = *state.borrow_and_update();
            let Some(now) = now.filter(|now| now.stream == opened.stream) else { return };
            let elected = server.borrow_and_update().current_leader;
            if elected.is_some() && elected != leader {
                self.groups.metrics.leader_changes.add(leader.is_some().into());
                leader = elected;
            }
            // A new leader may have removed the last entries, which were not committed.
            if leader.is_some() && now.applied.entries >= end_at_start.min(log.end()) {
                self.raft_group().has_recovered.store(true, Ordering::Relaxed);
            }
            if now.checkpoint != checkpoint {
                checkpoint = now.checkpoint;
                self.purge(raft, log, checkpoint).await;
            }
            tokio::select! {
                changed = state.changed() => if changed.is_err() {
                    return;
                },
                changed = server.changed() => if changed.is_err() {
                    warn!(shard = self.replica.shard.0, "the shard's Raft group has ended, and starts again");
                    return;
                },
            }
        }
    }

    /// Lets openraft purge the entries that a checkpoint contains, except for those that are kept for other members.
    async fn purge(&self, raft: &Raft, log: &RaftLog, checkpoint: LogPosition) {
        let mut retention = self.groups.log_retention;
        if self.raft_group().activity.copy.is_recent() {
            retention = LogRetention {
                entries: u64::MAX,
                bytes: RETENTION_FACTOR_FOR_COPIES * retention.bytes,
            };
        }
        log.set_durable(checkpoint.entries);
        log.release(retention);
        let released = log.last_released();
        // If openraft has ended, the caller notices it. It ignores a trigger while it works on the last one, hence the wait.
        let _ = raft.trigger().snapshot().await;
        let wait = raft.wait(Some(SNAPSHOT_TIMEOUT));
        let _ = wait.metrics(|metrics| metrics.snapshot >= released, "a snapshot").await;
    }

    /// Waits until the replica lacks entries that the leader has purged, and may be copied. The leader repeats its notice.
    async fn await_copy_turn(&self, copy_at: Instant) -> CopyTurn<'_> {
        let mut notices = self.raft_group().copy_needed.subscribe();
        loop {
            notices.changed().await.expect("the sender is in `self`");
            let applied = self.replica.state.borrow().map_or(0, |state| state.applied.entries);
            if let Some(needed) = *notices.borrow_and_update()
                && applied < needed.purged
                && Instant::now() >= copy_at
                && let Ok(permit) = self.groups.copying.try_acquire()
            {
                return CopyTurn { from: needed.leader, _permit: permit };
            }
        }
    }

    /// Stops openraft. Returns `turn` unless the stop fails or hangs: other shards must not wait for that.
    async fn stop<'a>(&self, raft: &Raft, turn: Option<CopyTurn<'a>>) -> Option<CopyTurn<'a>> {
        let shard = self.replica.shard.0;
        self.enter(if turn.is_some() { Stage::Copying } else { Stage::Starting });
        match timeout(STOP_TIMEOUT, raft.shutdown()).await {
            Ok(Ok(())) => return turn,
            Ok(Err(error)) => error!(shard, %error, "the shard's Raft group has panicked"),
            Err(_) => {
                drop(turn);
                warn!(shard, "the shard's Raft group still waits for the disk");
                // Two instances must never write one log. If the core is stopping, this one ends when the log is closed.
                tokio::select! {
                    _ = raft.shutdown() => {}
                    () = self.shutdown.requested() => {}
                }
            }
        }
        None
    }

    /// Replaces the replica by a copy from another core. openraft must have stopped.
    async fn copy(&self, stopped: &Instance, turn: CopyTurn<'_>) -> Result<(), String> {
        let copy = ShardCopy {
            replica: &self.replica,
            log: &stopped.log,
            node: &self.groups.node,
            from: turn.from,
            metrics: &self.groups.metrics,
            shutdown: &self.shutdown,
        };
        let copied = tokio::select! {
            copied = copy.run() => copied,
            () = self.shutdown.requested() => Err("the core is stopping".into()),
        };
        self.groups.metrics.bytes_to_copy.set(0);
        copied
    }

    fn enter(&self, stage: Stage) {
        self.raft_group().stage.send_replace(stage);
    }

    fn raft_group(&self) -> &RaftGroup {
        self.groups.of(self.replica.shard)
    }
}
