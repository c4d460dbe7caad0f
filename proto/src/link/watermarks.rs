//! Divides a request with the watermarks of many shards.

use crate::generated::link::v1::Watermarks;
use crate::{BootId, EdgeId, ProducerId, ProducerMessage, Seq, ShardId};

impl Watermarks {
    /// Returns the message for each shard, or `None` if the request is malformed.
    pub fn messages(&self) -> Option<Vec<(ShardId, ProducerMessage)>> {
        if self.shards.len() != self.after.len() {
            return None;
        }
        let edge = EdgeId(self.edge[..].try_into().ok()?);
        let producer = ProducerId { edge, boot: BootId(self.boot[..].try_into().ok()?) };
        let watermark_ms = self.watermark_ms;
        let message = |(shard, after): (&u32, &u64)| {
            let shard = ShardId(u16::try_from(*shard).ok()?);
            Some((shard, ProducerMessage::Watermark { producer, after: Seq(*after), watermark_ms }))
        };
        self.shards.iter().zip(&self.after).map(message).collect()
    }
}
