//! Groups with this node as their only member: what they acknowledged survives restarts, crashes and replaced data.

mod support;

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::{Ack, ProducerMessage, ShardId, Shutdown};
use tributary_raft::{EdgeMember, Meta, MetaAnswer, MetaCommand, RaftNode, ReplicatedStore};
use tributary_store::{Options, StoreHandle};

use support::batch;

const SHARDS: u16 = 4;
const NODE: u64 = 77;

struct Node {
    disk: MemoryDisk,
    store: StoreHandle,
    meta: Meta,
    stop: watch::Sender<bool>,
    running: JoinHandle<()>,
}

impl Node {
    async fn start(disk: MemoryDisk) -> Self {
        // A checkpoint after each entry, so that the log is purged.
        let options = Options { shards: SHARDS, head_bytes: 0, ..Options::default() };
        let (opened, store) =
            ReplicatedStore::open(&disk, options, RaftNode::alone(NODE)).await.expect("opens");
        let (groups, log) = (opened.groups().clone(), opened.log());
        let (stop, stopped) = Shutdown::channel();
        let running = tokio::spawn(opened.run(stopped));
        groups.ready().await;
        let meta =
            Meta::start(Arc::new(disk.clone()), log, &RaftNode::alone(NODE)).await.expect("starts");
        Node { disk, store, meta, stop, running }
    }

    async fn stop(self) -> MemoryDisk {
        self.stop.send_replace(true);
        self.running.await.expect("ends");
        self.disk.reopen()
    }

    fn crash(self, seed: u64) -> MemoryDisk {
        self.disk.crash(seed);
        self.running.abort();
        self.disk.reopen()
    }

    async fn propose(&self, shard: u16, message: ProducerMessage) -> Ack {
        self.store.propose(ShardId(shard), message).await.expect("the shard answers")
    }

    fn watermark(&self, shard: u16) -> Option<i64> {
        self.store.views()[usize::from(shard)].completeness().complete_to_ms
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
async fn a_shard_whose_data_was_dropped_goes_on() {
    let node = Node::start(MemoryDisk::new()).await;
    for seq in 1..=3 {
        assert_eq!(node.propose(1, batch(1, seq)).await, Ack::Applied);
    }
    node.store.drop_shard(ShardId(1)).await.expect("drops");
    assert_eq!(node.watermark(1), None);
    assert_eq!(node.propose(1, batch(1, 1)).await, Ack::Applied);
    let node = Node::start(node.crash(7)).await;
    assert_eq!(node.watermark(1), Some(1000));
    assert_eq!(node.propose(1, batch(1, 2)).await, Ack::Applied);
}

#[tokio::test]
async fn an_export_is_imported_into_another_node() {
    let node = Node::start(MemoryDisk::new()).await;
    assert_eq!(node.propose(2, batch(2, 1)).await, Ack::Applied);
    node.store.export("backup", &[ShardId(2)]).await.expect("exports");
    let other = Node::start(MemoryDisk::new()).await;
    let from = Arc::new(node.disk.clone());
    other.store.import(ShardId(2), from, "exports/backup").await.expect("imports");
    assert_eq!(other.watermark(2), Some(1000));
    assert_eq!(other.propose(2, batch(2, 2)).await, Ack::Applied);
    let other = Node::start(other.crash(3)).await;
    assert_eq!(other.watermark(2), Some(2000));
}

#[tokio::test]
async fn the_clusters_state_survives_and_an_edge_id_belongs_to_one_name() {
    let mut disk = MemoryDisk::new();
    let member = |name: &str, region: &str| EdgeMember { name: name.into(), region: region.into() };
    let join =
        |name, region| MetaCommand::JoinEdge { id: "07".into(), member: member(name, region) };
    for life in 0..3 {
        let node = Node::start(disk).await;
        let form = MetaCommand::Form { cluster: format!("{life:032x}"), shards: 4 + life };
        assert_eq!(node.meta.propose(&form).await.expect("answers"), MetaAnswer::Formed);
        let owner = MetaAnswer::Owner("edge/a".into());
        assert_eq!(node.meta.propose(&join("edge/a", "eu")).await.expect("answers"), owner);
        assert_eq!(node.meta.propose(&join("edge/b", "us")).await.expect("answers"), owner);
        // More than stay in the log.
        for _ in 0..600 {
            node.meta.propose(&join("edge/a", "eu")).await.expect("answers");
        }
        let state = node.meta.state();
        assert_eq!((&*state.cluster, state.shards), (&*format!("{:032x}", 0), 4));
        assert_eq!(state.edges["07"], member("edge/a", "eu"));
        disk = node.crash(life.into());
    }
    let node = Node::start(disk).await;
    let remove = MetaCommand::RemoveEdges { ids: vec!["07".into()] };
    assert_eq!(node.meta.propose(&remove).await.expect("answers"), MetaAnswer::Removed);
    assert!(node.meta.state().edges.is_empty());
}
