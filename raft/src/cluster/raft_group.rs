//! One Raft group as this core knows it, whether or not the core has a replica.
//!
//! Entries for shards and for the cluster's state all go through [`RaftGroup::propose`]:
//!
//! ```text
//! this core leads ─────────▶ openraft
//! this core follows ───────▶ Forward to the leader, again after each election
//! no replica runs here ────▶ Forward to each other holder in turn, and to any leader that it names
//! ```
//!
//! An entry whose answer was lost is proposed again, so every command must be safe to apply twice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::LogIdOptionExt;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tracing::debug;
use tributary_proto::link::{
    AppendAnswer, AppendEntries, AppliedEntry, CatchUp, CatchUpAnswer, CatchUpOutcome, CoreMember,
    Empty, Forward, ForwardAnswer, ForwardOutcome, NotLeader, RequestVote, VoteAnswer,
};

use crate::adapter::activity::Activity;
use crate::adapter::network::{self, Network, required_vote, vote_to_wire};
use crate::adapter::types::{Proposal, Raft, RaftGroupId};
use crate::cluster::raft_node::RaftNode;
use crate::core_links::QUICK_TIMEOUT;

/// How long an entry may take. openraft itself would wait for ever.
pub(crate) const PROPOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a holder may take to answer before the next one is asked. The time doubles with each round, up to
/// `QUICK_TIMEOUT`.
const FIRST_FORWARD_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const NO_LEADER: &str = "no leader takes the entry: do most cores run?";

pub(crate) struct RaftGroup {
    id: RaftGroupId,
    pub(crate) node: Arc<RaftNode>,
    /// The ids of the cores that hold a replica.
    pub(crate) holders: Vec<u64>,
    pub(crate) stage: watch::Sender<Stage>,
    /// Whether the local replica knows a leader, and has applied the entries that it had before its start. Until then, its
    /// answers to queries would go back in time.
    pub(crate) has_recovered: AtomicBool,
    pub(crate) activity: Arc<Activity>,
    /// The latest notice of a leader that the local replica has to be copied.
    pub(crate) copy_needed: watch::Sender<Option<CopyNeeded>>,
    /// The core that took the last forwarded entry.
    last_leader: Mutex<Option<u64>>,
    /// One permit for the proposal that is under way, since openraft's queue has no limit.
    proposing: Arc<Semaphore>,
    /// One permit for the leader's request that is being written. The leader repeats it while the disk is slow.
    appending: Arc<Semaphore>,
}

/// What the replica on this core is doing.
#[derive(Clone)]
pub(crate) enum Stage {
    /// This core has no replica.
    Absent,
    Starting,
    Running(Raft),
    /// The replica is being replaced by a copy of another one.
    Copying,
    Failed,
}

#[derive(Clone, Copy)]
pub(crate) struct CopyNeeded {
    pub(crate) leader: u64,
    /// The number of entries that the leader has purged.
    pub(crate) purged: u64,
}

impl RaftGroup {
    pub(crate) fn new(id: RaftGroupId, node: Arc<RaftNode>, holders: Vec<u64>) -> Self {
        let stage = if holders.contains(&node.id) { Stage::Starting } else { Stage::Absent };
        RaftGroup {
            id,
            node,
            holders,
            stage: watch::Sender::new(stage),
            has_recovered: AtomicBool::new(false),
            activity: Arc::default(),
            copy_needed: watch::Sender::new(None),
            last_leader: Mutex::default(),
            proposing: Arc::new(Semaphore::new(1)),
            appending: Arc::new(Semaphore::new(1)),
        }
    }

    pub(crate) fn network(&self) -> Network {
        Network { id: self.id, links: self.node.links.clone(), activity: self.activity.clone() }
    }

    /// The handle of openraft, if the local replica is running.
    pub(crate) fn raft(&self) -> Result<Raft, String> {
        match &*self.stage.borrow() {
            Stage::Running(raft) => Ok(raft.clone()),
            _ => Err(format!("no replica of {} runs on this core", self.id)),
        }
    }

    /// Waits while the local replica is starting, and returns its next stage.
    pub(crate) async fn started(&self) -> Stage {
        let mut stage = self.stage.subscribe();
        let next = stage.wait_for(|stage| !matches!(stage, Stage::Starting)).await;
        next.expect("the sender is in `self`").clone()
    }

    /// The leader, as far as the local replica knows it.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.raft().ok()?.metrics().borrow().current_leader
    }

    pub(crate) fn other_holders(&self) -> impl Iterator<Item = u64> {
        self.holders.iter().copied().filter(|id| *id != self.node.id)
    }

    /// Whether the local replica has all entries but those of the last seconds, so that it may answer queries.
    pub(crate) fn is_current(&self) -> bool {
        self.has_recovered.load(Ordering::Relaxed)
            && (self.holders.len() < 2 || self.activity.agreement.is_recent())
    }

    /// Proposes an entry, and waits until the leader has applied it. After an error, the entry may or may not be applied.
    pub(crate) async fn propose(&self, content: Bytes) -> Result<AppliedEntry, String> {
        let proposed = timeout(PROPOSE_TIMEOUT, self.propose_until_applied(content)).await;
        proposed.unwrap_or_else(|_| {
            let disk = "the entry cannot be written to the disk in time: see the log";
            Err(if self.node.is_alone() { disk } else { NO_LEADER }.into())
        })
    }

    /// Waits until the local replica has applied an entry too. Returns false if that takes longer than `limit`.
    pub(crate) async fn await_applied(&self, index: u64, limit: Duration) -> bool {
        let Ok(raft) = self.raft() else { return false };
        raft.wait(Some(limit)).applied_index_at_least(Some(index), "a proposal").await.is_ok()
    }

    /// Waits for the proposal that is under way, and refuses all later ones. Returns false if the wait exceeded `limit`.
    pub(crate) async fn finish_proposals(&self, limit: Duration) -> bool {
        let permit = timeout(limit, self.proposing.acquire()).await;
        self.proposing.close();
        permit.is_ok()
    }

    async fn propose_until_applied(&self, content: Bytes) -> Result<AppliedEntry, String> {
        let mut forward_timeout = FIRST_FORWARD_TIMEOUT;
        loop {
            let forwarded = match self.started().await {
                Stage::Running(raft) => match self.write(content.clone()).await? {
                    ForwardOutcome::Applied(entry) => return Ok(entry),
                    ForwardOutcome::NotLeader(NotLeader { leader }) => {
                        let forward = self.forward(Vec::from_iter(leader), &content, QUICK_TIMEOUT);
                        // A leader that has died never answers, but the others elect a new one.
                        tokio::select! {
                            forwarded = forward, if leader.is_some() => forwarded,
                            () = new_leader(&raft, leader) => continue,
                        }
                    }
                },
                _ if self.node.is_alone() => return Err(format!("{} has failed", self.id)),
                _ => {
                    let last_leader = self.last_leader().take();
                    let mut holders: Vec<_> = self.other_holders().collect();
                    holders.sort_by_key(|id| Some(*id) != last_leader);
                    self.forward(holders, &content, forward_timeout).await
                }
            };
            match forwarded {
                Ok(entry) => return Ok(entry),
                Err(reason) => debug!(reason, "an entry for {} will be proposed again", self.id),
            }
            forward_timeout = (2 * forward_timeout).min(QUICK_TIMEOUT);
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Hands an entry to the local replica, which takes it only as the leader.
    async fn write(&self, content: Bytes) -> Result<ForwardOutcome, String> {
        let permit = self.proposing.clone().acquire_owned().await;
        let permit = permit.map_err(|_| "the core is stopping")?;
        let raft = self.raft()?;
        // The task keeps the permit if the caller stops waiting, since the entry is still in openraft's queue.
        let written = tokio::spawn(async move {
            let _permit = permit;
            raft.client_write(Proposal::Inline(content)).await
        });
        match written.await.map_err(|error| error.to_string())? {
            Ok(written) => Ok(ForwardOutcome::Applied(AppliedEntry {
                index: written.log_id.index,
                commands: written.data.commands.into_iter().map(Into::into).collect(),
                meta: written.data.meta,
            })),
            Err(error) => match error.forward_to_leader::<CoreMember>() {
                Some(to) => Ok(ForwardOutcome::NotLeader(NotLeader { leader: to.leader_id })),
                None => Err(error.to_string()),
            },
        }
    }

    /// Sends an entry to one of `cores` after the other, until one has applied it. Each has `limit` to answer.
    async fn forward(
        &self,
        mut cores: Vec<u64>,
        content: &Bytes,
        limit: Duration,
    ) -> Result<AppliedEntry, String> {
        let mut problem = NO_LEADER.to_owned();
        let mut asked = 0;
        while let Some(core) = cores.get(asked).copied() {
            asked += 1;
            let link = self.node.quick_link(core)?;
            let answer = link.ask(Forward { raft_group: self.id.0 }, content.clone());
            match timeout(limit, answer).await {
                Ok(Ok(ForwardOutcome::Applied(entry))) => {
                    *self.last_leader() = Some(core);
                    return Ok(entry);
                }
                Ok(Ok(ForwardOutcome::NotLeader(NotLeader { leader }))) => {
                    // Around an election, the cores may name each other in a circle.
                    if let Some(leader) = leader.filter(|_| asked <= self.holders.len()) {
                        cores.insert(asked, leader);
                    }
                }
                Ok(Err(error)) => problem = error.to_string(),
                Err(_) => problem = "a core did not answer in time".into(),
            }
        }
        Err(problem)
    }

    fn last_leader(&self) -> MutexGuard<'_, Option<u64>> {
        self.last_leader.lock().expect("nothing panics while it is held")
    }
}

/// The answers to the requests of other cores.
impl RaftGroup {
    pub(crate) async fn answer_forward(&self, content: Bytes) -> Result<ForwardAnswer, String> {
        Ok(ForwardAnswer { outcome: Some(self.write(content).await?) })
    }

    pub(crate) async fn answer_vote(&self, request: RequestVote) -> Result<VoteAnswer, String> {
        network::answer_vote(&self.raft()?, request).await
    }

    pub(crate) async fn answer_append(
        &self,
        request: AppendEntries,
        bulk: Bytes,
    ) -> Result<AppendAnswer, String> {
        let raft = self.raft()?;
        let permit = self.appending.clone().try_acquire_owned();
        let permit = permit.map_err(|_| "the member still writes earlier entries")?;
        let activity = self.activity.clone();
        // The task keeps the permit if the leader stops waiting.
        let answered = tokio::spawn(async move {
            let _permit = permit;
            network::answer_append(&raft, &activity, request, bulk).await
        });
        answered.await.map_err(|error| error.to_string())?
    }

    pub(crate) fn answer_catch_up(&self, request: CatchUp) -> Result<CatchUpAnswer, String> {
        let vote = required_vote(request.vote)?;
        let stage = self.stage.borrow().clone();
        let outcome = match stage {
            Stage::Absent | Stage::Failed => {
                return Err(format!("this core has no usable replica of {}", self.id));
            }
            Stage::Starting => CatchUpOutcome::Waiting(Empty {}),
            Stage::Copying => CatchUpOutcome::Copying(Empty {}),
            Stage::Running(raft) => {
                let own = raft.metrics().borrow().clone();
                if own.vote > vote {
                    CatchUpOutcome::HigherVote(vote_to_wire(&own.vote))
                } else if own.last_applied.next_index() >= request.entries {
                    CatchUpOutcome::CaughtUp(Empty {})
                } else {
                    let needed =
                        CopyNeeded { leader: vote.leader_id.node_id, purged: request.entries };
                    self.copy_needed.send_replace(Some(needed));
                    CatchUpOutcome::Waiting(Empty {})
                }
            }
        };
        Ok(CatchUpAnswer { outcome: Some(outcome) })
    }
}

/// Waits until the Raft group has a leader other than `known`, or openraft has ended.
async fn new_leader(raft: &Raft, known: Option<u64>) {
    let mut metrics = raft.server_metrics();
    let _ =
        metrics.wait_for(|now| now.current_leader.is_some() && now.current_leader != known).await;
}
