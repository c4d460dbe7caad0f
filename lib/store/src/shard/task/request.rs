//! The requests to a shard's proposer and to its task.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tributary_model::{GroupId, Tenant};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_runtime::Permit;
use tributary_wal::Index;
use tributary_wal::streams::{MetadataKey, StreamId};

use crate::command::{RuleWrite, ShardCommand, TimestampedCommand};
use crate::delete::DeleteRequest;
use crate::export::{ExportError, Import};
use crate::family::commit::CheckpointRow;
use crate::shard::apply::log_entry::CommandResponse;
use crate::shard::model::scrub_page::{ScrubCursor, ScrubPage};
use crate::shard::read::find::DeleteCandidates;

pub(crate) enum ProposerRequest {
    Proposal(Proposal),
    Delete(Arc<DeleteRequest>, Option<DeleteCandidates>, oneshot::Sender<CommandResponse>),
    ExpireSeries(Tenant, Vec<GroupId>, oneshot::Sender<CommandResponse>),
    /// A request for the shard's task, which gets it after everything that was proposed before.
    Forward(ShardRequest),
}

pub(crate) struct Proposal {
    pub(crate) command: TimestampedCommand,
    pub(crate) reply: oneshot::Sender<Result<Ack, ProposeError>>,
    pub(crate) _queue_permit: Permit,
}

pub(crate) enum ShardRequest {
    Apply(ApplyRequest),
    /// Asks for a checkpoint, since the log has no free space.
    LogIsFull,
    /// Makes the shard fail, since log entries that it has not applied cannot be read.
    LogIsDamaged(String),
    Checkpoint(oneshot::Sender<Result<(), ProposeError>>),
    /// A request that gets its reply once no step of compaction is due.
    AwaitCompaction(oneshot::Sender<()>),
    Scrub(ScrubCursor, ScrubReply),
    Export(ExportRequest),
    Replace(ReplaceShard),
    /// Tells the shard to delete its data, since other nodes hold all its replicas now.
    Discard,
}

/// Entries that the shard's task is to apply.
pub(crate) struct ApplyRequest {
    pub(crate) stream: StreamId,
    pub(crate) until: Index,
    pub(crate) reply: oneshot::Sender<Result<Vec<Vec<CommandResponse>>, ProposeError>>,
}

/// A request to export the shard's files into a folder, after a checkpoint.
pub(crate) struct ExportRequest {
    pub(crate) dir: String,
    pub(crate) reply: oneshot::Sender<Result<CheckpointRow, ProposeError>>,
}

/// A request to replace all data of the shard by an export, or by nothing.
pub(crate) struct ReplaceShard {
    pub(crate) import: Option<Import>,
    /// The metadata of the new log.
    pub(crate) metadata: Vec<(MetadataKey, Bytes)>,
    pub(crate) reply: oneshot::Sender<Result<(), ExportError>>,
}

pub(crate) type ScrubReply = oneshot::Sender<Result<ScrubPage, ProposeError>>;

/// The error text for a shard of which only other nodes have replicas.
pub(crate) const NOT_HERE: &str = "this core has no replica of the shard";

/// The maximum number of requests in a queue of a shard.
pub(crate) const MAX_REQUESTS: usize = 256;

pub(crate) fn payload_bytes(command: &ShardCommand) -> usize {
    match command {
        ShardCommand::FromEdge(message) => message.payload_bytes(),
        ShardCommand::FromEvaluator {
            write: RuleWrite::Samples(payload) | RuleWrite::Corrections(payload),
            ..
        } => payload.len(),
        ShardCommand::DeleteCommand(delete)
        | ShardCommand::FromEvaluator { write: RuleWrite::Delete(delete), .. } => delete.bytes(),
        ShardCommand::ExpireSeries(expired) => expired.groups.len() * size_of::<u128>(),
        ShardCommand::SetRetention(_)
        | ShardCommand::SuspendProducers { .. }
        | ShardCommand::ExpireProducers { .. } => 0,
    }
}

/// Sends a request with a channel for its reply, and waits for the reply.
pub(crate) async fn ask<R, T>(
    shard: ShardId,
    queue: &mpsc::Sender<R>,
    request: impl FnOnce(oneshot::Sender<T>) -> R,
) -> Result<T, ProposeError> {
    let (reply, replied) = oneshot::channel();
    queue.send(request(reply)).await.map_err(|_| stopped(shard))?;
    replied.await.map_err(|_| stopped(shard))
}

pub(super) fn stopped(shard: ShardId) -> ProposeError {
    ProposeError::Unavailable { shard, reason: "the store has stopped".into() }
}
