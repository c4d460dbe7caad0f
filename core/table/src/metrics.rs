//! What a core reports about its part of the table.

use tributary_proto::{Counter, Gauge, Metric};

#[derive(Default)]
pub struct TableMetrics {
    pub files_written: Counter,
    pub bytes_written: Counter,
    pub shard_updates: Counter,
    pub failing_shards: Gauge,
}

impl TableMetrics {
    pub fn collect(&self) -> Vec<Metric> {
        vec![
            self.files_written.metric(
                "tributary_table_files_written_total",
                "Parquet files that this core has written or replaced.",
            ),
            self.bytes_written
                .metric("tributary_table_written_bytes_total", "Size of those Parquet files."),
            self.shard_updates.metric(
                "tributary_table_shard_updates_total",
                "Times that this core has brought all files of a shard up to date.",
            ),
            self.failing_shards.metric(
                "tributary_table_failing_shards",
                "Shards that this core leads, and whose last update of the table failed.",
            ),
        ]
    }
}
