//! A shard that could not be opened, or whose data is damaged. It answers every request with the reason, and the
//! other shards continue.
//!
//! If the disk could not be read, opening is tried again at intervals. Damaged data stays damaged until all data of
//! the shard is replaced. Then the shard continues as if it had just been opened.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tracing::{error, info};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_proto::{ProposeError, Shutdown};

use crate::export::ExportError;
use crate::shard::task::context::{Context, ShardFailure};
use crate::shard::task::request::{ReplaceMode, ReplaceShard, ShardRequest};
use crate::shard::task::shard_storage::{OpenShard, ShardStorage};

/// Time between two attempts to open the shard.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct FailedShard {
    context: Context,
    storage: ShardStorage,
    failure: ShardFailure,
    /// The path of the shard's folder. Views that queries still hold share it.
    dir: Arc<str>,
    /// When to try again. `None` if the data is damaged, so that another attempt would fail too.
    retry: Option<Instant>,
}

/// A shard that had failed, and whose data is open again.
pub(crate) struct Reopened {
    pub(crate) context: Context,
    pub(crate) storage: ShardStorage,
    pub(crate) opened: OpenShard,
    /// The caller that had the data replaced, if any.
    pub(crate) waiter: Option<ReplaceReply>,
}

type ReplaceReply = oneshot::Sender<Result<(), ExportError>>;

impl FailedShard {
    pub(crate) fn new(
        context: Context,
        storage: ShardStorage,
        dir: Arc<str>,
        error: DiskError,
    ) -> Self {
        let failure = ShardFailure { shard: context.options.shard, error };
        error!(%failure, "the shard has failed; other shards continue");
        let mut shard = FailedShard { context, storage, failure, dir, retry: None };
        shard.publish();
        shard
    }

    fn publish(&mut self) {
        let is_damaged = self.failure.error.kind == ErrorKind::Corrupt;
        self.retry = (!is_damaged).then(|| Instant::now() + RETRY_INTERVAL);
        self.context.replica.send_replace(None);
        drop(self.context.published.send_replace(Err(self.failure.clone())));
    }

    /// Runs until the shard can be opened. Returns `None` on shutdown, or if every handle was dropped.
    pub(crate) async fn run(mut self, shutdown: Shutdown) -> Option<Reopened> {
        let (opened, waiter) = loop {
            let retry = self.retry;
            tokio::select! {
                biased;
                () = shutdown.requested() => return None,
                () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {
                    match self.storage.find().await {
                        Ok(opened) => break (opened, None),
                        Err(error) => self.failure.error = error,
                    }
                    self.publish();
                }
                request = self.context.requests.recv() => {
                    if let Some((opened, waiter)) = self.answer(request?).await {
                        break (opened, Some(waiter));
                    }
                }
            }
        };
        info!(shard = self.failure.shard.0, "the shard is open again");
        Some(Reopened { context: self.context, storage: self.storage, opened, waiter })
    }

    /// Answers a request, or replaces the shard's data. Replies may fail, since a caller may have gone away.
    async fn answer(&mut self, request: ShardRequest) -> Option<(OpenShard, ReplaceReply)> {
        let (shard, reason) = (self.failure.shard, self.failure.to_string());
        let unavailable = ProposeError::Unavailable { shard, reason };
        match request {
            ShardRequest::Apply(request) => drop(request.answer.send(Err(unavailable))),
            ShardRequest::Export(export) => drop(export.answer.send(Err(unavailable))),
            ShardRequest::Scrub(_, waiter) => drop(waiter.send(Err(unavailable))),
            // A failed shard holds nothing in memory, so there is nothing to write.
            ShardRequest::LogIsFull | ShardRequest::LogIsDamaged(_) => {}
            ShardRequest::Checkpoint(waiter) => drop(waiter.send(Ok(()))),
            ShardRequest::Replace(ReplaceShard {
                mode: ReplaceMode::OnlyIfFailed, answer, ..
            }) if self.failure.error.kind != ErrorKind::Corrupt => {
                let reason = self.failure.error.to_string();
                drop(answer.send(Err(ExportError::MayBeIntact { shard, reason })));
            }
            ShardRequest::Replace(ReplaceShard { import, mode, answer }) => {
                let dir = self.dir.clone();
                match self.storage.replace(import, mode, dir).await {
                    Ok(opened) => return Some((opened, answer)),
                    Err(error) => drop(answer.send(Err(error))),
                }
            }
        }
        None
    }
}
