//! What a shard knows about the producers of one edge.

use crate::generated::link::v1::{EdgeProducers, OpenProducer};
use crate::{BootId, EdgeId, ProducerId};

impl OpenProducer {
    pub fn id(&self, edge: EdgeId) -> ProducerId {
        ProducerId { edge, boot: BootId(self.boot.to_be_bytes()) }
    }
}

impl EdgeProducers {
    /// The time up to which the shard has all data of the edge, if it has heard of that edge.
    pub fn complete_to_ms(&self) -> Option<i64> {
        let open_watermarks = self.open.iter().filter_map(|producer| producer.watermark_ms);
        open_watermarks.min().or(self.closed_to_ms)
    }
}
