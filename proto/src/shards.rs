//! The edge's interface to the store. All communication between the two goes through it.

use async_trait::async_trait;

use crate::link::{EdgeProducers, ReportLoss, ShardProgress};
use crate::{Ack, EdgeId, ProducerMessage, ProposeError, ShardId};

#[async_trait]
pub trait Shards: Send + Sync + 'static {
    /// The number of shards. Waits until it is known: a new edge learns it from the first core that
    /// it reaches.
    async fn count(&self) -> u16;

    /// Proposes a message to a shard, and waits until it is durable. After an error the message may
    /// or may not be applied.
    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Result<Ack, ProposeError>;

    /// Proposes a batch range, that is, consecutive batches of one producer, at once and in order.
    /// Returns the responses to all of them, or none if batches have to be proposed one by one, as
    /// by default.
    async fn propose_batch_range(
        &self,
        _shard: ShardId,
        _batches: &[ProducerMessage],
    ) -> Vec<Result<Ack, ProposeError>> {
        Vec::new()
    }

    /// Whether messages travel over the link, where their bytes may cost money.
    fn is_remote(&self) -> bool {
        false
    }

    /// A shard's timeline, log length and backup progress as of its latest acknowledgement. The
    /// default is that of a shard without a backup, which is never rebuilt.
    fn progress(&self, _shard: ShardId) -> ShardProgress {
        ShardProgress::default()
    }

    /// What a shard knows about the producers of an edge. The default is that of a store which
    /// belongs to no cluster, and so records no losses.
    async fn producers(&self, _shard: ShardId, _edge: EdgeId) -> Result<EdgeProducers, String> {
        Ok(EdgeProducers::default())
    }

    /// Reports a data loss of an edge, and waits until the cluster has recorded it. The ids in the
    /// report need not be set.
    async fn report_loss(&self, _edge: EdgeId, _report: ReportLoss) -> Result<(), String> {
        Ok(())
    }
}
