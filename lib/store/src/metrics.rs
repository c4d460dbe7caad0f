//! Metrics of a store, summed over its shards.

use tributary_model::Tenant;
use tributary_proto::{Ack, ProposeError};
use tributary_runtime::{Counter, Gauge, Histogram, Metric, metric_specs, metrics};
use tributary_wal::streams::Usage;

use crate::run::{Content, RunList, SeriesKind, Stream};

metrics! {
    #[derive(Debug, Default)]
    pub struct StoreMetrics {
        /// Messages from edges to shards, by the shard's response.
        Counter "tributary_store_entries_total" by "outcome" {
            pub applied = "applied",
            pub duplicates = "duplicate",
            pub resends = "out_of_sequence",
            pub forked = "digest_mismatch",
            pub closed = "producer_closed",
            pub malformed = "malformed",
            pub unavailable = "unavailable",
        };
        /// Checkpoints, in which a shard writes its data from memory to RocksDB.
        Counter "tributary_store_checkpoints_total" => pub checkpoints;
        /// Failed checkpoints. The data stays in the Raft log, and the shard tries again.
        Counter "tributary_store_checkpoint_failures_total" => pub checkpoint_failures;
        /// Data in memory that no checkpoint has written yet.
        Gauge "tributary_store_head_bytes" => pub head_bytes;
        /// Memory used to remember which label sets and series are in the index of each day.
        Gauge "tributary_store_active_series_bytes" => pub active_series_bytes;
        /// Memory of the cache for the label index. Its limit is a
        /// [share of `memory`](../guides/memory.md#budgets).
        Gauge "tributary_store_index_cache_bytes" => pub index_cache_bytes;
        /// Memory of the catalogue, which describes all stored data. It grows with the tenants and
        /// with the days that are retained.
        Gauge "tributary_store_catalogue_bytes" => pub catalogue_bytes;
        /// Label sets whose counters were removed, because all their data had expired.
        Counter "tributary_store_series_expired_total" => pub series_expired;
        /// Compaction steps, which merge, downsample or delete stored data.
        Counter "tributary_store_compactions_total" => pub compactions;
        /// Bytes that checkpoints and compaction have written to RocksDB, before its compression.
        Counter "tributary_store_written_bytes_total" => pub written_bytes;
        /// Size of the stored data, before RocksDB compresses it. `sums` are by minutes, five
        /// minutes, hours, days and months, and `rollups` take the place of expired `windows`.
        /// `operation_sums` includes their index.
        Gauge "tributary_store_data_bytes" by "content" {
            pub label_set_windows = "label_set_windows",
            pub label_set_sums = "label_set_sums",
            pub label_set_rollups = "label_set_rollups",
            pub aggregate_windows = "aggregate_windows",
            pub aggregate_sums = "aggregate_sums",
            pub aggregate_rollups = "aggregate_rollups",
            pub operation_sums = "operation_sums",
            pub samples_bytes = "samples",
            pub exemplars_bytes = "exemplars",
            pub index_bytes = "index",
        };
        /// Times that a shard was reopened after a failed disk write.
        Counter "tributary_store_reopened_total" => pub reopened;
        /// Log entries whose data was discarded by [`tributary ctl shard
        /// skip`](../guides/backup.md#when-a-shard-cannot-apply-an-entry).
        Counter "tributary_store_entries_skipped_total" => pub entries_skipped;
        /// Samples that a shard dropped: older than the retention (`late`), more than 10 minutes in
        /// the future (`future`), above the [limit `series_bytes`](limits.md#shards-and-edges)
        /// (`too_large`), or with a different value than an earlier sample of the same time
        /// (`conflict`).
        Counter "tributary_store_samples_refused_total" by "reason" {
            pub samples_expired = "late",
            pub samples_ahead = "future",
            pub samples_too_large = "too_large",
            pub samples_in_conflict = "conflict",
        };
        /// Stored rows that were checked for damage.
        Counter "tributary_store_scrubbed_rows_total" => pub scrubbed_rows;
        /// When the last check of all rows finished. It is 0 if none has finished since startup.
        Gauge "tributary_store_scrubbed_timestamp_seconds" => pub scrubbed_seconds;
    } and {
        /// Times that a shard applied one or more Raft log entries together. It is not exported.
        pub commits: Counter,
    }
}

metric_specs! {
    /// [Shards that are unavailable](../guides/backup.md#when-a-shard-is-lost), because their data
    /// is damaged or unreadable.
    Gauge "tributary_store_failed_shards" => FAILED_SHARDS;
    /// Size of the Raft log, which all shards of a core share.
    Gauge "tributary_store_log_bytes" => LOG_BYTES;
    /// The part of the Raft log that is still needed.
    Gauge "tributary_store_log_live_bytes" => LOG_LIVE_BYTES;
    /// Time to write and sync the waiting log entries. A slow disk also delays Raft heartbeats.
    Histogram "tributary_store_log_sync_duration_seconds" => LOG_SECONDS;
    /// Log records that could not be read when they were copied to a newer log segment.
    Counter "tributary_store_log_records_lost_total" => LOG_RECORDS_LOST;
}

impl StoreMetrics {
    pub(crate) fn count(&self, response: &Result<Ack, ProposeError>) {
        let counter = match response {
            Ok(Ack::Applied | Ack::AppliedInPart) => &self.applied,
            Ok(Ack::Duplicate) => &self.duplicates,
            Ok(Ack::OutOfSequence(_)) => &self.resends,
            Ok(Ack::DigestMismatch) => &self.forked,
            Ok(Ack::ProducerClosed) => &self.closed,
            Err(ProposeError::Malformed { .. }) => &self.malformed,
            Err(ProposeError::Unavailable { .. }) => &self.unavailable,
        };
        counter.add(1);
    }

    /// Calls `change` with each size of these run lists, in memory and on disk, and with the gauge
    /// that counts that size.
    pub(crate) fn each_run_gauge<'a>(
        &self,
        lists: impl Iterator<Item = (&'a Tenant, &'a RunList)>,
        change: fn(&Gauge, u64),
    ) {
        for (_, list) in lists {
            change(&self.catalogue_bytes, list.memory_bytes() as u64);
            change(self.run_gauge(list.content(), Stream::Values), list.old_bytes());
            for stream in Stream::ALL {
                let bytes = list.recent().iter().map(|run| run.stream_bytes[stream as usize]).sum();
                change(self.run_gauge(list.content(), stream), bytes);
            }
        }
    }

    fn run_gauge(&self, content: Content, stream: Stream) -> &Gauge {
        let [windows, sums, rollups] = match content {
            Content::Samples => return &self.samples_bytes,
            Content::Exemplars => return &self.exemplars_bytes,
            Content::OperationSums { .. }
            | Content::Index(SeriesKind::Operations)
            | Content::MonthIndex(SeriesKind::Operations) => return &self.operation_sums,
            Content::Index(_) | Content::MonthIndex(_) => return &self.index_bytes,
            Content::Deltas { kind: SeriesKind::Aggregates, .. } | Content::DaySums(_) => {
                [&self.aggregate_windows, &self.aggregate_sums, &self.aggregate_rollups]
            }
            Content::Deltas { .. } => {
                [&self.label_set_windows, &self.label_set_sums, &self.label_set_rollups]
            }
        };
        match stream {
            Stream::Values if content.is_downsampled() => rollups,
            Stream::Values => windows,
            _ => sums,
        }
    }

    pub(crate) fn collect(
        &self,
        failed_shards: usize,
        log: Usage,
        log_seconds: &Histogram,
    ) -> Vec<Metric> {
        let mut metrics = self.read(&[]);
        metrics.extend([
            FAILED_SHARDS.with_value(&[], failed_shards as f64),
            LOG_BYTES.with_value(&[], log.bytes as f64),
            LOG_LIVE_BYTES.with_value(&[], log.live_bytes as f64),
            LOG_SECONDS.read(&[], log_seconds),
            LOG_RECORDS_LOST.with_value(&[], log.lost_records as f64),
        ]);
        metrics
    }
}
