//! The Raft groups of all shards, through which the store proposes its entries.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use openraft::LogIdOptionExt;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;
use tributary_journal::log::MAX_RECORD_BYTES;
use tributary_proto::link::Delete;
use tributary_proto::{Metric, ProposeError, ShardId};
use tributary_store::{Answer, Consensus, DeleteRequest, Options};

use crate::adapter::lifecycle::STOP_TIMEOUT;
use crate::adapter::log::LogRetention;
use crate::cluster::metrics::ReplicationMetrics;
use crate::cluster::raft_group::{PROPOSE_TIMEOUT, RaftGroup, Stage};
use crate::cluster::raft_node::RaftNode;

/// An upper bound for the bytes that an entry adds to its commands in the log.
const ENTRY_OVERHEAD_BYTES: usize = 256;
/// How long an entry that the leader has applied may take to reach this core. After that, it is acknowledged all the same.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

pub struct RaftGroups {
    pub(crate) node: Arc<RaftNode>,
    by_shard: Vec<RaftGroup>,
    /// One permit, so that a core copies one shard at a time.
    pub(crate) copying: Semaphore,
    pub(crate) log_retention: LogRetention,
    pub(crate) metrics: Arc<ReplicationMetrics>,
    /// The size of the largest entry that the log takes.
    max_entry_bytes: usize,
}

impl RaftGroups {
    pub(crate) fn new(options: &Options, node: RaftNode) -> Arc<Self> {
        let node = Arc::new(node);
        let by_shard =
            node.placement(options.shards).into_iter().zip(0..).map(|(holders, shard)| {
                RaftGroup::new(ShardId(shard).into(), node.clone(), holders)
            });
        let segment_bytes = usize::try_from(options.log.segment_bytes).unwrap_or(usize::MAX);
        // All shards together keep up to a quarter of the log for members that are away.
        let bytes = options.log.max_bytes / (4 * u64::from(options.shards));
        let entries = if node.is_alone() { 0 } else { node.entries_kept };
        Arc::new(RaftGroups {
            by_shard: by_shard.collect(),
            copying: Semaphore::new(1),
            log_retention: LogRetention { entries, bytes },
            metrics: Arc::default(),
            max_entry_bytes: segment_bytes.min(MAX_RECORD_BYTES) - ENTRY_OVERHEAD_BYTES,
            node,
        })
    }

    /// Waits until every local replica is running, or has failed.
    pub async fn ready(&self) {
        for raft_group in &self.by_shard {
            raft_group.started().await;
        }
    }

    /// Whether this core has a replica of a shard that may answer queries.
    pub fn is_current(&self, shard: ShardId) -> bool {
        self.of(shard).is_current()
    }

    /// The core that leads a shard, as far as this one knows.
    pub fn leader(&self, shard: ShardId) -> Option<u64> {
        self.of(shard).leader()
    }

    /// The index of the first entry of a shard that this core can still send to others.
    pub fn first_entry(&self, shard: ShardId) -> u64 {
        self.of(shard).raft().map_or(0, |raft| raft.metrics().borrow().purged.next_index())
    }

    pub fn collect(&self) -> Vec<Metric> {
        self.metrics.collect(&self.by_shard)
    }

    pub(crate) fn of(&self, shard: ShardId) -> &RaftGroup {
        &self.by_shard[usize::from(shard.0)]
    }

    /// Waits for the proposals that are under way, and refuses all later ones.
    pub(crate) async fn finish_proposals(&self) {
        let finished = self.by_shard.iter().map(|shard| shard.finish_proposals(STOP_TIMEOUT));
        if join_all(finished).await.contains(&false) {
            warn!("some shards do not finish their last entries; edges will propose them again");
        }
    }
}

#[async_trait]
impl Consensus for RaftGroups {
    async fn propose(&self, shard: ShardId, commands: Bytes) -> Result<Vec<Answer>, ProposeError> {
        if commands.len() > self.max_entry_bytes {
            let (bytes, most) = (commands.len(), self.max_entry_bytes);
            let reason = format!("an entry of {bytes} bytes is larger than the limit of {most}");
            return Err(ProposeError::Malformed { shard, reason });
        }
        let entry = self.of(shard).propose(commands).await;
        let entry = entry.map_err(|reason| ProposeError::Unavailable { shard, reason })?;
        self.of(shard).await_applied(entry.index, APPLY_TIMEOUT).await;
        Ok(entry.commands.into_iter().map(|answer| answer.into_ack(shard)).collect())
    }

    async fn caught_up(&self, shard: ShardId) -> Result<bool, ProposeError> {
        const LAGS: &str = "this core has not caught up with the shard's log: do most cores run?";
        let raft_group = self.of(shard);
        let caught_up = async {
            match raft_group.started().await {
                Stage::Absent | Stage::Copying => Ok(false),
                Stage::Starting | Stage::Failed => Err("the shard has failed".to_owned()),
                Stage::Running(_) if self.node.is_alone() => Ok(true),
                // A replica that has applied a new, empty entry has all that was acknowledged before.
                Stage::Running(_) => {
                    let entry = raft_group.propose(Bytes::new()).await?;
                    let is_applied = raft_group.await_applied(entry.index, PROPOSE_TIMEOUT).await;
                    if is_applied { Ok(true) } else { Err(LAGS.into()) }
                }
            }
        };
        let caught_up =
            timeout(PROPOSE_TIMEOUT, caught_up).await.unwrap_or_else(|_| Err(LAGS.into()));
        caught_up.map_err(|reason| ProposeError::Unavailable { shard, reason })
    }

    async fn delete_elsewhere(&self, shard: ShardId, request: &DeleteRequest) -> Answer {
        let unavailable = |reason| ProposeError::Unavailable { shard, reason };
        let encoded = Bytes::from(request.encode());
        let mut answer = Err(unavailable("no other core has a replica".to_owned()));
        for core in self.of(shard).other_holders() {
            let deleted = self.node.ask(core, Delete { shard: shard.0.into() }, encoded.clone());
            answer = deleted.await.map_err(unavailable).and_then(|answer| answer.into_ack(shard));
            if answer.is_ok() {
                break;
            }
        }
        answer
    }
}
