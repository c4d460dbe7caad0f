//! Where the shard's task keeps its writer, and what waits for the writer's results.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tributary_proto::ProposeError;

use crate::shard::model::checkpoint::WrittenCheckpoint;
use crate::shard::model::error::ShardError;
use crate::shard::model::scrub_page::ScrubPage;
use crate::shard::task::request::{ExportRequest, ScrubReply};
use crate::shard::writer::Writer;

/// The state of a shard's writer: idle, or working in a task of its own.
pub(crate) enum WriterSlot {
    Idle(Box<Writer>),
    Busy(JoinHandle<(Box<Writer>, WriterResult)>),
    /// The writer has been taken out. That is only so while the slot changes between idle and busy,
    /// or while the shard closes.
    Gone,
}

pub(crate) enum WriterResult {
    Checkpoint(Result<WrittenCheckpoint, ShardError>),
    /// The result of a step of compaction: whether it wrote anything.
    Compacted(Result<bool, ShardError>),
    Scrubbed(Result<ScrubPage, ShardError>, ScrubReply),
    Exported,
}

/// A caller that waits for a checkpoint.
pub(crate) enum CheckpointWaiter {
    Checkpoint(oneshot::Sender<Result<(), ProposeError>>),
    Export(ExportRequest),
}

/// The backoff after the first failed checkpoint.
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The initial backoff between attempts to reopen the database while a query still uses the old
/// one.
pub(crate) const REOPEN_BACKOFF: Duration = Duration::from_millis(20);
/// The maximum backoff, after repeated failures. Each attempt encodes the whole head before it
/// fails.
pub(crate) const MAX_BACKOFF: Duration = Duration::from_secs(16);

impl WriterSlot {
    /// When the next step of compaction is due. `None` while the writer is busy, or has no work.
    pub(crate) fn compaction_due(&self) -> Option<Instant> {
        if let WriterSlot::Idle(writer) = self { writer.compaction_due() } else { None }
    }

    pub(crate) fn is_lagging(&self) -> bool {
        matches!(self, WriterSlot::Idle(writer) if writer.is_lagging())
    }

    /// Waits until the writer has finished its work, and drops the writer and its result.
    pub(crate) async fn abandon(&mut self) {
        if let WriterSlot::Busy(work) = std::mem::replace(self, WriterSlot::Gone) {
            drop(work.await);
        }
    }

    /// Waits for the result of the writer's current work. Never returns while the writer is idle.
    pub(crate) async fn ended(&mut self) -> (Box<Writer>, WriterResult) {
        match self {
            WriterSlot::Busy(work) => work.await.expect("a writer does not panic"),
            WriterSlot::Idle(_) | WriterSlot::Gone => std::future::pending().await,
        }
    }
}

impl WriterResult {
    pub(crate) fn error(&self) -> Option<&ShardError> {
        match self {
            WriterResult::Checkpoint(done) => done.as_ref().err(),
            WriterResult::Compacted(done) => done.as_ref().err(),
            WriterResult::Scrubbed(done, _) => done.as_ref().err(),
            WriterResult::Exported => None,
        }
    }
}
