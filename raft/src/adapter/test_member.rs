//! A member of a Raft group for tests, with the real log and state machine on a disk in memory.

use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_metadata::{Content, Membership, RaftGroupId};
use tributary_runtime::testing::ManualClock;
use tributary_runtime::{ClusterClock, Shutdown};
use tributary_time::Timestamp;
use tributary_wal::streams::{StreamId, StreamsHandle, StreamsService};

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::metadata_replica::MetadataReplica;
use crate::adapter::types::{MEMBERS, StoredMembers, encode_members};
use crate::node::options::CoreOptions;
use crate::node::raft_node::RaftNode;

/// The stream that holds the test member's Raft log. The member belongs to the Raft group of the
/// states of rules.
pub(crate) const STREAM: StreamId = StreamId(RaftGroupId::RULE_STATES.0);

pub(crate) struct TestMember {
    pub(crate) node: Arc<RaftNode>,
    pub(crate) streams: StreamsHandle,
    disk: MemoryDisk,
}

impl TestMember {
    /// A member without entries and without a vote, on one of the cores 1 to 3.
    pub(crate) async fn new(id: u64, members: &StoredMembers) -> Self {
        let disk = MemoryDisk::new();
        let (service, streams, _) =
            StreamsService::open(Arc::new(disk.clone()), "log", Default::default()).await.unwrap();
        let (keep, shutdown) = Shutdown::channel();
        tokio::spawn(async move {
            service.run(shutdown).await;
            drop(keep);
        });
        streams.put_metadata(STREAM, MEMBERS, encode_members(members)).await.unwrap();
        TestMember { node: node(id), streams, disk }
    }

    /// Opens the replica with no entry applied.
    pub(crate) async fn replica(&self) -> LocalReplica {
        let disk = Arc::new(self.disk.clone());
        let content = Content::RuleStates(Default::default());
        let replica =
            MetadataReplica::open(self.node.clone(), disk, self.streams.clone(), content, true);
        LocalReplica::Meta(Arc::new(replica.await.unwrap()))
    }
}

/// One of the cores 1 to 3 of a cluster with one shard. It has no links to the others.
pub(crate) fn node(id: u64) -> Arc<RaftNode> {
    let options = |id| CoreOptions { name: format!("core-{id}"), ..CoreOptions::default() };
    let mut membership = Membership::first(1, options(1).member(), 1, Default::default());
    membership.cores.extend([2, 3].map(|id| (id, options(id).member())));
    RaftNode::new(
        id,
        options(id),
        membership,
        None,
        None,
        ClusterClock::new(Arc::new(ManualClock::at(Timestamp::EPOCH))),
    )
}
