//! The interface between the reader of a source and the brokers.

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use tributary_time::Timestamp;

use crate::error::KafkaError;

/// Creates a consumer, which subscribes to the topics of its source in the background.
pub(crate) type Subscribe =
    Box<dyn Fn() -> Result<Box<dyn KafkaConsumer>, KafkaError> + Send + Sync>;

/// A member of a consumer group.
///
/// It reports its rebalances, its errors, and that it works to a
/// [`SourceStatus`](crate::SourceStatus). Partitions are
/// assigned and revoked only while [`receive`](Self::receive) is polled. After a rebalance, each
/// partition continues from its committed offset.
#[async_trait]
pub trait KafkaConsumer: Send + Sync {
    /// Waits for the next message or error. No message is lost if the future is dropped.
    async fn receive(&self) -> Received;

    /// The topics and the numbers of the partitions that are assigned to this member.
    fn assignment(&self) -> Vec<(String, i32)>;

    /// Pauses or resumes a partition. Nothing is received from a paused partition, not even the
    /// messages and errors that were already fetched. It resumes after the last received message.
    fn set_paused(&self, topic: &str, partition: i32, is_paused: bool) -> Result<(), KafkaError>;

    /// Commits `next` as the first offset that is still needed. That happens in the background, and
    /// at the latest before the partition is revoked.
    fn commit(&self, topic: &str, partition: i32, next: u64) -> Result<(), KafkaError>;

    /// Commits the offset 0 for a partition. [`commit`](Self::commit) cannot do that, since it
    /// never lowers an offset.
    fn reset_commit(&self, topic: &str, partition: i32) -> Result<(), KafkaError>;

    /// Makes `offset` the next message that is received from a partition.
    fn seek(&self, topic: &str, partition: i32, offset: u64) -> Result<(), KafkaError>;

    /// Closes the consumer: it sends its last commits in the background, and reports no status from
    /// then on. The future does not end while no broker responds, and may be dropped.
    fn close(self: Box<Self>) -> BoxFuture<'static, ()>;
}

#[derive(Debug)]
pub enum Received {
    Message(KafkaMessage),
    /// The next batch of some partition is damaged, or too large to decompress. The consumer
    /// reports this again and again, until the partition is paused or its position has moved past
    /// the batch.
    Undecodable {
        first_offset: u64,
    },
    /// The consumer has reported another error.
    Error,
}

#[derive(Clone, Debug)]
pub struct KafkaMessage {
    pub topic: String,
    pub partition: i32,
    pub offset: u64,
    /// The message's timestamp, or the epoch if it has none.
    pub time: Timestamp,
    pub body: Bytes,
}
