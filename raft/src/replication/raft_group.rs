//! One Raft group as this core knows it, whether or not the core has a replica.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;
use tributary_metadata::RaftGroupId;
use tributary_proto::Timeline;
use tributary_proto::link::{
    AppendEntries, AppendResponse, CatchUp, CatchUpOutcome, CatchUpResponse, Empty, FollowerState,
};
use tributary_runtime::Gauge;

use crate::adapter::activity::Activity;
use crate::adapter::instance::Instance;
use crate::adapter::network::{self, required_vote, vote_to_wire};
use crate::adapter::types::Vote;
use crate::error::ReplicationError;
use crate::node::raft_node::RaftNode;

pub(crate) struct RaftGroup {
    pub(crate) id: RaftGroupId,
    pub(crate) node: Arc<RaftNode>,
    pub(crate) stage: watch::Sender<Stage>,
    /// The vote of the newest leader of which this core has heard. That leader may be gone.
    pub(super) leaders_vote: watch::Sender<Option<Vote>>,
    pub(crate) activity: Arc<Activity>,
    /// The leader's latest order to copy or delete the local replica, for the task that runs that
    /// replica. The leader repeats it until it is carried out.
    pub(super) order: watch::Sender<Option<Order>>,
    heard: Mutex<Heard>,
    /// The bytes that are still to come while the local replica is being copied.
    pub(super) bytes_to_copy: Arc<Gauge>,
    /// Wakes this core as the leader when the state of a follower has changed.
    pub(super) follower_changed: Notify,
    /// Limits the proposals that are under way to [`max_proposals`], since openraft's queue has no
    /// limit.
    pub(super) proposing: Arc<Semaphore>,
    /// Limits the replica to writing one of the leader's append requests at a time, since
    /// openraft's queue has no limit.
    appending: Arc<Semaphore>,
    /// The lock for exclusive access to the local replica. The task that runs Raft on the replica
    /// holds it, except while the shard is being rebuilt.
    pub(super) replica_lock: Arc<tokio::sync::Mutex<()>>,
    /// The timeline of the latest entry that this core has proposed, and the length of the log with
    /// it.
    pub(super) proposed: Mutex<(Timeline, u64)>,
}

/// The lifecycle stage of the replica on this core.
#[derive(Clone)]
pub(crate) enum Stage {
    /// The replica is absent or has failed.
    Closed,
    Starting,
    Running(Arc<Instance>),
    /// The replica is being replaced by a copy of the leader's.
    Copying,
}

#[derive(Clone, Copy)]
pub(super) enum Order {
    /// Copy the leader's replica, unless the local one is open and has applied this number of
    /// entries.
    Copy { entries: u64 },
    /// Delete the local replica.
    Discard,
}

/// The information from the latest heartbeats and their responses, each with its time.
#[derive(Default)]
pub(super) struct Heard {
    /// The number of entries that the leader had applied according to its heartbeats, and when this
    /// core heard that.
    pub(super) applied: Option<(u64, Instant)>,
    /// The number of entries that all members have. It is zero while that is unknown.
    pub(super) replicated: u64,
    /// The follower state of each other core.
    pub(super) followers: BTreeMap<u64, (FollowerState, Instant)>,
}

impl RaftGroup {
    pub(crate) fn new(id: RaftGroupId, node: Arc<RaftNode>, stage: Stage) -> Self {
        let activity = Arc::new(Activity::default());
        // Proposals wait for the first election as for any other.
        activity.quorum.record();
        RaftGroup {
            id,
            node,
            stage: watch::Sender::new(stage),
            leaders_vote: watch::Sender::default(),
            activity,
            order: watch::Sender::default(),
            heard: Mutex::default(),
            bytes_to_copy: Arc::default(),
            follower_changed: Notify::new(),
            proposing: Arc::new(Semaphore::new(max_proposals(id) as usize)),
            appending: Arc::new(Semaphore::new(1)),
            replica_lock: Arc::default(),
            proposed: Mutex::default(),
        }
    }

    /// The openraft instance of the local replica, if one runs. A stale replica counts as stopped
    /// at once, before its runner has stopped it.
    pub(crate) fn running(&self) -> Option<Arc<Instance>> {
        if self.node.is_stale(self.id) {
            return None;
        }
        match &*self.stage.borrow() {
            Stage::Running(instance) => Some(instance.clone()),
            Stage::Closed | Stage::Starting | Stage::Copying => None,
        }
    }

    /// The running replica, for a request that needs one.
    pub(crate) fn instance(&self) -> Result<Arc<Instance>, ReplicationError> {
        self.running().ok_or(ReplicationError::NoReplica(self.id))
    }

    /// The running replica, for a request of a member with this vote. Replicas of different
    /// timelines must not talk to each other: the same index may stand for different entries in
    /// them.
    pub(crate) fn instance_for(&self, vote: Vote) -> Result<Arc<Instance>, ReplicationError> {
        // This core was reverted to before the sender joined, and has elected itself since. It
        // finds that out from the sender's next heartbeat.
        if self.node.is_alone() {
            return Err(ReplicationError::UnknownCore(vote.leader_id.node_id));
        }
        let instance = self.instance()?;
        if instance.timeline != Timeline::from_term(vote.leader_id.term) {
            return Err(ReplicationError::Rebuilt(self.id));
        }
        Ok(instance)
    }

    /// Waits while the local replica is starting, and returns its next stage.
    pub(crate) async fn started(&self) -> Stage {
        let mut stage = self.stage.subscribe();
        let next = stage.wait_for(|stage| !matches!(stage, Stage::Starting)).await;
        next.expect("the sender is in `self`").clone()
    }

    /// The newest leader of which this core has heard.
    pub(crate) fn leader(&self) -> Option<u64> {
        self.leaders_vote.borrow().map(|vote| vote.leader_id.node_id)
    }

    /// Takes note of a leader, unless a newer one is known.
    pub(super) fn note_leader(&self, vote: Vote) {
        self.leaders_vote.send_if_modified(|known| {
            // The terms begin again if the data of a sole member is replaced without a vote.
            let is_newer = Some(vote) > *known || self.node.is_alone();
            is_newer && known.replace(vote) != Some(vote)
        });
    }

    /// The other cores that may have a replica: those that were reported to have one, those that
    /// should, and the leader.
    pub(crate) fn other_holders(&self) -> BTreeSet<u64> {
        let mut holders: BTreeSet<_> = self.node.topology().holders(self.id).into_iter().collect();
        if let Some(placement) = self.node.state().placements.get(&self.id) {
            holders.extend(&placement.voters);
        }
        holders.extend(self.leader());
        holders.remove(&self.node.id);
        holders
    }

    /// Whether the local replica has all entries but those of the last seconds, so that it may
    /// serve queries.
    pub(crate) fn is_current(&self) -> bool {
        self.running().is_some() && (self.node.is_alone() || self.activity.current.is_recent())
    }

    pub(super) fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock()
    }

    pub(crate) async fn answer_append(
        &self,
        request: AppendEntries,
        bulk: Bytes,
    ) -> Result<AppendResponse, ReplicationError> {
        let permit = self.appending.clone().acquire_owned().await;
        let instance = self.instance_for(required_vote(request.vote)?)?;
        let activity = self.activity.clone();
        // The task keeps the permit if the leader stops waiting.
        let answered = tokio::spawn(async move {
            let _permit = permit;
            network::answer_append(&instance.raft, &activity, request, bulk).await
        });
        answered.await.map_err(ReplicationError::Task)?
    }

    pub(crate) fn answer_catch_up(
        &self,
        CatchUp { vote, entries, .. }: CatchUp,
    ) -> Result<CatchUpResponse, ReplicationError> {
        let vote = required_vote(vote)?;
        let outcome = match self.instance_for(vote).ok() {
            Some(instance) if instance.vote() > vote => {
                CatchUpOutcome::HigherVote(vote_to_wire(&instance.vote()))
            }
            Some(instance) if instance.applied().entries >= entries => {
                CatchUpOutcome::CaughtUp(Empty {})
            }
            Some(_) | None => {
                self.note_leader(vote);
                self.order.send_replace(Some(Order::Copy { entries }));
                CatchUpOutcome::Waiting(Empty {})
            }
        };
        Ok(CatchUpResponse { outcome: Some(outcome) })
    }
}

/// The number of proposals that a leader takes at once. All cores save the states of their rules all
/// the time, and one after the other, each would wait for the round trips of all others.
pub(super) fn max_proposals(id: RaftGroupId) -> u32 {
    if id == RaftGroupId::RULE_STATES { 16 } else { 1 }
}
