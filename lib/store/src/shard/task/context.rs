//! The channels of a shard's task, which stay the same while the shard fails and is opened again.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tributary_runtime::Budget;

use super::published_view::PublishedView;
use crate::metrics::StoreMetrics;
use crate::shard::model::options::ShardOptions;
use crate::shard::task::proposer::Consensus;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::request::ShardRequest;

/// The state that both an open and a closed shard need.
pub(crate) struct Context {
    pub(crate) options: ShardOptions,
    pub(crate) requests: mpsc::Receiver<ShardRequest>,
    pub(crate) published: watch::Sender<PublishedView>,
    pub(crate) replica: watch::Sender<Option<ReplicaState>>,
    /// The permits that limit how many writers of the store work at the same time.
    pub(crate) permits: Budget,
    pub(crate) metrics: Arc<StoreMetrics>,
    pub(crate) consensus: Arc<dyn Consensus>,
}
