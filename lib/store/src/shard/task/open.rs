//! Opens a shard, and runs it through its changes between open and closed.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tributary_disk::Disk;
use tributary_runtime::{Budget, Shutdown};
use tributary_wal::streams::StreamsHandle;

use crate::metrics::StoreMetrics;
use crate::shard::model::options::ShardOptions;
use crate::shard::task::closed::{ClosedShard, Reopened};
use crate::shard::task::context::Context;
use crate::shard::task::handle::ShardHandle;
use crate::shard::task::proposer::Consensus;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::request::ProposerRequest;
use crate::shard::task::service::ShardService;
use crate::shard::task::shard_storage::ShardStorage;

/// A shard of a store: open, or closed because it is absent or has failed.
pub(crate) enum Shard {
    Open(Box<ShardService>),
    Closed(Box<ClosedShard>),
}

/// The channels through which other tasks use a shard.
pub(crate) struct ShardChannels {
    pub(crate) handle: ShardHandle,
    /// The queue from which the shard's proposer reads.
    pub(crate) proposals: mpsc::Receiver<ProposerRequest>,
    pub(crate) replica_state: watch::Receiver<Option<ReplicaState>>,
}

impl Shard {
    /// Opens the shard. If that fails, the result is a failed shard, which reports the reason. A
    /// shard without a folder is absent, unless `may_create` is set.
    pub(crate) async fn open(
        disk: Arc<dyn Disk>,
        streams: StreamsHandle,
        options: ShardOptions,
        may_create: bool,
        permits: Budget,
        metrics: Arc<StoreMetrics>,
        consensus: Arc<dyn Consensus>,
    ) -> (Shard, ShardChannels) {
        let mut storage = ShardStorage::new(disk, streams, options, metrics.clone());
        storage.may_create = may_create;
        let found = storage.find().await;
        let (published, watching) = watch::channel(None);
        let (handle, proposals, requests) = ShardHandle::new(options.shard, watching);
        let (replica, replica_state) = watch::channel(None);
        let context =
            Context { options, requests, published, replica, permits, metrics, consensus };
        let shard = match found {
            Ok(Some(opened)) => Shard::Open(Box::new(ShardService::new(context, storage, opened))),
            closed => {
                // There are no views of a shard that was never opened.
                let dir = Arc::from("");
                Shard::Closed(Box::new(ClosedShard::new(context, storage, dir, closed.err(), None)))
            }
        };
        (shard, ShardChannels { handle, proposals, replica_state })
    }

    /// Runs until `shutdown` is requested or every handle is dropped. Commands that are being
    /// applied are finished first.
    pub(crate) async fn run(mut self, shutdown: Shutdown) {
        loop {
            let next = match self {
                Shard::Open(service) => service.run(shutdown.clone()).await.map(Shard::Closed),
                Shard::Closed(closed) => closed.run(shutdown.clone()).await.map(Shard::reopened),
            };
            match next {
                Some(next) => self = next,
                None => return,
            }
        }
    }

    fn reopened(Reopened { context, storage, opened, waiter }: Reopened) -> Shard {
        let service = ShardService::new(context, storage, opened);
        // The caller finds the shard open when it gets the reply.
        if let Some(waiter) = waiter {
            let _ = waiter.send(Ok(()));
        }
        Shard::Open(Box::new(service))
    }
}
