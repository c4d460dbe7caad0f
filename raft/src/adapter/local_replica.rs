//! The data of one Raft group on this core. Shards and the cluster metadata are replicated in the
//! same way.

use std::sync::Arc;

use tokio::sync::watch;
use tributary_metadata::RaftGroupId;
use tributary_proto::Timeline;
use tributary_store::{Replica, ReplicaState};
use tributary_wal::streams::StreamsHandle;

use crate::adapter::metadata_replica::MetadataReplica;
use crate::adapter::types::{VOTE, decode_vote};
use crate::node::raft_node::RaftNode;

#[derive(Clone)]
pub(crate) enum LocalReplica {
    Shard(Arc<Replica>),
    Meta(Arc<MetadataReplica>),
}

impl LocalReplica {
    pub(crate) fn id(&self) -> RaftGroupId {
        match self {
            LocalReplica::Shard(replica) => replica.shard.into(),
            LocalReplica::Meta(replica) => replica.id,
        }
    }

    /// Returns the replica's state, or `None` while the replica is absent or has failed.
    pub(crate) fn state(&self) -> Option<ReplicaState> {
        *self.subscribe().borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<ReplicaState>> {
        match self {
            LocalReplica::Shard(replica) => replica.state.clone(),
            LocalReplica::Meta(replica) => replica.state.subscribe(),
        }
    }

    /// The timeline of the saved vote. It is `None` unless the replica is open and has one.
    pub(crate) fn timeline(&self) -> Option<Timeline> {
        let encoded = self.streams().reader().metadata(self.state()?.stream, VOTE).ok()??;
        Some(Timeline::from_term(decode_vote(&encoded)?.leader_id.term))
    }

    /// The number of entries that are in the backup. It is `None` if the log is not backed up.
    pub(crate) fn backed_up(&self, node: &RaftNode, timeline: Timeline) -> Option<u64> {
        match self {
            LocalReplica::Shard(replica) => node.backed_up(replica.shard, timeline),
            LocalReplica::Meta(_) => None,
        }
    }

    /// The log of the core, which all replicas share.
    pub(crate) fn streams(&self) -> &StreamsHandle {
        match self {
            LocalReplica::Shard(replica) => &replica.log,
            LocalReplica::Meta(replica) => &replica.log,
        }
    }

    pub(crate) async fn discard(&self) {
        match self {
            LocalReplica::Shard(replica) => replica.discard().await,
            LocalReplica::Meta(replica) => replica.discard(),
        }
    }

    /// Marks the replica as failed, since its log cannot be read.
    pub(crate) async fn log_is_damaged(&self, reason: String) {
        match self {
            LocalReplica::Shard(replica) => replica.log_is_damaged(reason).await,
            LocalReplica::Meta(replica) => replica.fail(&reason),
        }
    }
}
