//! The edge's interface to the store. All communication between the two goes through it.

use async_trait::async_trait;

use crate::link::ShardProgress;
use crate::{Ack, ProducerMessage, ProposeError, ShardId};

#[async_trait]
pub trait Shards: Send + Sync + 'static {
    /// The number of shards. Waits until it is known: a new edge learns it from the first core that
    /// it reaches.
    async fn count(&self) -> u16;

    /// Proposes a message to a shard, and waits until it is durable. After an error the message may
    /// or may not be applied.
    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError>;

    /// How far a shard was at its latest acknowledgement. The default is that of a shard without a
    /// backup, which is never rebuilt.
    fn progress(&self, _shard: ShardId) -> ShardProgress {
        ShardProgress::default()
    }
}
