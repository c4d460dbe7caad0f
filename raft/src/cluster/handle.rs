//! The cluster as one of its cores sees it, and the changes that an operator makes to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_access::Access;
use tributary_link::pki::PeerName;
use tributary_metadata::{
    ClusterMetadata, Membership, MetadataCommand, RaftGroupId, Refusal, RuleChange, RuleStates,
    SkippedEntry, Topology, id_text, is_majority,
};
use tributary_proto::admin::StatusAnswer;
use tributary_proto::link::{CloseEdges, Identify, Request, RequestKind, ShardProgress};
use tributary_proto::{Ack, EdgeId, Metric, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_store::{Replica, StoreHandle};

use crate::cluster::edge_reports::EdgeReports;
use crate::cluster::relay::Relay;
use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::node::raft_node::RaftNode;
use crate::replication::applied_log::AppliedLog;
use crate::replication::parked_replica::ParkedReplica;
use crate::replication::raft_group::RaftGroup;
use crate::replication::raft_groups::{ChangeError, RaftGroups};

#[derive(Clone)]
pub struct Cluster {
    pub(super) store: StoreHandle,
    pub(super) node: Arc<RaftNode>,
    pub(super) groups: Arc<RaftGroups>,
    pub(crate) reports: Arc<EdgeReports>,
    pub(super) relay: Arc<Mutex<Relay>>,
    /// The number of today's groups of the tenants that have a limit, as this core has counted it last.
    pub(super) counted_groups: Arc<Mutex<BTreeMap<String, u64>>>,
    /// Why each task of the backup has last failed, as long as it does.
    pub(super) backup_problems: Arc<Mutex<BTreeMap<&'static str, String>>>,
}

impl Cluster {
    pub fn new(store: StoreHandle, groups: Arc<RaftGroups>) -> Self {
        let node = groups.node.clone();
        Cluster {
            store,
            reports: Arc::new(EdgeReports::new(node.clock.clone())),
            relay: Arc::new(Mutex::new(Relay::new(rand::random()))),
            counted_groups: Arc::default(),
            backup_problems: Arc::default(),
            node,
            groups,
        }
    }

    /// The id of this core.
    pub fn id(&self) -> u64 {
        self.node.id
    }

    pub fn now_ms(&self) -> i64 {
        self.node.clock.now_ms()
    }

    /// The latest time that this core's clock and most clocks of the cluster have reached. It is
    /// `None` unless most cores answer.
    pub fn agreed_now_ms(&self) -> Option<i64> {
        self.node.agreed_now_ms()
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
    pub fn count_request(&self, request: &RequestKind) {
        self.groups.metrics.count_request(request.name());
    }

    /// The metrics of replication.
    pub fn collect_replication(&self) -> Vec<Metric> {
        self.groups.collect()
    }
}

/// The cluster metadata and the states of rules.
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

    /// Changes the cluster metadata, and waits until this core has the change.
    pub async fn change(&self, command: MetadataCommand) -> Result<(), ChangeError> {
        self.groups.change_state(&command).await
    }

    /// Changes the cluster metadata as soon as a majority takes part, however long that takes.
    pub async fn change_eventually(&self, command: MetadataCommand) -> Result<(), Refusal> {
        self.groups.change_state_eventually(&command).await
    }

    /// Changes the states of rules, and waits until this core has the change.
    pub async fn change_rule_states(&self, command: &RuleChange) -> Result<(), ChangeError> {
        self.groups.change_rule_states(command).await
    }

    /// Changes the states of rules as soon as a majority takes part.
    pub async fn change_rule_states_eventually(&self, command: &RuleChange) -> Result<(), Refusal> {
        self.groups.change_rule_states_eventually(command).await
    }
}

/// The Raft groups and their local replicas.
impl Cluster {
    /// Checks the number of a shard that a request names.
    pub fn shard(&self, number: u32) -> Result<ShardId, Refusal> {
        let shard = u16::try_from(number).ok().filter(|shard| *shard < self.store.shards());
        shard.map(ShardId).ok_or(Refusal::UnknownShard(number))
    }

    /// The newest leader of a Raft group of which this core has heard. That leader may be gone.
    pub fn leader(&self, group: impl Into<RaftGroupId>) -> Option<u64> {
        self.group(group.into()).leader()
    }

    /// Whether this core leads a Raft group, a majority follows it, and it has applied all entries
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

    /// Waits until a shard has been without a working leader for longer than an election takes.
    pub async fn await_unavailable(&self, shard: ShardId) {
        self.groups.of(shard).unavailable().await;
    }

    /// The local replica of a shard, which may be absent.
    pub fn replica(&self, shard: ShardId) -> &Arc<Replica> {
        self.groups.replica(shard)
    }

    /// Returns `None` unless this core has a caught-up replica of the shard.
    pub fn applied_log(&self, shard: ShardId) -> Option<AppliedLog> {
        self.groups.applied_log(shard)
    }

    /// Waits until Raft has left the replica of a shard that is being rebuilt.
    pub async fn parked(&self, shard: ShardId) -> ParkedReplica {
        self.groups.parked(shard).await
    }

    fn group(&self, id: RaftGroupId) -> &RaftGroup {
        self.groups.by_number(id.0).expect("the caller names a Raft group of this cluster")
    }
}

/// The cores.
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

    /// Whether at least half of the staying cores have answered within two election timeouts.
    pub fn reaches_half_of_cores(&self) -> bool {
        let membership = self.membership();
        let limit = 2 * self.node.election_timeout();
        let heard = membership.staying().filter(|(core, _)| self.silence(*core) <= limit);
        2 * heard.count() >= membership.staying().count()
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

    /// The time that another core has reported with its latest heartbeat, if it is up.
    pub fn reported_now_ms(&self, core: u64) -> Option<i64> {
        Some(self.node.report_of(core)?.now_ms)
    }

    pub fn is_low_on_space(&self, core: u64) -> bool {
        self.node.is_low_on_space(core)
    }

    /// Says whether this core's disk is nearly full. A shard takes no batches while most of its
    /// disks are.
    pub fn set_low_on_space(&self, is_low: bool) {
        self.node.set_low_on_space(is_low);
    }

    /// Whether a core answers this one now. It does so even while it opens its data.
    pub async fn answers(&self, core: u64) -> bool {
        core == self.id()
            || self.node.ask(core, Traffic::Control, Identify {}, Bytes::new()).await.is_ok()
    }

    /// Sends a request to another core, on a connection on which it cannot delay Raft.
    pub async fn ask<R: Request>(
        &self,
        core: u64,
        request: R,
    ) -> Result<R::Answer, ReplicationError> {
        self.node.ask(core, Traffic::Bulk, request, Bytes::new()).await
    }

    /// Reports an error in a part of a response that the link cannot check.
    pub fn report_protocol_error(&self, core: u64, what: &str) {
        self.node.report_protocol_error(core, what);
    }
}

/// What an operator does.
impl Cluster {
    /// Begins to drain the core with this name or id, and returns its id. Without `force`, three cores must remain,
    /// and all cores must run.
    pub async fn drain(&self, core: &str, force: bool) -> Result<String, ChangeError> {
        let id = self.find_core(core)?;
        // The cores are asked, since one that has just joined or started has answered no heartbeat yet.
        if !self.answers(id).await {
            return Err(Refusal::DrainedCoreDown(core.into()).into());
        }
        let membership = self.node.membership();
        for other in membership.staying().map(|(other, _)| other).collect::<Vec<_>>() {
            if !force && !self.answers(other).await {
                return Err(Refusal::OtherCoreDown(membership.name(other)).into());
            }
        }
        self.groups.change_state(&MetadataCommand::DrainCore { id, force }).await?;
        Ok(id_text(id))
    }

    /// Begins to replace the replicas of the lost core with this name or id, and returns its id.
    pub async fn remove(&self, core: &str) -> Result<String, ChangeError> {
        let registered =
            self.node.state().registrations.nodes.get(&PeerName::Core(core.into())).cloned();
        let id = match (self.find_core(core), registered) {
            // The others have replaced the core already, or it has never joined.
            (Err(_), Some(registered)) => {
                let end = MetadataCommand::EndRegistration {
                    key: registered.key,
                    now_ms: self.node.clock.now_ms(),
                };
                return self.groups.change_state(&end).await.map(|()| String::new());
            }
            (found, _) => found?,
        };
        self.check_removable(id).await?;
        self.groups.change_state(&MetadataCommand::RemoveCore { id }).await?;
        Ok(id_text(id))
    }

    /// Checks that no core hears this one, and that each of its Raft groups has a majority without it.
    pub(super) async fn check_removable(&self, id: u64) -> Result<(), Refusal> {
        let (status, state, name) =
            (self.status().await, self.node.state(), self.node.membership().name(id));
        if is_heard(&status, id) || self.answers(id).await {
            return Err(Refusal::CoreRunning(name));
        }
        for shard in status.raft_groups() {
            let group = RaftGroupId(shard.shard);
            let works = |core| {
                shard
                    .replicas
                    .iter()
                    .any(|replica| replica.node == id_text(core) && replica.failure.is_empty())
            };
            if state.placements.get(&group).is_some_and(|placement| {
                placement.voters.contains(&id) && !is_majority(&placement.voters, works)
            }) {
                return Err(Refusal::NeededForMajority {
                    group,
                    core: name,
                    shortage: shard.shortage.clone(),
                });
            }
        }
        Ok(())
    }

    /// Has all replicas of a shard discard the data of the entry at which one of them has stopped. No replica may have applied it,
    /// or they would differ from then on.
    pub async fn skip_entry(&self, shard: u32, index: u64) -> Result<(), ChangeError> {
        let ShardId(shard) = self.shard(shard)?;
        let status = self.status().await;
        let replicas = &status.shards[usize::from(shard)].replicas;
        if replicas.iter().any(|replica| replica.entries > index) {
            return Err(Refusal::EntryApplied { shard, index }.into());
        }
        let (state, membership) = (self.node.state(), self.node.membership());
        let placement = state.placements.get(&RaftGroupId(shard.into()));
        let has_answered = |core: u64| replicas.iter().any(|replica| replica.node == id_text(core));
        let mut voters = placement.iter().flat_map(|placement| &placement.voters);
        if let Some(away) = voters.find(|core| !has_answered(**core) && !membership.is_lost(**core))
        {
            return Err(Refusal::ReplicaDown(membership.name(*away)).into());
        }
        let mut stopped = replicas.iter().filter_map(|replica| replica.stopped_at);
        let entry = stopped
            .find(|entry| entry.index == index)
            .ok_or(Refusal::NotStopped { shard, index })?;
        let entry = SkippedEntry { shard, index, hash: entry.hash };
        self.groups.change_state(&MetadataCommand::SkipEntry(entry)).await
    }

    /// Whether a node runs and is in touch with the cluster.
    pub async fn is_connected(&self, name: &PeerName) -> bool {
        if let PeerName::Core(core) = name {
            let Some(id) = self.node.membership().id_of(core) else { return false };
            return self.answers(id).await || is_heard(&self.status().await, id);
        }
        let (status, state) = (self.status().await, self.node.state());
        let has_name =
            |id| state.edges.get(id).is_some_and(|edge| edge.name == *name && edge.is_awaited());
        status.edges.iter().any(|edge| edge.is_connected && has_name(&edge.id))
    }

    fn find_core(&self, wanted: &str) -> Result<u64, ChangeError> {
        let (membership, name) =
            (self.node.membership(), wanted.strip_prefix("core/").unwrap_or(wanted));
        let any =
            membership.cores.iter().find(|(id, core)| core.name == name || id_text(**id) == name);
        let unknown = || Refusal::UnknownCore(wanted.into()).into();
        membership.id_of(name).or(any.map(|(id, _)| *id)).ok_or_else(unknown)
    }

    /// Closes the producers of edges in the shards of which this core has a replica. Returns these shards.
    pub(crate) async fn close_edges_here(&self, ids: &[String]) -> Result<Vec<u32>, ProposeError> {
        let edges: Vec<EdgeId> = ids.iter().filter_map(|id| id.parse().ok()).collect();
        let mut done = Vec::new();
        for view in self.store.views() {
            let shard = view.shard();
            // An old replica may not know the latest producers.
            if !self.groups.is_current(shard) {
                continue;
            }
            for close in view.close_messages() {
                if edges.contains(&close.producer().edge) {
                    self.store.propose(shard, close).await?;
                }
            }
            done.push(shard.0.into());
        }
        Ok(done)
    }

    /// Closes the producers of edges in all shards.
    pub async fn close_edges(&self, ids: &[String]) -> Result<(), String> {
        let mut done = self.close_edges_here(ids).await.map_err(|error| error.to_string())?;
        let mut problem = "no core has a healthy replica".to_owned();
        let mut others = self.node.peers().into_iter();
        while let Some(missing) = (0..u32::from(self.store.shards())).find(|id| !done.contains(id))
        {
            let Some(peer) = others.next() else {
                return Err(format!(
                    "every shard has to forget the edge, but shard {missing} cannot: {problem}"
                ));
            };
            match self
                .node
                .ask(peer.id, Traffic::Bulk, CloseEdges { ids: ids.to_vec() }, Bytes::new())
                .await
            {
                Ok(shards) => done.extend(shards),
                Err(error) => problem = error.to_string(),
            }
        }
        Ok(())
    }
}

/// An edge in the process of a core proposes to the store directly.
#[async_trait]
impl Shards for Cluster {
    async fn count(&self) -> u16 {
        self.store.shards()
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError> {
        self.store.propose(shard, message).await
    }

    fn progress(&self, shard: ShardId) -> ShardProgress {
        self.groups.progress(shard)
    }
}

/// Whether a core has answered any other one within the last seconds.
pub(super) fn is_heard(status: &StatusAnswer, id: u64) -> bool {
    status.cores.iter().any(|core| core.round_trips_us.contains_key(&id_text(id)))
}
