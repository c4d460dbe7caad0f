//! All Raft groups of a core: those of the shards, through which the store proposes, and the two
//! that every core has.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::debug;
use tributary_access::stored::Stored;
use tributary_metadata::{
    Membership, MetadataCommand, RaftGroupId, Rejection, RuleChange, SkippedEntry, is_quorum,
};
use tributary_proto::link::{Delete, Levels, ShardProgress};
use tributary_proto::{ProposeError, ShardId};
use tributary_runtime::{Metric, NamedBudget};
use tributary_store::{CommandResponse, Consensus, DeleteRequest, EntryId, Options, Replica};
use tributary_wal::MAX_RECORD_BYTES;

use crate::adapter::local_replica::LocalReplica;
use crate::error::ReplicationError;
use crate::node::peer::Traffic;
use crate::node::raft_node::RaftNode;
use crate::replication::copy_limits::CopyLimits;
use crate::replication::log_budget::LogBudget;
use crate::replication::metrics::ReplicationMetrics;
use crate::replication::proposals::PROPOSE_TIMEOUT;
use crate::replication::raft_group::{RaftGroup, Stage};

/// An upper bound for the bytes that an entry adds to its commands in the log.
const ENTRY_OVERHEAD_BYTES: usize = 256;
/// How long this core waits to apply an entry that it has proposed, once the leader has applied it.
/// After that, the entry is acknowledged all the same.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The number of watermarks per window (edges times shards) from which each watermark is held back
/// for a full second, so that many share one Raft entry. With fewer watermarks there is less to
/// gain, and the delay is shorter.
const WATERMARKS_FOR_LONGEST_DELAY: u32 = 100 * 64;

/// Why the cluster metadata was not changed.
#[derive(Clone, Debug, Error)]
pub enum ChangeError {
    /// The change may or may not take effect, and can be repeated.
    #[error("the cluster metadata is not available: {0}")]
    Unavailable(Arc<ReplicationError>),
    #[error(transparent)]
    Refused(#[from] Rejection),
}

impl From<ReplicationError> for ChangeError {
    fn from(error: ReplicationError) -> Self {
        ChangeError::Unavailable(Arc::new(error))
    }
}

pub struct RaftGroups {
    pub(crate) node: Arc<RaftNode>,
    by_shard: Vec<RaftGroup>,
    /// The local replica of each shard, once the store is open.
    pub(super) replicas: OnceLock<Vec<Arc<Replica>>>,
    pub(crate) meta: RaftGroup,
    rule_states: RaftGroup,
    /// Held while this core reports the members of its Raft groups.
    pub(super) reporting: tokio::sync::Mutex<()>,
    /// Held while this core records a data loss in the cluster metadata.
    pub(crate) recording_loss: tokio::sync::Mutex<()>,
    /// Signals that this core has won an election, so that it tells the others at once.
    pub(super) elected: watch::Sender<()>,
    /// The highest format level that both the cluster and the data folder have.
    pub(super) writable_level: AtomicU32,
    pub(super) copy_limits: Arc<CopyLimits>,
    /// The bytes of entries that each Raft log may keep although its checkpoint contains them, even
    /// if `log_budget` allows less.
    pub(super) usual_log_bytes: u64,
    pub(crate) log_budget: LogBudget,
    pub(crate) metrics: Arc<ReplicationMetrics>,
    /// The size of the largest entry that the log takes.
    max_entry_bytes: usize,
}

impl RaftGroups {
    pub(crate) fn new(options: &Options, node: Arc<RaftNode>) -> Arc<Self> {
        let by_shard = (0..options.shards)
            .map(|shard| RaftGroup::new(ShardId(shard).into(), node.clone(), Stage::Starting));
        let metadata_stage = if node.file.is_some() { Stage::Starting } else { Stage::Closed };
        let segment_bytes = usize::try_from(options.log.segment_bytes).unwrap_or(usize::MAX);
        Arc::new(RaftGroups {
            by_shard: by_shard.collect(),
            replicas: OnceLock::new(),
            meta: RaftGroup::new(RaftGroupId::METADATA, node.clone(), metadata_stage.clone()),
            rule_states: RaftGroup::new(RaftGroupId::RULE_STATES, node.clone(), metadata_stage),
            reporting: Default::default(),
            recording_loss: Default::default(),
            elected: watch::Sender::default(),
            writable_level: AtomicU32::new(Levels::SUPPORTED.oldest),
            copy_limits: Arc::new(CopyLimits::new(node.options.copy_bytes_per_second)),
            usual_log_bytes: options.usual_log_bytes(),
            log_budget: LogBudget::new(options.log.max_bytes),
            metrics: Arc::default(),
            max_entry_bytes: segment_bytes.min(MAX_RECORD_BYTES) - ENTRY_OVERHEAD_BYTES,
            node,
        })
    }

    /// Waits until every local replica is running, or has failed.
    pub async fn ready(&self) {
        for raft_group in self.all() {
            raft_group.started().await;
        }
    }

    /// Whether this core has a replica of a shard that may serve queries.
    pub fn is_current(&self, shard: ShardId) -> bool {
        self.for_shard(shard).is_current()
    }

    /// The core that leads a shard, as far as this one knows.
    pub fn leader(&self, shard: ShardId) -> Option<u64> {
        self.for_shard(shard).leader()
    }

    /// Returns a shard's timeline and log length as of this core's latest proposal, and how many of
    /// its entries are backed up.
    pub(crate) fn progress(&self, shard: ShardId) -> ShardProgress {
        let (timeline, entries) = *self.for_shard(shard).proposed.lock();
        ShardProgress {
            timeline: timeline.0,
            entries,
            backed_up: self.node.backed_up(shard, timeline),
        }
    }

    /// The local replica of a shard, which may be absent.
    pub fn replica(&self, shard: ShardId) -> &Arc<Replica> {
        &self.replicas.get().expect("the store is open")[usize::from(shard.0)]
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.metrics.collect(&self.node, &self.by_shard)
    }

    pub(crate) fn copy_budget(&self) -> NamedBudget {
        self.copy_limits.budget()
    }

    pub(crate) fn for_shard(&self, shard: ShardId) -> &RaftGroup {
        &self.by_shard[usize::from(shard.0)]
    }

    /// The Raft group that a request of another core names.
    pub(crate) fn by_number(&self, number: u32) -> Result<&RaftGroup, ReplicationError> {
        match RaftGroupId(number) {
            RaftGroupId::METADATA => Ok(&self.meta),
            RaftGroupId::RULE_STATES => Ok(&self.rule_states),
            id => self.by_shard.get(number as usize).ok_or(ReplicationError::UnknownRaftGroup(id)),
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &RaftGroup> {
        self.by_shard.iter().chain([&self.rule_states, &self.meta])
    }
}

/// Methods for the two Raft groups that are not shards: the cluster metadata and the states of
/// rules.
impl RaftGroups {
    /// Whether the replicas of the cluster metadata and of the states of rules run on this core.
    pub fn has_state(&self) -> bool {
        self.meta.running().is_some() && self.rule_states.running().is_some()
    }

    /// Whether this core leads the Raft group of the cluster metadata.
    pub fn leads_metadata(&self) -> bool {
        self.meta.leadership().is_some()
    }

    /// Whether this core leads the Raft group of the states of rules, and so should evaluate them.
    pub fn leads_rule_states(&self) -> bool {
        self.rule_states.leadership().is_some()
    }

    /// Changes the cluster metadata, and waits until this core has the change, also in its copy of
    /// the membership.
    pub async fn change_state(&self, command: &MetadataCommand) -> Result<(), ChangeError> {
        change(&self.meta, command.encode()).await?;
        let version = self.node.state().membership.version;
        let in_use = self.node.await_membership(|membership| membership.version >= version);
        timeout(PROPOSE_TIMEOUT, in_use).await.map_err(|_| lags())
    }

    /// Changes the cluster metadata, and retries for as long as its Raft group is unavailable.
    pub async fn change_state_eventually(
        &self,
        command: &MetadataCommand,
    ) -> Result<(), Rejection> {
        eventually(|| self.change_state(command)).await
    }

    /// Changes the states of rules, and waits until this core has the change.
    pub async fn change_rule_states(&self, command: &RuleChange) -> Result<(), ChangeError> {
        change(&self.rule_states, command.encode()).await
    }

    /// Changes the states of rules, and retries for as long as their Raft group is unavailable.
    pub async fn change_rule_states_eventually(
        &self,
        command: &RuleChange,
    ) -> Result<(), Rejection> {
        eventually(|| self.change_rule_states(command)).await
    }
}

fn change(group: &RaftGroup, command: Bytes) -> BoxFuture<'_, Result<(), ChangeError>> {
    Box::pin(async move {
        let entry = group.propose(command).await?;
        let is_applied = group.await_applied(entry.index, PROPOSE_TIMEOUT).await;
        match group.running().map(|instance| instance.replica.clone()) {
            Some(LocalReplica::Meta(replica)) if is_applied => {
                Ok(replica.outcome(entry.index).await.ok_or_else(lags)??)
            }
            _ => Err(lags()),
        }
    })
}

fn lags() -> ChangeError {
    ReplicationError::Lagging.into()
}

async fn eventually<F: Future<Output = Result<(), ChangeError>>>(
    change: impl Fn() -> F,
) -> Result<(), Rejection> {
    loop {
        match change().await {
            Ok(()) => return Ok(()),
            Err(ChangeError::Refused(refusal)) => return Err(refusal),
            Err(error) => debug!(%error, "a change cannot be made yet; will retry"),
        }
        sleep(RETRY_BACKOFF).await;
    }
}

#[async_trait]
impl Consensus for RaftGroups {
    async fn propose(
        &self,
        shard: ShardId,
        commands: Bytes,
    ) -> Result<Vec<CommandResponse>, ProposeError> {
        if commands.len() > self.max_entry_bytes {
            let bytes = commands.len();
            let most = self.max_entry_bytes;
            let reason = format!("an entry of {bytes} bytes is larger than the limit of {most}");
            return Err(ProposeError::Malformed { shard, reason });
        }
        let entry = self.for_shard(shard).propose(commands).await;
        let entry = entry.map_err(|error| unavailable(shard, error))?;
        if self.is_current(shard) {
            self.for_shard(shard).await_applied(entry.index, APPLY_TIMEOUT).await;
        }
        Ok(entry.commands.into_iter().map(|answer| answer.into_ack(shard)).collect())
    }

    async fn caught_up(&self, shard: ShardId) -> Result<bool, ProposeError> {
        const LAGS: &str = "this core has not caught up with the shard's log: do most cores run?";
        let raft_group = self.for_shard(shard);
        let caught_up = async {
            match raft_group.started().await {
                Stage::Closed if self.node.is_alone() => {
                    Err(unavailable(shard, "the shard has failed"))
                }
                Stage::Closed | Stage::Starting | Stage::Copying => Ok(false),
                Stage::Running(_) if self.node.is_alone() => Ok(true),
                // A replica that has applied a new, empty entry has all that was acknowledged
                // before.
                Stage::Running(_) => {
                    let entry = raft_group.propose(Bytes::new()).await;
                    let entry = entry.map_err(|error| unavailable(shard, error))?;
                    let is_applied = raft_group.await_applied(entry.index, PROPOSE_TIMEOUT).await;
                    if is_applied { Ok(true) } else { Err(unavailable(shard, LAGS)) }
                }
            }
        };
        timeout(PROPOSE_TIMEOUT, caught_up).await.unwrap_or_else(|_| Err(unavailable(shard, LAGS)))
    }

    async fn delete_elsewhere(&self, shard: ShardId, request: &DeleteRequest) -> CommandResponse {
        let encoded = Bytes::from(request.encode());
        let mut answer = Err(unavailable(shard, "no other core has a replica"));
        for core in self.for_shard(shard).other_holders() {
            let deleted = self.node.ask(
                core,
                Traffic::Bulk,
                Delete { shard: shard.0.into() },
                encoded.clone(),
            );
            answer = deleted
                .await
                .map_err(|error| unavailable(shard, error))
                .and_then(|answer| answer.into_ack(shard));
            if answer.is_ok() {
                break;
            }
        }
        answer
    }

    fn has_peers(&self) -> bool {
        !self.node.is_alone()
    }

    fn node_number(&self) -> u64 {
        self.node.id
    }

    fn has_disk_space(&self, shard: ShardId) -> bool {
        let state = self.node.state();
        let placement = state.placements.get(&shard.into());
        placement.is_none_or(|placement| {
            is_quorum(&placement.voters, |core| !self.node.is_low_on_space(core))
        })
    }

    fn is_skipped(&self, shard: ShardId, entry: EntryId) -> bool {
        has_skipped(&self.node.membership(), shard, entry)
    }

    async fn await_skipped(&self, shard: ShardId, entry: EntryId) {
        self.node.await_membership(|membership| has_skipped(membership, shard, entry)).await;
    }

    fn writable_level(&self) -> u32 {
        self.writable_level.load(Ordering::Relaxed)
    }

    fn watermark_delay(&self) -> Duration {
        let watermarks = (self.node.state().edges.len() * self.by_shard.len()) as u32;
        Duration::from_secs(1) * watermarks.min(WATERMARKS_FOR_LONGEST_DELAY)
            / WATERMARKS_FOR_LONGEST_DELAY
    }
}

fn unavailable(shard: ShardId, reason: impl ToString) -> ProposeError {
    ProposeError::Unavailable { shard, reason: reason.to_string() }
}

fn has_skipped(membership: &Membership, shard: ShardId, entry: EntryId) -> bool {
    let entry = SkippedEntry { shard: shard.0, index: entry.index, hash: entry.hash };
    membership.skipped_entries.contains(&entry)
}
