//! The cluster as one of its cores sees it, and the changes that an operator makes to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bytes::Bytes;
use tributary_link::pki::PeerName;
use tributary_metadata::{
    ClusterMetadata, MetadataCommand, RaftGroupId, Refusal, SkippedEntry, id_text, is_majority,
};
use tributary_proto::admin::StatusAnswer;
use tributary_proto::link::{CloseEdges, Identify, ShardProgress};
use tributary_proto::{Ack, EdgeId, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_store::StoreHandle;

use crate::cluster::edge_reports::EdgeReports;
use crate::cluster::relay::Relay;
use crate::node::peer::Traffic;
use crate::node::raft_node::RaftNode;
use crate::replication::raft_groups::{ChangeError, RaftGroups};

#[derive(Clone)]
pub struct Cluster {
    pub store: StoreHandle,
    pub node: Arc<RaftNode>,
    pub groups: Arc<RaftGroups>,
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

    pub fn now_ms(&self) -> i64 {
        self.node.clock.now_ms()
    }

    /// Changes the cluster metadata, and waits until this core has the change.
    pub async fn change(&self, command: MetadataCommand) -> Result<(), ChangeError> {
        self.groups.change_state(&command).await
    }

    /// The cluster metadata with all changes that any core has acknowledged before this call.
    pub async fn latest_metadata(&self) -> Result<Arc<ClusterMetadata>, ChangeError> {
        self.change(MetadataCommand::Barrier).await.map(|()| self.node.state())
    }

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

    /// Waits until an operator drains this core. The caller then empties the journal of the core's own edge, and proposes
    /// [`MetadataCommand::JournalSent`].
    pub async fn await_drain(&self) {
        self.node.await_membership(|membership| membership.is_draining(self.node.id)).await;
    }

    pub fn is_draining(&self) -> bool {
        self.node.membership().is_draining(self.node.id)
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

    /// Whether a core answers this one now. It does so even while it opens its data.
    pub(super) async fn answers(&self, id: u64) -> bool {
        id == self.node.id
            || self.node.ask(id, Traffic::Control, Identify {}, Bytes::new()).await.is_ok()
    }

    fn find_core(&self, wanted: &str) -> Result<u64, ChangeError> {
        let (membership, name) =
            (self.node.membership(), wanted.strip_prefix("core/").unwrap_or(wanted));
        let any =
            membership.cores.iter().find(|(id, core)| core.name == name || id_text(**id) == name);
        let unknown = || Refusal::UnknownCore(wanted.into()).into();
        membership.id_of(name).or(any.map(|(id, _)| *id)).ok_or_else(unknown)
    }

    /// The shard that a request of another node names.
    pub(super) fn shard(&self, number: u32) -> Result<ShardId, Refusal> {
        let shard = u16::try_from(number).ok().filter(|shard| *shard < self.store.shards());
        shard.map(ShardId).ok_or(Refusal::UnknownShard(number))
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
