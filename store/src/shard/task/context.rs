//! The channels of a shard's task, which stay the same while the shard fails and is opened again.

use std::sync::Arc;

use thiserror::Error;
use tokio::sync::{mpsc, watch};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_proto::ShardId;

use crate::metrics::StoreMetrics;
use crate::shard::model::options::ShardOptions;
use crate::shard::model::view::View;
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
}

/// What queries get from a shard: the current view, or the reason why the shard has failed. It is `None` while
/// the node has no replica of the shard.
pub(crate) type PublishedView = Option<Result<View, ShardFailure>>;

/// Why a shard's data is unavailable.
#[derive(Clone, Debug, Error)]
#[error("shard {shard} is refused: {error}; {}", what_next(error))]
pub struct ShardFailure {
    pub shard: ShardId,
    pub error: DiskError,
}

fn what_next(error: &DiskError) -> &'static str {
    match error.kind {
        ErrorKind::Corrupt => "see 'When a shard has failed' in docs/backup.md",
        _ => "it is tried again every 10 s",
    }
}
