//! A shard without open data: it is absent from this node, could not be opened, or is damaged. It
//! answers every request with the reason, and the other shards continue.
//!
//! If the disk could not be read, opening is tried again at intervals. Damaged data stays damaged
//! until all data of the shard is replaced. Then the shard continues as if it had just been opened.
//! A shard that has stopped at an entry which it cannot apply is opened again, as of its last
//! checkpoint, once an operator has skipped that entry.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tracing::{error, info};
use tributary_disk::{DiskError, ErrorKind};
use tributary_proto::ProposeError;
use tributary_runtime::Shutdown;

use crate::export::ExportError;
use crate::log_position::EntryId;
use crate::shard::task::context::Context;
use crate::shard::task::published_view::ShardFailure;
use crate::shard::task::request::{NOT_HERE, ReplaceShard, ShardRequest};
use crate::shard::task::shard_storage::{OpenShard, ShardStorage};

/// Time between two attempts to open the shard, or to delete the folders of an absent one.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct ClosedShard {
    context: Context,
    storage: ShardStorage,
    /// Why the shard has failed. `None` if it is absent from this node.
    failure: Option<ShardFailure>,
    /// The path of the shard's folder. Views that queries still hold share it.
    dir: Arc<str>,
    /// When to try again to open the shard, or to delete the old folders of an absent one. `None`
    /// if another attempt would change nothing.
    retry: Option<Instant>,
}

/// A shard that was closed, and whose data is open again.
pub(crate) struct Reopened {
    pub(crate) context: Context,
    pub(crate) storage: ShardStorage,
    pub(crate) opened: OpenShard,
    /// The reply channel of the request that replaced the shard's data, if that is why the shard is
    /// open again.
    pub(crate) waiter: Option<ReplaceReply>,
}

type ReplaceReply = oneshot::Sender<Result<(), ExportError>>;

impl ClosedShard {
    /// Makes a closed shard, and publishes its state. With an `error` the shard has failed, and
    /// without one it is absent.
    pub(crate) fn new(
        context: Context,
        storage: ShardStorage,
        dir: Arc<str>,
        error: Option<DiskError>,
        stopped_at: Option<EntryId>,
    ) -> Self {
        let mut shard = ClosedShard { context, storage, failure: None, dir, retry: None };
        shard.publish(error, stopped_at);
        if let Some(failure) = &shard.failure {
            error!(%failure, "the shard has failed; other shards continue");
        }
        shard
    }

    fn publish(&mut self, error: Option<DiskError>, stopped_at: Option<EntryId>) {
        let has_work = match &error {
            Some(error) => error.kind != ErrorKind::Corrupt,
            None => self.storage.has_old_folders(),
        };
        self.retry = has_work.then(|| Instant::now() + RETRY_INTERVAL);
        let shard = self.context.options.shard;
        self.failure = error.map(|error| ShardFailure { shard, error, stopped_at });
        drop(self.context.published.send_replace(self.failure.clone().map(Err)));
        self.context.replica.send_replace(None);
    }

    async fn try_again(&mut self) -> Option<OpenShard> {
        let found = if self.failure.is_some() {
            self.storage.find().await
        } else {
            self.storage.remove_old_folders().await;
            Ok(None)
        };
        if let Ok(Some(opened)) = found {
            return Some(opened);
        }
        self.publish(found.err(), None);
        None
    }

    /// Deletes the shard's data. After an error the shard stays failed until the next attempt to
    /// open it.
    pub(crate) async fn discard(&mut self) {
        let discarded = self.storage.discard(std::mem::replace(&mut self.dir, Arc::from(""))).await;
        self.publish(discarded.err(), None);
    }

    /// Runs until the shard can be opened. Returns `None` on shutdown, or if every handle was
    /// dropped.
    pub(crate) async fn run(mut self, shutdown: Shutdown) -> Option<Reopened> {
        let (opened, waiter) = loop {
            let retry = self.retry;
            let shard = self.context.options.shard;
            let stopped_at = self.failure.as_ref().and_then(|failure| failure.stopped_at);
            let consensus = self.context.consensus.clone();
            let is_due = async {
                match (stopped_at, retry) {
                    (Some(entry), _) => consensus.await_skipped(shard, entry).await,
                    (None, Some(retry)) => sleep_until(retry).await,
                    (None, None) => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = shutdown.requested() => return None,
                () = is_due => {
                    if let Some(opened) = self.try_again().await {
                        break (opened, None);
                    }
                }
                request = self.context.requests.recv() => {
                    if let Some((opened, waiter)) = self.handle_request(request?).await {
                        break (opened, Some(waiter));
                    }
                }
            }
        };
        if let Some(failure) = self.failure {
            info!(shard = failure.shard.0, "the shard is open again");
        }
        Some(Reopened { context: self.context, storage: self.storage, opened, waiter })
    }

    /// Answers a request, or replaces the shard's data. Replies may fail, since a caller may have
    /// gone away.
    async fn handle_request(&mut self, request: ShardRequest) -> Option<(OpenShard, ReplaceReply)> {
        let shard = self.context.options.shard;
        let reason = self.failure.as_ref().map_or(NOT_HERE.to_owned(), ToString::to_string);
        let unavailable = ProposeError::Unavailable { shard, reason };
        match request {
            ShardRequest::Apply(request) => drop(request.reply.send(Err(unavailable))),
            ShardRequest::Export(export) => drop(export.reply.send(Err(unavailable))),
            ShardRequest::Scrub(_, waiter) => drop(waiter.send(Err(unavailable))),
            ShardRequest::Discard => self.discard().await,
            // A closed shard holds nothing in memory, so there is nothing to write.
            ShardRequest::LogIsFull | ShardRequest::LogIsDamaged(_) => {}
            ShardRequest::Checkpoint(waiter) => drop(waiter.send(Ok(()))),
            ShardRequest::AwaitCompaction(waiter) => _ = waiter.send(()),
            ShardRequest::Replace(ReplaceShard { import, metadata, reply }) => {
                match self.storage.replace(import, metadata, self.dir.clone()).await {
                    Ok(opened) => return Some((opened, reply)),
                    Err(error) => drop(reply.send(Err(error))),
                }
                if self.failure.is_none() {
                    self.publish(None, None);
                }
            }
        }
        None
    }
}
