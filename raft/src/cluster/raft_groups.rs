//! The groups of a node's shards.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use openraft::error::ForwardToLeader;
use openraft::raft::ClientWriteResponse;
use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use tributary_journal::disk::{self, Disk};
use tributary_journal::log::MAX_RECORD_BYTES;
use tributary_journal::log::streams::StreamsHandle;
use tributary_proto::link::{
    AckAnswer, AnswerKind, LinkAnswer, Proposed, RaftAnswerKind, RaftRequestKind,
};
use tributary_proto::{Ack, ProposeError, ShardId, Shutdown};
use tributary_store::{Answer, Consensus, DeleteRequest, Options, Replica, Store, StoreHandle};

use crate::adapter::log::Kept;
use crate::adapter::network::Contact;
use crate::adapter::types::{Peer, Proposal, Response, TypeConfig};
use crate::cluster::metrics::ReplicationMetrics;
use crate::cluster::raft_node::RaftNode;
use crate::cluster::shard_copy::ShardExports;
use crate::cluster::shard_runner::ShardRunner;

/// A store whose shards are groups.
pub struct ReplicatedStore {
    store: Store,
    groups: Arc<RaftGroups>,
    replicas: Vec<Replica>,
    log: StreamsHandle,
}

impl ReplicatedStore {
    /// Opens a store with the shards that this node holds. Before [`run`](Self::run), they are as of their last
    /// checkpoints.
    pub async fn open(
        disk: &(impl Disk + Clone),
        options: Options,
        node: RaftNode,
    ) -> disk::Result<(Self, StoreHandle)> {
        let groups = RaftGroups::new(&options, node);
        let is_held = |shard| groups.holds(shard);
        let opened = Store::open_replicated(disk, options, groups.clone(), &is_held).await?;
        let (store, handle, log, replicas) = opened;
        let source = ShardExports::open(handle.clone()).await;
        assert!(groups.snapshots.set(source).is_ok(), "the groups have one store");
        Ok((ReplicatedStore { store, groups, replicas, log }, handle))
    }

    pub fn groups(&self) -> &Arc<RaftGroups> {
        &self.groups
    }

    /// The log of the node, which all groups share.
    pub fn log(&self) -> StreamsHandle {
        self.log.clone()
    }

    /// Runs until a shutdown is requested. Returns when all data is written.
    pub async fn run(self, shutdown: Shutdown) {
        let (stop_store, store_stops) = Shutdown::channel();
        let mut store = tokio::spawn(self.store.run(store_stops));
        let (stop_groups, groups_stop) = Shutdown::channel();
        // Proposals end first, then the groups, and then the shards to which they write.
        let stopping = async {
            shutdown.requested().await;
            self.groups.finish_proposals().await;
            stop_groups.send_replace(true);
        };
        let groups = self.groups.clone().run(self.replicas, groups_stop);
        tokio::select! {
            // Without the store, nothing can be acknowledged.
            ended = &mut store => panic!("the store has ended: {ended:?}"),
            ((), ()) = async { tokio::join!(groups, stopping) } => {}
        }
        stop_store.send_replace(true);
        store.await.expect("the store does not panic");
    }
}

pub struct RaftGroups {
    pub(crate) node: RaftNode,
    /// For each shard, the cores that hold a replica.
    placement: Vec<Vec<u64>>,
    /// By shard.
    pub(crate) slots: Vec<watch::Sender<Slot>>,
    /// By shard: whether the replica of this node has the entries that it had before it was restarted, and hears a leader.
    /// Until then its answers would go back in time.
    pub(crate) follows: Vec<AtomicBool>,
    /// By shard: when this node last agreed with another member on the log.
    pub(crate) contacts: Vec<Arc<Contact>>,
    /// By shard: the core that led it when this one last passed an entry on. 0: none is known.
    leaders: Vec<AtomicU64>,
    /// By shard: the core from which this one has to copy the shard, since it lacks entries that were purged.
    pub(crate) copy_from: Vec<watch::Sender<Option<u64>>>,
    /// One permit, so that a node copies one shard at a time.
    pub(crate) copying: Semaphore,
    pub(crate) snapshots: OnceLock<ShardExports>,
    pub(crate) kept: Kept,
    pub(crate) metrics: ReplicationMetrics,
    /// By shard: one permit, for the entry that is under way. openraft's queue has no limit.
    proposals: Vec<Arc<Semaphore>>,
    /// The size of the largest entry that the log takes, in bytes.
    max_bytes: usize,
    /// By shard: one permit, for the entries that another member sends. It repeats them when the disk is slow, and
    /// openraft's queue has no limit.
    pub(crate) appends: Vec<Arc<Semaphore>>,
}

/// What became of an entry that this node has proposed.
pub(crate) enum Written {
    Applied {
        index: u64,
        answers: Vec<Answer>,
    },
    /// Nothing, since another member leads. `None` during an election.
    LedBy(Option<u64>),
}

#[derive(Clone)]
pub(crate) enum Slot {
    Starting,
    Running(Raft<TypeConfig>),
    /// This node has no replica, or it is being replaced by a copy of another one.
    Elsewhere,
    /// The shard has failed.
    Closed,
}

/// The size that an entry adds to its commands in the log, in bytes, generously.
const ENTRY_OVERHEAD_BYTES: usize = 256;
/// How long groups may take to end. They wait for the disk.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an entry may take. openraft itself would wait for ever.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long another core may take to answer, if there are others to be asked. It doubles with each round.
const FIRST_PATIENCE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long an entry that the leader has applied may take to reach this node. After that, it is acknowledged all the same.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The configuration of a group. One with a single member needs neither heartbeats nor elections.
/// `kept`: the number of entries that the group keeps although a snapshot contains them. `MAX` if its owner decides.
pub(crate) fn config(
    name: String,
    snapshot_policy: SnapshotPolicy,
    kept: u64,
    is_alone: bool,
) -> Arc<Config> {
    let config = Config {
        cluster_name: name,
        enable_tick: !is_alone,
        heartbeat_interval: 250,
        // A member waits for the greater one, and for a time between them. So a new leader takes about two seconds.
        election_timeout_min: 500,
        election_timeout_max: 800,
        snapshot_policy,
        max_in_snapshot_log_to_keep: if is_alone { 0 } else { kept },
        replication_lag_threshold: u64::MAX,
        ..Config::default()
    };
    Arc::new(config.validate().expect("the configuration is valid"))
}

impl RaftGroups {
    /// Proposals wait until `run` has started their group.
    fn new(options: &Options, node: RaftNode) -> Arc<Self> {
        let placement = node.placement(options.shards);
        let segment_bytes = usize::try_from(options.log.segment_bytes).unwrap_or(usize::MAX);
        let slot = |holders: &Vec<u64>| match holders.contains(&node.id) {
            true => watch::Sender::new(Slot::Starting),
            false => watch::Sender::new(Slot::Elsewhere),
        };
        // A quarter of the log for what no checkpoint contains yet, and a quarter for members that are away.
        let bytes = options.log.max_bytes / (4 * u64::from(options.shards));
        let permit = |_: &Vec<u64>| Arc::new(Semaphore::new(1));
        Arc::new(RaftGroups {
            slots: placement.iter().map(slot).collect(),
            follows: placement.iter().map(|_| AtomicBool::new(false)).collect(),
            contacts: placement.iter().map(|_| Arc::default()).collect(),
            leaders: placement.iter().map(|_| AtomicU64::new(0)).collect(),
            copy_from: placement.iter().map(|_| watch::Sender::new(None)).collect(),
            copying: Semaphore::new(1),
            snapshots: OnceLock::new(),
            kept: Kept { entries: node.entries_kept, bytes },
            metrics: ReplicationMetrics::default(),
            proposals: placement.iter().map(permit).collect(),
            appends: placement.iter().map(permit).collect(),
            max_bytes: segment_bytes.min(MAX_RECORD_BYTES) - ENTRY_OVERHEAD_BYTES,
            placement,
            node,
        })
    }

    /// The cores that hold a replica of a shard.
    pub fn holders(&self, shard: ShardId) -> &[u64] {
        self.placement.get(usize::from(shard.0)).map_or(&[], Vec::as_slice)
    }

    fn holds(&self, shard: ShardId) -> bool {
        self.holders(shard).contains(&self.node.id)
    }

    /// Whether this node has a replica of a shard that has all entries, but for the latest seconds.
    pub fn follows(&self, shard: ShardId) -> bool {
        let index = usize::from(shard.0);
        let follows =
            self.follows.get(index).is_some_and(|follows| follows.load(Ordering::Relaxed));
        follows && (self.holders(shard).len() < 2 || self.contacts[index].is_recent())
    }

    /// Waits until every shard has applied its log, or has failed.
    pub async fn ready(&self) {
        for slot in &self.slots {
            let mut slot = slot.subscribe();
            // The sender is in `self`.
            let _ = slot.wait_for(|slot| !matches!(slot, Slot::Starting)).await;
        }
    }

    /// Refuses new proposals, and waits for those that are under way.
    async fn finish_proposals(&self) {
        let finished = async {
            for proposal in &self.proposals {
                drop(proposal.acquire().await);
                proposal.close();
            }
        };
        if timeout(STOP_TIMEOUT, finished).await.is_err() {
            warn!("some shards do not finish their last entries; edges will propose them again");
            self.proposals.iter().for_each(|proposal| proposal.close());
        }
    }

    /// The node that leads a shard, as far as this one knows.
    pub fn leader(&self, shard: ShardId) -> Option<u64> {
        match &*self.slots.get(usize::from(shard.0))?.borrow() {
            Slot::Running(raft) => raft.metrics().borrow().current_leader,
            Slot::Starting | Slot::Closed | Slot::Elsewhere => None,
        }
    }

    /// The first log entry that this node can still send to others.
    pub fn first_entry(&self, shard: ShardId) -> u64 {
        match &*self.slots[usize::from(shard.0)].borrow() {
            Slot::Running(raft) => raft.metrics().borrow().purged.map_or(0, |last| last.index + 1),
            Slot::Starting | Slot::Closed | Slot::Elsewhere => 0,
        }
    }

    /// Proposes an entry if this node leads the shard, and waits until it has applied it.
    pub(crate) async fn write(
        &self,
        shard: ShardId,
        commands: Bytes,
    ) -> Result<Written, ProposeError> {
        let unavailable = |reason: String| ProposeError::Unavailable { shard, reason };
        let permit = self.proposals[usize::from(shard.0)].clone().acquire_owned().await;
        let permit = permit.map_err(|_| unavailable("the node is stopping".into()))?;
        let raft = match self.slot(shard).await {
            Slot::Running(raft) => raft,
            Slot::Closed => return Err(unavailable("the shard has failed".into())),
            Slot::Starting | Slot::Elsewhere => {
                return Err(unavailable("the core has no replica of the shard".into()));
            }
        };
        // Goes on if the caller stops waiting: the entry is in openraft's queue.
        let written = tokio::spawn(async move {
            let written = raft.client_write(Proposal::Inline(commands)).await;
            drop(permit);
            written
        });
        let written = written.await.map_err(|error| unavailable(error.to_string()))?;
        match written {
            Ok(ClientWriteResponse { log_id, data: Response::Shard(answers), .. }) => {
                Ok(Written::Applied { index: log_id.index, answers })
            }
            Ok(other) => Err(unavailable(format!("the entry was answered with {:?}", other.data))),
            Err(error) => match error.forward_to_leader::<Peer>() {
                Some(ForwardToLeader { leader_id, .. }) => Ok(Written::LedBy(*leader_id)),
                None => Err(unavailable(error.to_string())),
            },
        }
    }

    /// Has the leader propose an entry, and returns its index. Each core in `candidates` has `patience` to answer, and may
    /// name another one.
    async fn pass_on(
        &self,
        shard: ShardId,
        mut candidates: Vec<u64>,
        commands: Bytes,
        patience: Duration,
    ) -> Result<(u64, Vec<Answer>), ProposeError> {
        let unavailable = |reason: String| ProposeError::Unavailable { shard, reason };
        let (mut asked, mut problem) = (0, "no other core has a replica".to_owned());
        while let Some(core) = candidates.get(asked).copied() {
            asked += 1;
            let propose = self.ask(core, shard, RaftRequestKind::Propose(true), commands.clone());
            match timeout(patience, propose).await {
                Ok(Ok(RaftAnswerKind::Proposed(Proposed { index, answers, .. }))) => {
                    self.leaders[usize::from(shard.0)].store(core, Ordering::Relaxed);
                    let answer = |answer: LinkAnswer| match answer.kind {
                        Some(kind) => kind.into_propose(shard),
                        None => Err(unavailable("the leader runs another release".into())),
                    };
                    return Ok((index, answers.into_iter().map(answer).collect()));
                }
                // After an election, each core may name another one.
                Ok(Ok(RaftAnswerKind::LedBy(other))) => {
                    problem = "the shard has no leader: do most cores run?".into();
                    if other != 0 && asked <= self.holders(shard).len() {
                        candidates.insert(asked, other);
                    }
                }
                Ok(Ok(_)) => problem = "a core sent an answer to another question".into(),
                Ok(Err(error)) => problem = error,
                Err(_) => problem = "the shard's leader does not answer".into(),
            }
        }
        Err(unavailable(problem))
    }

    /// Proposes an entry for a shard of which this node has no replica.
    async fn propose_elsewhere(&self, shard: ShardId, commands: Bytes) -> Vec<Answer> {
        let known = &self.leaders[usize::from(shard.0)];
        let mut patience = FIRST_PATIENCE;
        loop {
            let leader = Some(known.load(Ordering::Relaxed)).filter(|id| *id != 0);
            let others = self.holders(shard).iter().copied();
            let others = others.filter(|id| *id != self.node.id && Some(*id) != leader);
            let candidates = leader.into_iter().chain(others).collect();
            match self.pass_on(shard, candidates, commands.clone(), patience).await {
                Ok((_, answers)) => return answers,
                Err(error) => debug!(%error, "an entry will be proposed again"),
            }
            known.store(0, Ordering::Relaxed);
            sleep(RETRY_PAUSE).await;
            patience *= 2;
        }
    }

    /// Proposes an entry for a shard whose group runs here, through several elections if need be. Also returns whether this
    /// node has applied it.
    async fn propose_here(
        &self,
        shard: ShardId,
        commands: Bytes,
        apply_timeout: Duration,
    ) -> Result<(Vec<Answer>, bool), ProposeError> {
        loop {
            let leader = match self.write(shard, commands.clone()).await? {
                Written::Applied { answers, .. } => return Ok((answers, true)),
                Written::LedBy(leader) => leader,
            };
            // A leader that has died or hangs never answers, but the others elect a new one.
            tokio::select! {
                passed = self.pass_on(
                    shard,
                    leader.into_iter().collect(),
                    commands.clone(),
                    PROPOSE_TIMEOUT,
                ), if leader.is_some() => match passed {
                    Ok((index, answers)) => {
                        let is_applied = self.applied(shard, index, apply_timeout).await;
                        return Ok((answers, is_applied));
                    }
                    Err(error) => {
                        debug!(%error, "an entry will be proposed again");
                        sleep(RETRY_PAUSE).await;
                    }
                },
                () = self.has_other_leader(shard, leader) => {}
            }
        }
    }

    /// Waits until a shard has another leader, or its group has ended.
    async fn has_other_leader(&self, shard: ShardId, leader: Option<u64>) {
        let Slot::Running(raft) = self.slot(shard).await else { return };
        let mut metrics = raft.server_metrics();
        // An error means that the group has ended.
        let _ = metrics
            .wait_for(|metrics| {
                metrics.current_leader.is_some() && metrics.current_leader != leader
            })
            .await;
    }

    /// Sends a message about a shard to another core.
    async fn ask(
        &self,
        core: u64,
        shard: ShardId,
        kind: RaftRequestKind,
        bulk: Bytes,
    ) -> Result<RaftAnswerKind, String> {
        let links = self.node.links.as_ref().ok_or("there are no links")?;
        let peer = self.node.cores.get(&core).ok_or("it names a core that is unknown")?;
        links.ask_group(peer, shard.0.into(), kind, bulk).await
    }

    /// Waits until this node has applied an entry. Returns whether it has.
    async fn applied(&self, shard: ShardId, index: u64, patience: Duration) -> bool {
        let Slot::Running(raft) = self.slot(shard).await else { return false };
        let wait = raft.wait(Some(patience));
        wait.applied_index_at_least(Some(index), "an entry of the leader").await.is_ok()
    }

    /// The shard's group, once it has started.
    async fn slot(&self, shard: ShardId) -> Slot {
        let mut slot = self.slots[usize::from(shard.0)].subscribe();
        let found = slot.wait_for(|slot| !matches!(slot, Slot::Starting)).await;
        found.expect("the sender is in `self`").clone()
    }

    /// Whether another core has to take the entries of a shard, since this one has no sound replica.
    async fn is_elsewhere(&self, shard: ShardId) -> bool {
        match self.slot(shard).await {
            Slot::Elsewhere => true,
            Slot::Closed => self.node.links.is_some(),
            Slot::Starting | Slot::Running(_) => false,
        }
    }

    /// Runs the groups until a shutdown is requested.
    async fn run(self: Arc<Self>, replicas: Vec<Replica>, shutdown: Shutdown) {
        let run = |replica: Replica| {
            let (groups, shutdown) = (self.clone(), shutdown.clone());
            tokio::spawn(async move {
                ShardRunner { replica: Arc::new(replica), groups, shutdown }.run().await;
            })
        };
        for ended in join_all(replicas.into_iter().map(run)).await {
            ended.expect("a group's runner does not panic");
        }
    }
}

#[async_trait]
impl Consensus for RaftGroups {
    async fn propose(&self, shard: ShardId, commands: Bytes) -> Result<Vec<Answer>, ProposeError> {
        let unavailable = |reason: String| ProposeError::Unavailable { shard, reason };
        if commands.len() > self.max_bytes {
            let (bytes, most) = (commands.len(), self.max_bytes);
            let reason = format!("an entry of {bytes} bytes is larger than the limit of {most}");
            return Err(ProposeError::Malformed { shard, reason });
        }
        let proposed = async {
            match self.is_elsewhere(shard).await {
                true => Ok(self.propose_elsewhere(shard, commands).await),
                false => Ok(self.propose_here(shard, commands, APPLY_TIMEOUT).await?.0),
            }
        };
        let late = "the shard does not take the entry: do most cores run?";
        timeout(PROPOSE_TIMEOUT, proposed).await.unwrap_or_else(|_| Err(unavailable(late.into())))
    }

    async fn caught_up(&self, shard: ShardId) -> Result<bool, ProposeError> {
        let unavailable = |reason: &str| ProposeError::Unavailable { shard, reason: reason.into() };
        let caught_up = async {
            match self.slot(shard).await {
                Slot::Running(_) if self.node.links.is_none() => Ok(true),
                // This node has all that was acknowledged before an entry that it has applied.
                Slot::Running(_) => {
                    match self.propose_here(shard, Bytes::new(), PROPOSE_TIMEOUT).await?.1 {
                        true => Ok(true),
                        false => Err(unavailable("this core lags behind the others")),
                    }
                }
                Slot::Elsewhere => Ok(false),
                Slot::Starting | Slot::Closed => Err(unavailable("the shard has failed")),
            }
        };
        let late = "the shard's group does not answer: see the log";
        timeout(PROPOSE_TIMEOUT, caught_up).await.unwrap_or_else(|_| Err(unavailable(late)))
    }

    async fn delete_elsewhere(&self, shard: ShardId, request: &DeleteRequest) -> Answer {
        let encoded = Bytes::from(request.encode());
        let mut reason = "no other core has a replica".to_owned();
        for core in self.holders(shard).iter().filter(|id| **id != self.node.id) {
            // The search for the data may take long.
            let (kind, bulk) = (RaftRequestKind::Delete(true), encoded.clone());
            let deleted = match (&self.node.links, self.node.cores.get(core)) {
                (Some(links), Some(peer)) => {
                    links.ask_patiently(peer, shard.0.into(), kind, bulk).await
                }
                _ => continue,
            };
            match deleted {
                Ok(RaftAnswerKind::Deleted(AckAnswer { kind: Some(kind) })) => {
                    let answer = AnswerKind::Ack(AckAnswer { kind: Some(kind) });
                    return answer.into_propose(shard);
                }
                Ok(_) => reason = "a core sent an answer to another question".into(),
                Err(error) => reason = error,
            }
        }
        Err::<Ack, _>(ProposeError::Unavailable { shard, reason })
    }
}
