//! Keeps the group of a shard running.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use openraft::{Raft, RaftMetrics, SnapshotPolicy};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};
use tributary_journal::log::streams::{StreamError, StreamId};
use tributary_proto::Shutdown;
use tributary_store::{LogPosition, Replica, ReplicaState};

use crate::adapter::log::{Kept, RaftLog};
use crate::adapter::shard_machine::ShardMachine;
use crate::adapter::types::{Peer, TypeConfig, last_of};
use crate::cluster::raft_groups::{RaftGroups, STOP_TIMEOUT, Slot, config};
use crate::cluster::shard_copy::Member;

/// The pause before a group is started again after an error. It doubles with each attempt, up to `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// The pause before a shard is copied again, if that failed. It doubles with each attempt, up to `LONGEST_COPY_PAUSE`.
const FIRST_COPY_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_COPY_PAUSE: Duration = Duration::from_secs(600);
/// How long a group may take to notice a checkpoint. Otherwise, the next one lets it purge.
const PURGE_TIMEOUT: Duration = Duration::from_secs(1);

/// The log of a shard may become this many times as long while a member copies the shard.
const KEPT_FOR_COPIES: u64 = 8;

/// A group that has started.
struct Started {
    raft: Raft<TypeConfig>,
    log: RaftLog,
    /// The number of entries that the shard has to apply before it is used.
    end: u64,
    /// The number of members that copy the shard.
    copying: Arc<AtomicUsize>,
}

/// Starts the group of a shard whenever the shard is open, and stops it when the shard fails or its data is replaced.
pub(crate) struct ShardRunner {
    pub(crate) replica: Arc<Replica>,
    pub(crate) groups: Arc<RaftGroups>,
    pub(crate) shutdown: Shutdown,
}

impl ShardRunner {
    pub(crate) async fn run(self) {
        let slot = &self.groups.slots[usize::from(self.replica.shard.0)];
        let mut state = self.replica.state.clone();
        let mut pause = FIRST_PAUSE;
        let (mut copy_at, mut copy_pause) = (Instant::now(), FIRST_COPY_PAUSE);
        loop {
            if state.borrow_and_update().is_none() {
                slot.send_replace(Slot::Closed);
            }
            let opened = tokio::select! {
                () = self.shutdown.requested() => return,
                opened = state.wait_for(Option::is_some) => match opened {
                    Ok(opened) => opened.expect("waited for it"),
                    // The store has stopped.
                    Err(_) => return,
                },
            };
            if self.replica.has_stopped() {
                return;
            }
            slot.send_replace(Slot::Starting);
            match self.start(opened.stream).await {
                Ok(Started { raft, log, end, copying }) => {
                    let mut copy = None;
                    let is_applied = |state: &Option<ReplicaState>| {
                        state.is_none_or(|state| {
                            state.applied.entries >= end || state.stream != opened.stream
                        })
                    };
                    let applied = async { state.wait_for(is_applied).await.is_ok() };
                    tokio::select! {
                        () = self.shutdown.requested() => {}
                        () = ended(&raft) => {}
                        _ = applied => {
                            slot.send_replace(Slot::Running(raft.clone()));
                            copy = self.watch(&raft, &log, &copying, opened, copy_at).await;
                            self.follows().store(false, Ordering::Relaxed);
                        }
                    }
                    // While the shard is copied, others take its entries.
                    let next = if copy.is_some() { Slot::Elsewhere } else { Slot::Starting };
                    slot.send_replace(next);
                    match timeout(STOP_TIMEOUT, raft.shutdown()).await {
                        Ok(Ok(())) => {
                            if let Some((from, _turn)) = copy {
                                if self.copy(from, opened.stream, &log).await {
                                    copy_pause = FIRST_COPY_PAUSE;
                                } else {
                                    copy_at = Instant::now() + copy_pause;
                                    copy_pause = (2 * copy_pause).min(LONGEST_COPY_PAUSE);
                                }
                            }
                        }
                        Ok(Err(error)) => {
                            error!(shard = self.replica.shard.0, %error, "the shard's group has panicked");
                        }
                        Err(_) => {
                            drop(copy);
                            warn!(
                                shard = self.replica.shard.0,
                                "the shard's group still waits for the disk"
                            );
                            // Two groups must never write one log. If the node is stopping, this one ends when the log is closed.
                            tokio::select! {
                                _ = raft.shutdown() => {}
                                () = self.shutdown.requested() => {}
                            }
                        }
                    }
                    pause = FIRST_PAUSE;
                }
                Err(reason) => {
                    warn!(
                        shard = self.replica.shard.0,
                        reason, "the shard's group cannot start; will retry"
                    );
                    pause = (2 * pause).min(LONGEST_PAUSE);
                }
            }
            if self.shutdown.is_requested() {
                return;
            }
            // A group that ended by an error must not be started over and over again at once.
            if self.replica.is_current(opened.stream) {
                sleep(pause).await;
            }
        }
    }

    /// Replaces the replica by a copy of that of another core, and returns whether it has. The group must have ended.
    async fn copy(&self, from: u64, stream: StreamId, log: &RaftLog) -> bool {
        let (node, shard) = (&self.groups.node, self.replica.shard.0);
        let copied = async {
            let links = node.links.as_ref().ok_or("there are no links")?;
            let from = node.cores.get(&from).ok_or("the core is unknown")?;
            let member = Member { replica: &self.replica, stream, last: log.last(), node: node.id };
            tokio::select! {
                copied = member.copy((links, from), &self.groups.metrics, &self.shutdown) => copied,
                // The replica goes on until a file is asked for.
                () = self.shutdown.requested() => Err("the node is stopping".into()),
            }
        };
        let copied = copied.await;
        if let Err(reason) = &copied {
            warn!(shard, reason, "the shard cannot be copied from another core; will retry");
        }
        self.groups.metrics.bytes_to_copy.set(0);
        copied.is_ok()
    }

    async fn start(&self, stream: StreamId) -> Result<Started, String> {
        let (shard, node) = (self.replica.shard.0, &self.groups.node);
        let state = *self.replica.state.borrow();
        let state = state.ok_or("the shard has failed")?;
        let first_members = node.members_of(self.groups.holders(self.replica.shard));
        let position = (&first_members, state.checkpoint);
        let replica = Some(self.replica.clone());
        let opened = RaftLog::open(self.replica.log.clone(), stream, position, replica).await;
        let log = match opened {
            Ok(log) => log,
            Err(error) => {
                if !error.is_retryable() && !matches!(error, StreamError::Stopped) {
                    self.replica.log_is_damaged(error.to_string()).await;
                }
                return Err(error.to_string());
            }
        };
        let members = log.members().map_err(|error| error.to_string())?;
        let replica = self.replica.clone();
        let is_alone = members.membership().nodes().count() == 1;
        // With others, the end of the log may not be committed.
        let end = if is_alone { log.end() } else { 0 };
        let machine = ShardMachine { replica, stream, log: log.clone(), members };
        let config = config(format!("shard {shard}"), SnapshotPolicy::Never, u64::MAX, is_alone);
        let mut network = node.network(shard.into());
        network.contact = self.groups.contacts[usize::from(shard)].clone();
        let copying = network.copying.clone();
        let started = Raft::new(node.id, config, network, log.clone(), machine).await;
        let raft = started.map_err(|error| error.to_string())?;
        Ok(Started { raft, log, end, copying })
    }

    /// Returns when the group has to end. If the shard has to be copied, it returns from which core, and the permit to do so,
    /// but not before `copy_at`. Until then, it lets the group purge what a checkpoint contains.
    async fn watch(
        &self,
        raft: &Raft<TypeConfig>,
        log: &RaftLog,
        copying: &AtomicUsize,
        opened: ReplicaState,
        copy_at: Instant,
    ) -> Option<(u64, SemaphorePermit<'_>)> {
        let mut state = self.replica.state.clone();
        let mut copy_from = self.groups.copy_from[usize::from(self.replica.shard.0)].subscribe();
        copy_from.mark_unchanged();
        let (mut server, mut checkpoint) = (raft.server_metrics(), opened.checkpoint);
        let mut leader = server.borrow_and_update().current_leader;
        let end = log.end();
        loop {
            if !self.follows().load(Ordering::Relaxed) && leader.is_some() {
                let applied = state.borrow().map_or(0, |state| state.applied.entries);
                // The new leader may have removed the last entries, which were not committed.
                self.follows().store(applied >= end.min(log.end()), Ordering::Relaxed);
            }
            tokio::select! {
                () = self.shutdown.requested() => return None,
                changed = server.changed() => {
                    if changed.is_err() {
                        warn!(shard = self.replica.shard.0, "the shard's group has ended, and starts again");
                        return None;
                    }
                    let now = server.borrow_and_update().current_leader;
                    if now.is_some() && now != leader {
                        self.groups.metrics.leader_changes.add(leader.is_some().into());
                        leader = now;
                    }
                }
                Ok(()) = copy_from.changed() => {
                    // While another shard is copied, the leader repeats its message.
                    if Instant::now() >= copy_at && let (Some(from), Ok(turn)) =
                        (*copy_from.borrow_and_update(), self.groups.copying.try_acquire())
                    {
                        return Some((from, turn));
                    }
                }
                changed = state.changed() => {
                    let now = *state.borrow_and_update();
                    match now.filter(|now| changed.is_ok() && now.stream == opened.stream) {
                        Some(now) if now.checkpoint != checkpoint => {
                            checkpoint = now.checkpoint;
                            self.purge(raft, log, copying, checkpoint).await;
                        }
                        Some(_) => {}
                        None => return None,
                    }
                }
            }
        }
    }

    fn follows(&self) -> &AtomicBool {
        &self.groups.follows[usize::from(self.replica.shard.0)]
    }

    /// Lets the group know of a checkpoint, and purge entries that no member needs any more. If the group has ended,
    /// `watch` notices it.
    async fn purge(
        &self,
        raft: &Raft<TypeConfig>,
        log: &RaftLog,
        copying: &AtomicUsize,
        checkpoint: LogPosition,
    ) {
        drop(raft.trigger().snapshot().await);
        let is_known = |metrics: &RaftMetrics<u64, Peer>| metrics.snapshot >= last_of(checkpoint);
        let known = raft.wait(Some(PURGE_TIMEOUT)).metrics(is_known, "a checkpoint").await;
        let kept = match copying.load(Ordering::Relaxed) {
            0 => self.groups.kept,
            // A member that copies the shard needs them next.
            _ => Kept { entries: u64::MAX, bytes: KEPT_FOR_COPIES * self.groups.kept.bytes },
        };
        if known.is_ok()
            && let Some(last) = log.last_expendable(kept)
        {
            drop(raft.trigger().purge_log(last).await);
        }
    }
}

/// Waits until a group has ended by itself, after an error.
pub(crate) async fn ended(raft: &Raft<TypeConfig>) {
    let mut metrics = raft.server_metrics();
    while metrics.changed().await.is_ok() {}
}
