//! The channels of a shard's task, which stay the same while the shard fails and is opened again.

use std::sync::Arc;

use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_proto::ShardId;

use crate::log_position::EntryId;
use crate::metrics::StoreMetrics;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::view::View;
use crate::shard::task::proposer::Consensus;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::request::ShardRequest;
use crate::shard::task::writer_permits::WriterPermits;

/// What an open shard and a closed shard both need.
pub(crate) struct Context {
    pub(crate) options: ShardOptions,
    pub(crate) requests: mpsc::Receiver<ShardRequest>,
    pub(crate) published: watch::Sender<PublishedView>,
    pub(crate) replica: watch::Sender<Option<ReplicaState>>,
    pub(crate) permits: WriterPermits,
    pub(crate) metrics: Arc<StoreMetrics>,
    pub(crate) consensus: Arc<dyn Consensus>,
}

/// What queries get from a shard: the current view, or the reason why the shard has failed. It is `None` while
/// the node has no replica of the shard.
pub(crate) type PublishedView = Option<Result<View, ShardFailure>>;

/// Why a shard's data is unavailable.
#[derive(Clone, Debug, Error)]
#[error("shard {shard} is refused: {error}; {}", self.what_next())]
pub struct ShardFailure {
    pub shard: ShardId,
    pub error: DiskError,
    /// The entry that the shard cannot apply, if that is the reason.
    pub stopped_at: Option<EntryId>,
}

impl ShardFailure {
    fn what_next(&self) -> String {
        match (self.stopped_at, self.error.kind) {
            (Some(EntryId { index, .. }), _) => format!(
                "'tributary ctl shard skip {} {index}' discards the entry {index} on all replicas",
                self.shard
            ),
            (None, ErrorKind::Corrupt) => {
                "see 'When a shard has failed' in docs/guides/backup.md".into()
            }
            (None, _) => "it is tried again every 10 s".into(),
        }
    }
}
