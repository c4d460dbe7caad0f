//! Access to a shard from other tasks: a request queue, limited by the bytes of the commands in it,
//! and the current view. If the queue is full, callers wait (backpressure).

use std::sync::Arc;

use tokio::sync::{mpsc, oneshot, watch};
use tributary_model::{GroupId, Tenant};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_runtime::{Budget, NamedBudget};

use crate::command::TimestampedCommand;
use crate::delete::DeleteRequest;
use crate::family::commit::CheckpointRow;
use crate::shard::model::scrub_page::{ScrubCursor, ScrubPage};
use crate::shard::model::view::View;
use crate::shard::task::published_view::{PublishedView, ShardFailure};
use crate::shard::task::request::{
    ExportRequest, MAX_REQUESTS, Proposal, ProposerRequest, ShardRequest, ask, payload_bytes,
    stopped,
};

/// The maximum memory of one shard's queued commands, in bytes. A larger command is queued alone.
const MAX_QUEUE_BYTES: usize = 16 << 20;
/// Memory of a queued command without its payload, in bytes.
const COMMAND_BYTES: usize = 256;

/// A cheap handle through which other tasks send requests to one shard, and get its current view.
#[derive(Clone)]
pub struct ShardHandle {
    shard: ShardId,
    proposals: mpsc::Sender<ProposerRequest>,
    requests: mpsc::Sender<ShardRequest>,
    queue_bytes: Budget,
    published: watch::Receiver<PublishedView>,
}

impl ShardHandle {
    pub(crate) fn new(
        shard: ShardId,
        published: watch::Receiver<PublishedView>,
    ) -> (Self, mpsc::Receiver<ProposerRequest>, mpsc::Receiver<ShardRequest>) {
        let (proposals, proposed) = mpsc::channel(MAX_REQUESTS);
        let (requests, received) = mpsc::channel(MAX_REQUESTS);
        let queue_bytes = Budget::new(MAX_QUEUE_BYTES);
        (ShardHandle { shard, proposals, requests, queue_bytes, published }, proposed, received)
    }

    pub(crate) fn published(&self) -> &watch::Receiver<PublishedView> {
        &self.published
    }

    pub(crate) fn budget(&self) -> NamedBudget {
        self.queue_bytes.named("shard_queue_bytes")
    }

    /// Whether the node has a replica of the shard.
    pub(crate) fn is_here(&self) -> bool {
        self.published.borrow().is_some()
    }

    pub(crate) fn requests(&self) -> &mpsc::Sender<ShardRequest> {
        &self.requests
    }

    /// Proposes a command: waits for capacity in the queue, then for the acknowledgement. Dropping
    /// the future does not withdraw the command.
    pub(crate) async fn propose(&self, command: TimestampedCommand) -> Result<Ack, ProposeError> {
        self.enqueue(command).await.await
    }

    /// Waits until the command is in the queue. Returns a future for its acknowledgement.
    pub(crate) async fn enqueue(
        &self,
        command: TimestampedCommand,
    ) -> impl Future<Output = Result<Ack, ProposeError>> + use<> {
        let bytes = COMMAND_BYTES + payload_bytes(&command.command);
        let _queue_permit = self.queue_bytes.acquire(bytes).await;
        let (reply, replied) = oneshot::channel();
        let proposal = Proposal { command, reply, _queue_permit };
        // If the store has stopped, this drops the sender of the reply.
        let _ = self.proposals.send(ProposerRequest::Proposal(proposal)).await;
        let shard = self.shard;
        async move { replied.await.map_err(|_| stopped(shard))? }
    }

    /// Writes a checkpoint with everything that was proposed before this call.
    pub async fn checkpoint(&self) -> Result<(), ProposeError> {
        self.ask_task(ShardRequest::Checkpoint).await?
    }

    /// Deletes matching data that was proposed before this call. Returns `Duplicate` if a delete
    /// with this id has already been applied.
    pub async fn delete(&self, deletion: Arc<DeleteRequest>) -> Result<Ack, ProposeError> {
        // If this fails, the proposer searches itself and returns the error.
        let candidates = match self.view() {
            Some(Ok(view)) => view.find_delete_candidates(&deletion).await.ok(),
            Some(Err(_)) | None => None,
        };
        self.ask(|reply| ProposerRequest::Delete(deletion, candidates, reply)).await?
    }

    /// Expires those of the given groups of which no data is retained.
    pub(crate) async fn expire_series(
        &self,
        tenant: Tenant,
        groups: Vec<GroupId>,
    ) -> Result<Ack, ProposeError> {
        self.ask(|reply| ProposerRequest::ExpireSeries(tenant, groups, reply)).await?
    }

    /// Checks a page of rows for damage, once the writer has no more urgent work.
    pub(crate) async fn scrub(&self, cursor: ScrubCursor) -> Result<ScrubPage, ProposeError> {
        self.ask_task(|reply| ShardRequest::Scrub(cursor, reply)).await?
    }

    /// Writes a checkpoint, and waits until no step of compaction is due.
    pub(crate) async fn compact(&self) -> Result<(), ProposeError> {
        self.ask_task(ShardRequest::Checkpoint).await??;
        self.ask_task(ShardRequest::AwaitCompaction).await
    }

    /// Writes an export into the new folder `dir`. It contains at least everything acknowledged
    /// before this call. Returns the checkpoint that it contains.
    pub(crate) async fn export(&self, dir: String) -> Result<CheckpointRow, ProposeError> {
        self.ask_task(|reply| ShardRequest::Export(ExportRequest { dir, reply })).await?
    }

    /// Sends a request to the shard's task, which handles it after everything that was proposed
    /// before, and waits for the reply.
    async fn ask_task<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> ShardRequest,
    ) -> Result<T, ProposeError> {
        self.ask(|reply| ProposerRequest::Forward(request(reply))).await
    }

    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> ProposerRequest,
    ) -> Result<T, ProposeError> {
        ask(self.shard, &self.proposals, request).await
    }

    /// The current view. It contains at least everything acknowledged before this call. `None` if
    /// the node has no replica of the shard.
    pub fn view(&self) -> Option<Result<View, ShardFailure>> {
        self.published.borrow().clone()
    }

    pub(crate) fn unavailable(&self, reason: impl ToString) -> ProposeError {
        ProposeError::Unavailable { shard: self.shard, reason: reason.to_string() }
    }
}
