//! Opens a shard, and runs it through its changes between open and failed.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tributary_journal::disk::Disk;
use tributary_journal::log::streams::StreamsHandle;
use tributary_proto::{ShardId, Shutdown};

use crate::metrics::StoreMetrics;
use crate::shard::model::options::ShardOptions;
use crate::shard::task::context::{Context, ShardFailure};
use crate::shard::task::failed::{FailedShard, Reopened};
use crate::shard::task::handle::ShardHandle;
use crate::shard::task::replica::ReplicaState;
use crate::shard::task::request::ProposerRequest;
use crate::shard::task::service::ShardService;
use crate::shard::task::shard_storage::ShardStorage;
use crate::shard::task::writer_permits::WriterPermits;

/// A shard of a store: open, or failed.
pub(crate) enum Shard {
    Open(Box<ShardService>),
    Failed(Box<FailedShard>),
}

/// What others use of a shard.
pub(crate) struct ShardChannels {
    pub(crate) handle: ShardHandle,
    /// For the shard's proposer.
    pub(crate) proposals: mpsc::Receiver<ProposerRequest>,
    pub(crate) replica_state: watch::Receiver<Option<ReplicaState>>,
}

impl ShardChannels {
    /// For a shard of which only other nodes have replicas. Nothing answers requests to its task.
    pub(crate) fn elsewhere(shard: ShardId) -> Self {
        let (handle, proposals, _) = ShardHandle::new(shard, None);
        ShardChannels { handle, proposals, replica_state: watch::channel(None).1 }
    }
}

impl Shard {
    /// Opens the shard. If that fails, the result is a failed shard, which reports the reason.
    pub(crate) async fn open(
        disk: Arc<dyn Disk>,
        streams: StreamsHandle,
        options: ShardOptions,
        permits: WriterPermits,
        metrics: Arc<StoreMetrics>,
    ) -> (Shard, ShardChannels) {
        let mut storage = ShardStorage::new(disk, streams, options.shard);
        let found = storage.find().await;
        let initial = match &found {
            Ok(opened) => Ok(opened.state.view.clone()),
            Err(error) => Err(ShardFailure { shard: options.shard, error: error.clone() }),
        };
        let (published, watching) = watch::channel(initial);
        let (handle, proposals, requests) = ShardHandle::new(options.shard, Some(watching));
        let (replica, replica_state) = watch::channel(None);
        let context = Context { options, requests, published, replica, permits, metrics };
        let shard = match found {
            Ok(opened) => Shard::Open(Box::new(ShardService::new(context, storage, opened))),
            Err(error) => {
                // There are no views of a shard that was never opened.
                let dir = Arc::from("");
                Shard::Failed(Box::new(FailedShard::new(context, storage, dir, error)))
            }
        };
        (shard, ShardChannels { handle, proposals, replica_state })
    }

    /// Runs until `shutdown` is requested or every handle is dropped. Commands that are being applied are finished
    /// first.
    pub(crate) async fn run(mut self, shutdown: Shutdown) {
        loop {
            let next = match self {
                Shard::Open(service) => service.run(shutdown.clone()).await.map(Shard::Failed),
                Shard::Failed(failed) => failed.run(shutdown.clone()).await.map(Shard::reopened),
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
        waiter.map(|waiter| waiter.send(Ok(())));
        Shard::Open(Box::new(service))
    }
}
