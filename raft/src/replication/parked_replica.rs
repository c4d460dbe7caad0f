//! Begins a new timeline for a shard that has lost its quorum.
//!
//! ```text
//! BeginRebuild ─▶ all cores park their replicas ─▶ one core fills its replica, and seals it as the sole member
//!                                                                                            │
//! the new leader has the others copy it ◀─ they delete their old replicas ◀─ FinishRebuilds ◀┘
//! ```
//!
//! No replica of the new timeline runs before `FinishRebuilds`, so a rebuild that a crash
//! interrupts can begin again.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;
use tributary_proto::{EdgeId, ShardId, Timeline};
use tributary_store::export::ExportError;
use tributary_store::{Leader, Replica};

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::types::{MEMBERS, VOTE, encode_members, encode_vote, first_members, sole_vote};
use crate::replication::raft_groups::RaftGroups;

/// A local replica on which openraft does not run for as long as this value lives.
pub struct ParkedReplica {
    pub replica: Arc<Replica>,
    node: u64,
    _lock: OwnedMutexGuard<()>,
}

impl RaftGroups {
    /// Takes exclusive access to a shard's local replica. It waits until Raft has stopped on the
    /// replica and released it, which happens only while the shard is being rebuilt.
    pub async fn parked(&self, shard: ShardId) -> ParkedReplica {
        let _lock = self.for_shard(shard).replica_lock.clone().lock_owned().await;
        ParkedReplica { replica: self.replica(shard).clone(), node: self.node.id, _lock }
    }
}

impl ParkedReplica {
    /// The timeline of the replica, and the number of entries that it has applied. It is `None` if
    /// the replica is absent, damaged, or only partly filled.
    pub fn position(&self) -> Option<(Timeline, u64)> {
        let replica = LocalReplica::Shard(self.replica.clone());
        Some((replica.timeline()?, replica.state()?.applied.entries))
    }

    /// Makes the replica the sole member of a timeline. It applies the rest of its log first, since
    /// another replica may have committed those entries. Queries keep waiting only for the
    /// producers of the `awaited` edges.
    pub async fn seal(&self, timeline: Timeline, awaited: Vec<EdgeId>) -> Result<(), ExportError> {
        let term = timeline.first_term();
        let node = self.node;
        let log = &self.replica.log;
        let stream = self.replica.begin_timeline(Leader { term, node }, awaited).await?;
        log.put_metadata(
            stream,
            MEMBERS,
            encode_members(&first_members([node].into(), BTreeSet::new())),
        )
        .await?;
        Ok(log.put_metadata(stream, VOTE, encode_vote(&sole_vote(node, term))).await?)
    }
}
