//! A store together with the Raft groups of its core: how both open, run and stop.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::future::join_all;
use tokio::time::sleep;
use tracing::warn;
use tributary_disk::{DataDir, Disk};
use tributary_metadata::{ClusterMetadata, Content, Membership, Placement};
use tributary_proto::ShardId;
use tributary_proto::link::Levels;
use tributary_runtime::{Clock, ClusterClock, Shutdown, TaskGroup};
use tributary_store::{Options, ReplicaState, Store, StoreHandle};
use tributary_time::NanoTimestamp;
use tributary_wal::streams::{StreamError, StreamsHandle};

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::metadata_replica::MetadataReplica;
use crate::adapter::types::{MEMBERS, VOTE, encode_members, encode_vote, first_members, sole_vote};
use crate::node::options::CoreOptions;
use crate::node::raft_node::RaftNode;
use crate::node::restore_file::{RESTORE_FILE, read_restore_file};
use crate::replication::exports::release_leftovers;
use crate::replication::raft_group::RaftGroup;
use crate::replication::raft_groups::RaftGroups;
use crate::replication::runner::{Runner, STOP_TIMEOUT};

const RETRY_BACKOFF: Duration = Duration::from_secs(1);
const FORMAT_BACKOFF: Duration = Duration::from_secs(60);

pub struct ReplicatedStore {
    disk: Arc<dyn Disk>,
    store: Store,
    handle: StoreHandle,
    groups: Arc<RaftGroups>,
    replicas: Vec<LocalReplica>,
    log: StreamsHandle,
    /// The state of a new cluster, if this core still has to create its first replicas.
    first_state: Option<ClusterMetadata>,
}

/// A clock that stands at zero, for a node without a cluster, which never sends its time to others.
struct UnusedClock;

impl Clock for UnusedClock {
    fn now_ns(&self) -> NanoTimestamp {
        NanoTimestamp::default()
    }
}

impl ReplicatedStore {
    /// Opens a store with the number of shards that the node's cluster has. Until
    /// [`run`](Self::run) has started their Raft groups, the shards are as of their last
    /// checkpoints, and proposals wait.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        node: Arc<RaftNode>,
    ) -> BoxFuture<'static, tributary_disk::Result<(Self, StoreHandle)>> {
        Box::pin(async move {
            let options = Options { shards: node.membership().shards, ..options };
            let groups = RaftGroups::new(&options, node.clone());
            let record = node.file.as_ref().map(|file| file.record()).unwrap_or_default();
            let first_membership =
                if record.lacks_first_replicas { record.membership } else { None };
            let restored = read_restore_file(&*disk).await?;
            let first_state = first_membership.map(|membership| match &restored {
                Some(restored) => restored.first_metadata(node.id, membership),
                None => ClusterMetadata::first(membership),
            });
            let to_create: Vec<_> = if node.is_alone() {
                (0..options.shards).map(ShardId).collect()
            } else {
                Vec::new()
            };
            let (store, handle, log, shards) =
                Store::open(disk.clone(), options, groups.clone(), &to_create).await?;
            release_leftovers(&handle).await;
            let shards = groups.replicas.get_or_init(|| shards.into_iter().map(Arc::new).collect());
            let mut replicas: Vec<_> = shards.iter().cloned().map(LocalReplica::Shard).collect();
            if let Some(file) = &node.file {
                node.progress.load(&*file.disk).await?;
                node.deletion_clock.load(&*file.disk).await?;
                let metadata = Content::Metadata(Box::new(first_state.clone().unwrap_or_default()));
                let rule_states = restored.map(|restored| restored.rule_states).unwrap_or_default();
                for first in [metadata, Content::RuleStates(rule_states)] {
                    let meta = MetadataReplica::open(
                        node.clone(),
                        file.disk.clone(),
                        log.clone(),
                        first,
                        first_state.is_some(),
                    );
                    replicas.push(LocalReplica::Meta(Arc::new(meta.await?)));
                }
            }
            let replicated = ReplicatedStore {
                disk,
                store,
                handle: handle.clone(),
                groups,
                replicas,
                log,
                first_state,
            };
            Ok((replicated, handle))
        })
    }

    /// Opens a store that belongs to no cluster, for tests and benchmarks. Its Raft groups have one
    /// member with a fixed id.
    pub async fn open_alone(
        disk: &(impl Disk + Clone),
        options: Options,
    ) -> tributary_disk::Result<(Self, StoreHandle)> {
        let core = CoreOptions::default();
        let membership = Membership::first(1, core.member(), options.shards, core.settings);
        Self::open(
            Arc::new(disk.clone()),
            options,
            RaftNode::new(
                1,
                core,
                membership,
                None,
                None,
                ClusterClock::new(Arc::new(UnusedClock)),
            ),
        )
        .await
    }

    pub fn groups(&self) -> &Arc<RaftGroups> {
        &self.groups
    }

    /// The log of the core, which all Raft groups share.
    pub fn log(&self) -> StreamsHandle {
        self.log.clone()
    }

    /// Runs until a shutdown is requested. Returns when other cores lead, and all data is written.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let ReplicatedStore { disk, store, handle, groups, replicas, first_state, .. } = self;
            // The first merges need the level too. After an error, `follow_level` tries again.
            let _ = raise_format(&groups, &*disk).await;
            let mut tasks = TaskGroup::default();
            tasks.spawn("the owner of the shards", |stop| store.run(stop));
            let replicate = Box::pin(async {
                while let Some(state) = &first_state
                    && let Err(error) = create_first_replicas(&groups.node, &replicas, state).await
                {
                    warn!(%error, "the Raft groups of the new cluster cannot be created; will retry");
                    sleep(RETRY_BACKOFF).await;
                    if shutdown.is_requested() {
                        return;
                    }
                }
                run_replicas(&groups, replicas, shutdown).await;
            });
            let work = async {
                tokio::select! {
                    () = groups.node.follow_memberships() => {}
                    () = groups.send_heartbeats() => {}
                    () = Box::pin(groups.check_self(&handle)) => {}
                    () = follow_level(&groups, &*disk) => {}
                    () = replicate => {}
                }
                Ok(())
            };
            tasks.supervise(work).await;
        })
    }
}

/// Raises the format whenever the cluster reaches a higher level. It never returns.
async fn follow_level(groups: &RaftGroups, disk: &dyn Disk) {
    loop {
        let writable = groups.writable_level.load(Ordering::Relaxed);
        groups.node.await_membership(|membership| known_level(membership) > writable).await;
        if let Err(error) = raise_format(groups, disk).await {
            warn!(%error, "the format of the data folder cannot be raised; will retry");
            sleep(FORMAT_BACKOFF).await;
        }
    }
}

/// Closes the data folder to the releases before the cluster's format level, and then lets the
/// shards write what those would take for damage (decision 0096).
async fn raise_format(groups: &RaftGroups, disk: &dyn Disk) -> tributary_disk::Result<()> {
    let level = known_level(&groups.node.membership());
    DataDir::raise_format(disk, level).await?;
    groups.writable_level.store(level, Ordering::Relaxed);
    Ok(())
}

fn known_level(membership: &Membership) -> u32 {
    membership.level.min(Levels::SUPPORTED.newest)
}

/// Gives the empty replicas of a new cluster their members. Every later replica is a copy.
async fn create_first_replicas(
    node: &RaftNode,
    replicas: &[LocalReplica],
    state: &ClusterMetadata,
) -> Result<(), StreamError> {
    let writes: Vec<_> = replicas
        .iter()
        .map(|replica| async move {
            let Some(ReplicaState { stream, .. }) = replica.state() else { return Ok(()) };
            let Placement { timeline, voters, learners, .. } =
                state.placements[&replica.id()].clone();
            let log = replica.streams();
            if !replica.id().is_shard() {
                // A core that has survived its cluster still has the log of that one.
                log.drop_stream(stream).await?;
                let vote = sole_vote(node.id, timeline.first_term());
                log.put_metadata(stream, VOTE, encode_vote(&vote)).await?;
            }
            log.put_metadata(stream, MEMBERS, encode_members(&first_members(voters, learners)))
                .await
        })
        .collect();
    join_all(writes).await.into_iter().collect::<Result<(), _>>()?;
    let file = node.file.as_ref().expect("the first state is from this file");
    file.update(|record| record.lacks_first_replicas = false).await?;
    // A file that stays does no harm.
    let _ = file.disk.remove(RESTORE_FILE).await;
    Ok(())
}

async fn run_replicas(groups: &Arc<RaftGroups>, replicas: Vec<LocalReplica>, shutdown: Shutdown) {
    let mut runners = TaskGroup::default();
    for replica in replicas {
        let groups = groups.clone();
        runners.spawn("the runner of a replica", |shutdown| {
            Runner { replica, groups, shutdown }.run()
        });
    }
    // The leaderships are transferred first, then the proposals end, and then the Raft groups.
    let stopping = async {
        shutdown.requested().await;
        groups.node.begin_to_stop();
        join_all(groups.all().map(RaftGroup::resign).collect::<Vec<_>>()).await;
        let finished: Vec<_> =
            groups.all().map(|group| group.finish_proposals(STOP_TIMEOUT)).collect();
        if join_all(finished).await.contains(&false) {
            warn!("some shards do not finish their last entries; edges will propose them again");
        }
        Ok(())
    };
    runners.supervise(stopping).await;
}
