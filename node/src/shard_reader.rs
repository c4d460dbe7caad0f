//! Answers other cores' questions about the shards of this one.

use async_trait::async_trait;
use bytes::Bytes;
use tributary_proto::ShardId;
use tributary_query::span_series::SpanSeries;
use tributary_raft::ShardReader;

/// Reads shards of this core for others.
pub(crate) struct Reader(pub(crate) SpanSeries);

#[async_trait]
impl ShardReader for Reader {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, String> {
        self.0.answer_node(&shards, &request).await.map(Bytes::from)
    }
}
