//! The cluster as one of its cores sees it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tributary_access::Access;
use tributary_metadata::{
    ClusterMetadata, Membership, MetadataCommand, RaftGroupId, Rejection, RuleChange, RuleStates,
    Topology,
};
use tributary_proto::ShardId;
use tributary_proto::link::{Identify, Request, RequestKind};
use tributary_runtime::{Clock, Metric, NamedBudget};
use tributary_store::{LogPosition, Replica, StoreHandle};
use tributary_time::Timestamp;

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::types::entry_leader;
use crate::error::ReplicationError;
use crate::node::core_condition::CoreCondition;
use crate::node::deletion_clock::DeletionTime;
use crate::node::peer::Traffic;
use crate::node::raft_node::RaftNode;
use crate::replication::applied_log::AppliedLog;
use crate::replication::parked_replica::ParkedReplica;
use crate::replication::raft_group::RaftGroup;
use crate::replication::raft_groups::{ChangeError, RaftGroups};

/// The handle by which the other parts of a core use its Raft groups. Clones share them.
#[derive(Clone)]
pub struct Cluster {
    pub(super) store: StoreHandle,
    pub(super) node: Arc<RaftNode>,
    pub(super) groups: Arc<RaftGroups>,
}

impl Cluster {
    pub fn new(store: StoreHandle, groups: Arc<RaftGroups>) -> Self {
        Cluster { store, node: groups.node.clone(), groups }
    }

    /// The id of this core.
    pub fn id(&self) -> u64 {
        self.node.id
    }

    /// The shards. The store passes each proposal to the leader of its shard.
    pub fn store(&self) -> &StoreHandle {
        &self.store
    }

    /// Waits until every local replica is running, or has failed.
    pub async fn ready(&self) {
        self.groups.ready().await;
    }

    /// Whether this core has begun to transfer its leaderships, because it stops.
    pub fn is_stopping(&self) -> bool {
        self.node.is_stopping()
    }

    /// Counts a request of another node in the metrics.
    pub fn count_request(&self, request: &RequestKind, bulk_bytes: usize) {
        self.groups.metrics.count_request(request.name(), bulk_bytes as u64);
    }

    /// The metrics of replication.
    pub fn collect_replication(&self) -> Vec<Metric> {
        self.groups.collect()
    }

    /// The budgets of the store and of replication.
    pub fn budgets(&self) -> Vec<NamedBudget> {
        let mut budgets = self.store().budgets();
        budgets.push(self.groups.copy_budget());
        budgets
    }
}

/// Methods for the cluster time and the deletion clock (decision 0099).
impl Cluster {
    /// The cluster time: the median of the cores' clocks.
    pub fn now(&self) -> Timestamp {
        self.node.clock.now()
    }

    /// The cluster time, without any forward jump of more than a day that no operator has
    /// confirmed.
    pub fn steady_now(&self) -> Timestamp {
        self.node.deletion_clock.without_jump(self.now())
    }

    /// Whether this core has compared its clock with enough others. Before that it may be wrong.
    pub fn has_checked_time(&self) -> bool {
        self.node.has_checked_time()
    }

    /// Whether the clocks of a quorum agree now.
    pub fn has_agreed_time(&self) -> bool {
        self.node.agree_on_time()
    }

    /// The time by which data and backups expire. It does not follow a jump of the cluster time,
    /// and is `None` while the clocks do not agree.
    pub fn deletion_time(&self) -> Option<DeletionTime> {
        self.node.deletion_time()
    }

    /// Lets the deletion clock jump to the cluster time, and returns that time.
    pub async fn confirm_time(&self) -> Result<Timestamp, ReplicationError> {
        if !self.has_agreed_time() {
            return Err(ReplicationError::ClocksDisagree);
        }
        let now = self.now();
        self.node.deletion_clock.set(now);
        if let Some(file) = &self.node.file {
            self.node.deletion_clock.save(&*file.disk).await?;
        }
        Ok(now)
    }
}

/// Methods that read and change the cluster metadata and the states of rules.
impl Cluster {
    /// The cluster metadata as the local replica has applied it. It is empty until a new core has
    /// its copy.
    pub fn metadata(&self) -> Arc<ClusterMetadata> {
        self.node.state()
    }

    /// The cluster metadata with all changes that any core has acknowledged before this call.
    pub async fn latest_metadata(&self) -> Result<Arc<ClusterMetadata>, ChangeError> {
        self.change(MetadataCommand::Barrier).await.map(|()| self.metadata())
    }

    /// The tenant registry of the local replica, and what each tenant uses of this core.
    pub fn access(&self) -> &Arc<Access> {
        &self.node.access
    }

    /// The states of rules as the local replica has applied them.
    pub fn rule_states(&self) -> Arc<RuleStates> {
        self.node.rule_states()
    }

    /// Whether the replicas of the cluster metadata and of the states of rules run on this core.
    pub fn has_state(&self) -> bool {
        self.groups.has_state()
    }

    pub fn leads_metadata(&self) -> bool {
        self.groups.leads_metadata()
    }

    /// Whether this core leads the Raft group of the states of rules, and so should evaluate them.
    pub fn leads_rule_states(&self) -> bool {
        self.groups.leads_rule_states()
    }

    /// Changes the cluster metadata, and retries for as long as its Raft group is unavailable.
    pub async fn change_eventually(&self, command: MetadataCommand) -> Result<(), Rejection> {
        self.groups.change_state_eventually(&command).await
    }

    /// Changes the states of rules, and waits until this core has the change.
    pub async fn change_rule_states(&self, command: &RuleChange) -> Result<(), ChangeError> {
        self.groups.change_rule_states(command).await
    }

    /// Changes the states of rules, and retries for as long as their Raft group is unavailable.
    pub async fn change_rule_states_eventually(
        &self,
        command: &RuleChange,
    ) -> Result<(), Rejection> {
        self.groups.change_rule_states_eventually(command).await
    }
}

/// Methods that concern the Raft groups and their local replicas.
impl Cluster {
    /// Checks the number of a shard that a request names.
    pub fn shard(&self, number: u32) -> Result<ShardId, Rejection> {
        let shard = u16::try_from(number).ok().filter(|shard| *shard < self.store.shards());
        shard.map(ShardId).ok_or(Rejection::UnknownShard(number))
    }

    /// The newest leader of a Raft group of which this core has heard. That leader may be gone.
    pub fn leader(&self, group: impl Into<RaftGroupId>) -> Option<u64> {
        self.group(group.into()).leader()
    }

    /// Whether this core leads a Raft group, a quorum follows it, and it has applied all entries
    /// of earlier leaders.
    pub fn is_confirmed_leader(&self, group: RaftGroupId) -> bool {
        self.group(group).leadership().is_some_and(|leadership| leadership.applied.is_some())
    }

    /// Whether the local replica has all entries but those of the last seconds.
    pub fn is_current(&self, group: impl Into<RaftGroupId>) -> bool {
        self.group(group.into()).is_current()
    }

    /// The number of entries that the local replica has applied. It is `None` unless one runs.
    pub fn applied_entries(&self, group: RaftGroupId) -> Option<u64> {
        Some(self.group(group).running()?.applied().entries)
    }

    /// The number of entries in the local replica of the cluster metadata, and a digest of it. It
    /// is `None` unless that runs and is idle.
    pub fn metadata_digest(&self) -> Option<(u64, u64)> {
        match &self.groups.meta.running()?.replica {
            LocalReplica::Meta(replica) => replica.digest(),
            LocalReplica::Shard(_) => None,
        }
    }

    /// The position of the end of the local log. For a shard on which Raft does not run, it is the
    /// position after the applied entries.
    pub fn log_end(&self, group: RaftGroupId) -> Option<LogPosition> {
        match self.group(group).running() {
            Some(instance) => {
                let last = instance.log.last()?;
                Some(LogPosition { entries: last.index + 1, leader: entry_leader(&last) })
            }
            None if group.is_shard() => {
                self.replica(ShardId(group.number())).state.borrow().map(|state| state.applied)
            }
            None => None,
        }
    }

    /// Waits until a shard has been without a working leader for longer than an election takes.
    pub async fn await_unavailable(&self, shard: ShardId) {
        self.groups.for_shard(shard).unavailable().await;
    }

    /// The local replica of a shard, which may be absent.
    pub fn replica(&self, shard: ShardId) -> &Arc<Replica> {
        self.groups.replica(shard)
    }

    /// The applied entries of a shard's local replica, for the backup. It is `None` unless this
    /// core has a caught-up replica of the shard.
    pub fn applied_log(&self, shard: ShardId) -> Option<AppliedLog> {
        self.groups.applied_log(shard)
    }

    /// Takes exclusive access to the local replica of a shard that is being rebuilt, once Raft has
    /// stopped on it.
    pub async fn parked(&self, shard: ShardId) -> ParkedReplica {
        self.groups.parked(shard).await
    }

    fn group(&self, id: RaftGroupId) -> &RaftGroup {
        self.groups.by_number(id.0).expect("the caller names a Raft group of this cluster")
    }
}

/// Methods that concern the cluster's cores: their membership, their health, and requests to them.
impl Cluster {
    /// The membership that this core uses. It may be newer than that in its cluster metadata.
    pub fn membership(&self) -> Arc<Membership> {
        self.node.membership()
    }

    /// Where the replicas should be, according to the membership.
    pub fn topology(&self) -> Arc<Topology> {
        self.node.topology()
    }

    /// Waits until the membership meets a condition.
    pub async fn await_membership(&self, is_met: impl Fn(&Membership) -> bool) {
        self.node.await_membership(is_met).await;
    }

    /// Whether this is the only core of its cluster.
    pub fn is_alone(&self) -> bool {
        self.node.is_alone()
    }

    pub fn is_draining(&self) -> bool {
        self.membership().is_draining(self.id())
    }

    /// Waits until an operator drains this core. The caller then empties the journal of the core's
    /// own edge, and proposes [`MetadataCommand::JournalSent`].
    pub async fn await_drain(&self) {
        self.await_membership(|membership| membership.is_draining(self.id())).await;
    }

    /// The ids of the other cores.
    pub fn other_cores(&self) -> Vec<u64> {
        self.node.peers().iter().map(|peer| peer.id).collect()
    }

    /// Whether a core is this one, or answers heartbeats.
    pub fn is_up(&self, core: u64) -> bool {
        self.node.is_up(core)
    }

    /// Whether at least half of the cores that are not leaving, counting this one, have responded
    /// within two election timeouts.
    pub fn reaches_half_of_cores(&self) -> bool {
        self.node.reaches_half_of_cores()
    }

    /// How long ago this process has learnt that its data folder went back in time, if it has.
    pub fn since_revert(&self) -> Option<Duration> {
        self.node.progress.since_revert()
    }

    /// Whether this core should pass work to others: it is slow or has an unreliable network, and
    /// another core is up and healthy.
    pub fn should_shed_work(&self) -> bool {
        let can_take_over = |core: &u64| self.is_up(*core) && !self.node.is_avoided(*core);
        self.node.is_avoided(self.id()) && self.other_cores().iter().any(can_take_over)
    }

    /// Whether a core has last said that it is slow, or that it does not reach the others reliably.
    pub fn is_avoided(&self, core: u64) -> bool {
        self.node.is_avoided(core)
    }

    /// For how long a core has not answered heartbeats. It is zero for this core.
    pub fn silence(&self, core: u64) -> Duration {
        self.node.peer(core).map(|peer| peer.silence()).unwrap_or_default()
    }

    /// The round trip to another core, if it has answered a heartbeat and is still connected.
    pub fn round_trip(&self, core: u64) -> Option<Duration> {
        let peer = self.node.peer(core).ok()?;
        peer.report().and(peer.round_trip())
    }

    /// The health of a core according to the heartbeats. It is `None` unless the core is this one,
    /// or responds to heartbeats.
    pub fn condition_of(&self, core: u64) -> Option<CoreCondition> {
        self.node.condition_of(core)
    }

    /// The running cores to which the link is broken or unreliable, each with the core that relays
    /// the requests, if there is one.
    pub fn faulty_links(&self) -> Vec<(u64, Option<u64>)> {
        let faulty = self.node.peers().into_iter().filter(|peer| peer.has_faulty_link());
        faulty.map(|peer| (peer.id, peer.relay().map(|relay| relay.id))).collect()
    }

    pub fn is_low_on_space(&self, core: u64) -> bool {
        self.node.is_low_on_space(core)
    }

    /// Records whether this core's disk is nearly full. A shard takes no batches while most of its
    /// disks are.
    pub fn set_low_on_space(&self, is_low: bool) {
        self.node.set_low_on_space(is_low);
    }

    /// Records how many bytes of this core's disk are free. The Raft logs use only a part of that
    /// space to keep entries for members that are down.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.groups.log_budget.set_available_bytes(bytes + self.store.log().bytes);
    }

    /// Sends a request to a core, and returns whether it responds. A core does so even while it is
    /// still opening its data.
    pub async fn answers(&self, core: u64) -> bool {
        core == self.id()
            || self.node.ask(core, Traffic::Control, Identify {}, Bytes::new()).await.is_ok()
    }

    /// Sends a request to another core, on a connection on which it cannot delay Raft.
    pub async fn ask<R: Request>(
        &self,
        core: u64,
        request: R,
    ) -> Result<R::Response, ReplicationError> {
        self.node.ask(core, Traffic::Bulk, request, Bytes::new()).await
    }

    /// Logs and counts a protocol violation by `core` that the caller has found, in a part of a
    /// response that the link cannot check itself.
    pub fn report_protocol_error(&self, core: u64, what: &str) {
        self.node.report_protocol_error(core, what);
    }
}
