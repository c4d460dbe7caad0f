//! Answers other cores' questions about the shards of this one.

use async_trait::async_trait;
use bytes::Bytes;
use tributary_api::Workers;
use tributary_memory::CountedQuery;
use tributary_proto::ShardId;
use tributary_query::span_series::SpanSeries;
use tributary_raft::ShardReader;

/// Reads shards of this core for others. The core that asks has admitted the query.
pub(crate) struct Reader {
    pub(crate) series: SpanSeries,
    pub(crate) workers: Workers,
}

#[async_trait]
impl ShardReader for Reader {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, String> {
        let series = self.series.clone();
        let read = async move { series.answer_node(&shards, &request).await.map(Bytes::from) };
        self.workers.run(CountedQuery::new(read)).await
    }
}
