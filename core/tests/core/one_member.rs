//! Groups with this node as their only member: what they acknowledged survives restarts and
//! crashes.

use std::sync::Arc;

use tributary_core::testing::{SHARDS, batch, join_edge, watermark};
use tributary_core::{Core, Options};
use tributary_disk::memory::MemoryDisk;
use tributary_metadata::MetadataCommand;
use tributary_proto::{Ack, ProducerMessage, ShardId};
use tributary_raft::Cluster;
use tributary_runtime::testing::ManualClock;
use tributary_time::{Millis, Timestamp};

use crate::support::start;

struct Node {
    disk: MemoryDisk,
    cluster: Cluster,
    core: Core,
}

impl Node {
    async fn start(disk: MemoryDisk) -> Self {
        // A checkpoint after each entry, so that the log is purged.
        let store = tributary_store::Options { head_bytes: 0, ..Default::default() };
        let core = start(
            disk.clone(),
            Arc::new(ManualClock::at(Timestamp::EPOCH)),
            Options { store, ..Options::default() },
        )
        .await;
        let cluster = core.handle().cluster.clone();
        Node { disk, cluster, core }
    }

    async fn stop(self) -> MemoryDisk {
        self.core.stop().await.expect("ends");
        self.disk.reopen()
    }

    fn crash(self, seed: u64) -> MemoryDisk {
        self.disk.crash(seed);

        self.disk.reopen()
    }

    async fn propose(&self, shard: u16, message: ProducerMessage) -> Ack {
        self.cluster.store().propose(ShardId(shard), message).await.expect("the shard answers")
    }

    fn watermark(&self, shard: u16) -> Option<i64> {
        watermark(&self.cluster.store().views()[usize::from(shard)]).map(Millis::as_ms)
    }
}

#[tokio::test]
async fn acknowledged_entries_survive_stops_and_crashes() {
    let mut disk = MemoryDisk::new();
    for life in 0..6 {
        let node = Node::start(disk).await;
        for shard in 0..SHARDS {
            let before = (life > 0).then_some(life * 5 * 1000);
            assert_eq!(node.watermark(shard), before, "life {life}, shard {shard}");
            for seq in 5 * life as u64 + 1..=5 * life as u64 + 5 {
                assert_eq!(node.propose(shard, batch(shard, seq)).await, Ack::Applied);
                assert_eq!(node.propose(shard, batch(shard, seq)).await, Ack::Duplicate);
            }
        }
        disk = if life % 2 == 0 { node.crash(life as u64) } else { node.stop().await };
    }
}

#[tokio::test]
async fn the_clusters_state_survives_and_an_edge_id_belongs_to_one_name() {
    let mut disk = MemoryDisk::new();
    for life in 0..3 {
        let node = Node::start(disk).await;
        assert_eq!(node.cluster.metadata().edges.len(), 600 * life);
        // More than stay in the log.
        for id in 600 * life..600 * (life + 1) {
            node.cluster.change(join_edge(id, &format!("edge/{id}"))).await.expect("answers");
        }
        let refusal =
            node.cluster.change(join_edge(7, "edge/b")).await.expect_err("the id is taken");
        assert!(refusal.to_string().contains("a copy of that of edge/7"), "{refusal}");
        disk = node.crash(life as u64);
    }
    let node = Node::start(disk).await;
    node.cluster
        .change(MetadataCommand::RemoveEdges { ids: vec!["7".into()] })
        .await
        .expect("answers");
    assert_eq!(node.cluster.metadata().edges.len(), 1799);
}
