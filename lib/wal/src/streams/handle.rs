//! The handle with which tasks write to streams.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tributary_runtime::{Budget, NamedBudget, Permit};

use super::staging::RECORD_BYTES;
use super::{Index, MetadataKey, Result, StreamError, StreamId, StreamOp, StreamReader};

/// The bytes that each operation counts against the limit of the queue, besides those of its
/// records.
const OP_BYTES: usize = 256;

#[derive(Clone)]
pub struct StreamsHandle {
    pub(super) requests: mpsc::UnboundedSender<StreamRequest>,
    pub(super) compactions: mpsc::Sender<oneshot::Sender<Result<()>>>,
    /// The budget for the bytes in the queue. Each request holds its share, which bounds the
    /// channel.
    pub(super) queue_bytes: Budget,
    pub(super) reader: StreamReader,
}

pub(super) struct StreamRequest {
    pub(super) op: StreamOp,
    /// The channel for the result. It is `None` for a lazy operation, for which no caller waits.
    pub(super) answer: Option<oneshot::Sender<Result<()>>>,
    /// The request's share of the queue. A lazy operation returns it as soon as it is taken from
    /// the queue: it may stay unwritten until another operation needs a sync, and that one may be
    /// waiting for the whole queue.
    pub(super) _permit: Option<Permit>,
}

impl StreamRequest {
    pub(super) fn bytes(&self) -> usize {
        op_bytes(&self.op)
    }
}

fn op_bytes(op: &StreamOp) -> usize {
    OP_BYTES + RECORD_BYTES * op.records() + op.payload_bytes()
}

/// The pending result of an operation that is in the log's queue. Its order relative to other
/// operations is already fixed.
#[must_use = "an operation is not durable before it is acked"]
pub struct Ack(oneshot::Receiver<Result<()>>);

impl Ack {
    /// Waits until the operation is durable or has failed. Dropping the future does not cancel the
    /// operation.
    pub async fn synced(self) -> Result<()> {
        self.0.await.map_err(|_| StreamError::Stopped)?
    }
}

impl StreamsHandle {
    pub fn reader(&self) -> &StreamReader {
        &self.reader
    }

    pub fn budget(&self) -> NamedBudget {
        self.queue_bytes.named("raft_log_queue_bytes")
    }

    /// Waits for space in the queue, and adds the operation after all earlier ones. A writer may
    /// have several operations of a stream in the queue: if an append fails, the later ones do not
    /// continue the stream and fail as well. The exception is a stream without records, which may
    /// begin at any index, so wait for its first append.
    pub async fn enqueue(&self, op: StreamOp) -> Result<Ack> {
        let (answer, answered) = oneshot::channel();
        self.send(op, Some(answer)).await?;
        Ok(Ack(answered))
    }

    pub async fn append(&self, stream: StreamId, first: Index, records: Vec<Bytes>) -> Result<()> {
        self.durably(StreamOp::Append { stream, first, records }).await
    }

    pub async fn truncate(&self, stream: StreamId, from: Index) -> Result<()> {
        self.durably(StreamOp::Truncate { stream, from }).await
    }

    pub async fn purge(&self, stream: StreamId, before: Index) -> Result<()> {
        self.durably(StreamOp::Purge { stream, before }).await
    }

    /// Purges without a sync of its own: the purge is written together with the next other
    /// operation, or when the log needs space. A crash before that may bring the purged records
    /// back.
    pub async fn purge_lazily(&self, stream: StreamId, before: Index) -> Result<()> {
        self.send(StreamOp::Purge { stream, before }, None).await
    }

    pub async fn restart(&self, stream: StreamId, next: Index) -> Result<()> {
        self.durably(StreamOp::Restart { stream, next }).await
    }

    pub async fn put_metadata(
        &self,
        stream: StreamId,
        key: MetadataKey,
        value: Bytes,
    ) -> Result<()> {
        self.durably(StreamOp::PutMetadata { stream, key, value }).await
    }

    pub async fn drop_stream(&self, stream: StreamId) -> Result<()> {
        self.durably(StreamOp::Drop { stream }).await
    }

    /// Drops a stream without a sync of its own, like [`purge_lazily`](Self::purge_lazily). A crash
    /// may bring it back.
    pub async fn drop_lazily(&self, stream: StreamId) -> Result<()> {
        self.send(StreamOp::Drop { stream }, None).await
    }

    /// Frees the space of the last segments too, if the log has nearly no live records.
    pub async fn compact(&self) -> Result<()> {
        let (answer, answered) = oneshot::channel();
        self.compactions.send(answer).await.map_err(|_| StreamError::Stopped)?;
        Ack(answered).synced().await
    }

    async fn durably(&self, op: StreamOp) -> Result<()> {
        self.enqueue(op).await?.synced().await
    }

    async fn send(&self, op: StreamOp, answer: Option<oneshot::Sender<Result<()>>>) -> Result<()> {
        // An operation that is larger than the queue waits until the queue is empty.
        let _permit = Some(self.queue_bytes.acquire(op_bytes(&op)).await);
        let request = StreamRequest { op, answer, _permit };
        self.requests.send(request).map_err(|_| StreamError::Stopped)
    }
}
