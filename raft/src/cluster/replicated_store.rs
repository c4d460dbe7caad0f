//! A store together with the Raft groups of its shards: how both open, run and stop.

use std::sync::Arc;

use futures::future::join_all;
use tributary_journal::disk::{self, Disk};
use tributary_journal::log::streams::StreamsHandle;
use tributary_proto::Shutdown;
use tributary_store::{Options, Replica, Store, StoreHandle};

use crate::cluster::raft_groups::RaftGroups;
use crate::cluster::raft_node::RaftNode;
use crate::cluster::shard_exports::release_leftovers;
use crate::cluster::shard_runner::ShardRunner;

pub struct ReplicatedStore {
    store: Store,
    groups: Arc<RaftGroups>,
    replicas: Vec<Replica>,
    log: StreamsHandle,
}

impl ReplicatedStore {
    /// Opens a store with the shards that this core holds. Until [`run`](Self::run) has started their Raft groups, the shards
    /// are as of their last checkpoints, and proposals wait.
    pub async fn open(
        disk: &(impl Disk + Clone),
        options: Options,
        node: RaftNode,
    ) -> disk::Result<(Self, StoreHandle)> {
        let groups = RaftGroups::new(&options, node);
        let is_held = |shard| groups.of(shard).holders.contains(&groups.node.id);
        let opened = Store::open(disk, options, groups.clone(), &is_held).await?;
        let (store, handle, log, replicas) = opened;
        release_leftovers(&handle).await;
        Ok((ReplicatedStore { store, groups, replicas, log }, handle))
    }

    /// Opens a store whose Raft groups have one member with a fixed id, for tests and benchmarks.
    pub async fn open_alone(
        disk: &(impl Disk + Clone),
        options: Options,
    ) -> disk::Result<(Self, StoreHandle)> {
        Self::open(disk, options, RaftNode::alone(1)).await
    }

    pub fn groups(&self) -> &Arc<RaftGroups> {
        &self.groups
    }

    /// The log of the core, which all Raft groups share.
    pub fn log(&self) -> StreamsHandle {
        self.log.clone()
    }

    /// Runs until a shutdown is requested. Returns when all data is written.
    pub async fn run(self, shutdown: Shutdown) {
        let (stop_store, store_stops) = Shutdown::channel();
        let mut store = tokio::spawn(self.store.run(store_stops));
        let (stop_runners, runners_stop) = Shutdown::channel();
        let runners = join_all(self.replicas.into_iter().map(|replica| {
            let runner = ShardRunner::new(replica, self.groups.clone(), runners_stop.clone());
            let running = tokio::spawn(runner.run());
            async { running.await.expect("the runner of a shard does not panic") }
        }));
        // Proposals end first, then the Raft groups, and then the shards to which they write.
        let stopping = async {
            shutdown.requested().await;
            self.groups.finish_proposals().await;
            stop_runners.send_replace(true);
        };
        tokio::select! {
            // Without the store, nothing can be acknowledged.
            ended = &mut store => panic!("the store has ended: {ended:?}"),
            _ = async { tokio::join!(runners, stopping) } => {}
        }
        stop_store.send_replace(true);
        store.await.expect("the store does not panic");
    }
}
