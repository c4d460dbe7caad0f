//! What a core reports about its part of the table.

use tributary_runtime::metrics;

metrics! {
    #[derive(Default)]
    pub struct ParquetMetrics {
        /// Parquet files that this core has written or replaced.
        Counter "tributary_parquet_export_files_written_total" => pub files_written;
        /// Size of the Parquet files that this core has written or replaced.
        Counter "tributary_parquet_export_written_bytes_total" => pub bytes_written;
        /// Times that this core has brought all files of a shard up to date, whether or not any had
        /// changed.
        Counter "tributary_parquet_export_shard_updates_total" => pub shard_updates;
        /// Shards that this core leads, and whose last update failed. The log has the reason.
        Gauge "tributary_parquet_export_failing_shards" => pub failing_shards;
    }
}
