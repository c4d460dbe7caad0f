//! Updates the files of the shards that this core leads, one shard at a time.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_proto::ShardId;
use tributary_raft::Cluster;

use crate::error::ExportError;
use crate::metrics::ParquetMetrics;
use crate::options::Options;
use crate::shard_table::ShardTable;

/// The longest delay before the service retries a failed update, or notices that the core leads
/// another shard.
const MAX_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub struct ParquetService {
    pub cluster: Cluster,
    pub options: Options,
    pub metrics: Arc<ParquetMetrics>,
}

impl ParquetService {
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move { Box::pin(self.update_forever()).await })
    }

    async fn update_forever(&self) {
        let ParquetService { cluster, options, metrics } = self;
        let mut due = vec![Instant::now(); cluster.store().shards().into()];
        loop {
            let mut failures = Vec::new();
            for (shard, due) in (0..cluster.store().shards()).map(ShardId).zip(&mut due) {
                let began = Instant::now();
                if began < *due {
                    continue;
                }
                match (ShardTable { cluster, options, metrics, shard }).update().await {
                    Ok(()) => {
                        *due = began + options.every;
                        metrics.shard_updates.add(1);
                    }
                    Err(ExportError::NotLeader) => {}
                    Err(error) => failures.push((shard, error)),
                }
            }
            metrics.failing_shards.set(failures.len() as u64);
            if let Some((shard, error)) = failures.first() {
                let failing_shards = failures.len();
                warn!(failing_shards, shard = shard.0, %error, "cannot update the table; trying again within a minute");
            }
            sleep(options.every.min(MAX_DELAY)).await;
        }
    }
}
