//! Metrics of a store, summed over its shards.

use tributary_journal::log::streams::Usage;
use tributary_proto::{Ack, Counter, Gauge, Metric, MetricValue, ProposeError};

#[derive(Debug, Default)]
pub struct StoreMetrics {
    pub applied: Counter,
    pub duplicates: Counter,
    /// Batches rejected because an earlier one of the same producer is missing.
    pub resends: Counter,
    pub forked: Counter,
    pub closed: Counter,
    pub malformed: Counter,
    pub unavailable: Counter,
    /// Samples dropped because their time is before the retention cutoff.
    pub samples_expired: Counter,
    /// Samples dropped because their time is too far after the time of receipt.
    pub samples_ahead: Counter,
    /// Samples dropped because the labels of their series are too large.
    pub samples_too_large: Counter,
    /// Samples dropped because another value was stored for the same timestamp.
    pub samples_in_conflict: Counter,
    /// Entries whose data was discarded on the word of an operator.
    pub entries_skipped: Counter,
    pub commits: Counter,
    pub checkpoints: Counter,
    pub checkpoints_failed: Counter,
    /// Size of the data that is in memory only, until a checkpoint writes it.
    pub head_bytes: Gauge,
    pub compactions: Counter,
    /// Groups and series removed because no data of them is retained.
    pub series_expired: Counter,
    /// Times that a shard's database was reopened after a failed flush or write.
    pub reopened: Counter,
    pub scrubbed_rows: Counter,
    /// When the last scrub of all rows ended, in seconds since 1970.
    pub scrubbed_seconds: Gauge,
}

impl StoreMetrics {
    pub(crate) fn count(&self, answer: &Result<Ack, ProposeError>) {
        let counter = match answer {
            Ok(Ack::Applied) => &self.applied,
            Ok(Ack::Duplicate) => &self.duplicates,
            Ok(Ack::OutOfSequence(_)) => &self.resends,
            Ok(Ack::DigestMismatch) => &self.forked,
            Ok(Ack::ProducerClosed) => &self.closed,
            Err(ProposeError::Malformed { .. }) => &self.malformed,
            Err(ProposeError::Unavailable { .. }) => &self.unavailable,
        };
        counter.add(1);
    }

    pub fn collect(&self) -> Vec<Metric> {
        const ENTRIES: &str = "tributary_store_entries_total";
        const ENTRIES_HELP: &str = "Messages proposed to shards, by the shard's answer.";
        let entries = |counter: &Counter, answer| {
            counter.labelled(ENTRIES, ENTRIES_HELP, &[("answer", answer)])
        };
        const REFUSED: &str = "tributary_store_samples_refused_total";
        const REFUSED_HELP: &str = "Samples that were dropped, by reason.";
        let refused =
            |counter: &Counter, why| counter.labelled(REFUSED, REFUSED_HELP, &[("reason", why)]);
        vec![
            entries(&self.applied, "applied"),
            entries(&self.duplicates, "duplicate"),
            entries(&self.resends, "out_of_sequence"),
            entries(&self.forked, "digest_mismatch"),
            entries(&self.closed, "producer_closed"),
            entries(&self.malformed, "malformed"),
            entries(&self.unavailable, "unavailable"),
            refused(&self.samples_expired, "gone"),
            refused(&self.samples_ahead, "ahead"),
            refused(&self.samples_in_conflict, "conflict"),
            refused(&self.samples_too_large, "too_large"),
            self.entries_skipped.metric(
                "tributary_store_entries_skipped_total",
                "Log entries that could not be applied, and whose data an operator has discarded.",
            ),
            self.commits.metric(
                "tributary_store_commits_total",
                "Groups of log entries that shards wrote, synced and applied together.",
            ),
            self.checkpoints.metric(
                "tributary_store_checkpoints_total",
                "Checkpoints: times that a shard wrote its data in memory as rows.",
            ),
            self.checkpoints_failed.metric(
                "tributary_store_checkpoints_failed_total",
                "Checkpoints that failed. The data stays in the log, and the shard tries again.",
            ),
            self.head_bytes.metric(
                "tributary_store_head_bytes",
                "Size of the data in memory that no checkpoint has written yet.",
            ),
            self.compactions.metric(
                "tributary_store_compactions_total",
                "Compaction steps, which merge, move or delete rows.",
            ),
            self.series_expired.metric(
                "tributary_store_series_expired_total",
                "Groups and series that were removed because none of their data is retained.",
            ),
            self.reopened.metric(
                "tributary_store_reopened_total",
                "Times that a shard was reopened after a failed flush or write.",
            ),
            self.scrubbed_rows.metric(
                "tributary_store_scrubbed_rows_total",
                "Rows that the scrubber has checked for damage.",
            ),
            self.scrubbed_seconds.metric(
                "tributary_store_scrubbed_timestamp_seconds",
                "When the last scrub of all rows ended; 0 if none has ended since the start.",
            ),
        ]
    }
}

pub(crate) fn of_shards(refused: usize) -> Metric {
    Metric {
        name: "tributary_store_failed_shards",
        help: "Shards that are unavailable because their data is damaged or cannot be read.",
        labels: Vec::new(),
        value: MetricValue::Gauge(refused as f64),
    }
}

pub(crate) fn of_log(usage: Usage) -> [Metric; 4] {
    let metric = |name, help, value| Metric { name, help, labels: Vec::new(), value };
    let gauge = |name, help, bytes: u64| metric(name, help, MetricValue::Gauge(bytes as f64));
    let counter = |name, help, count: u64| metric(name, help, MetricValue::Counter(count as f64));
    [
        gauge("tributary_store_log_bytes", "Size of the shards' log.", usage.bytes),
        gauge(
            "tributary_store_log_live_bytes",
            "Size of the records in the shards' log that are still needed.",
            usage.live_bytes,
        ),
        counter(
            "tributary_store_log_syncs_total",
            "Syncs of the shards' log. One sync serves all shards that wait for it.",
            usage.syncs,
        ),
        counter(
            "tributary_store_log_records_lost_total",
            "Log records that were lost because they could not be read when the log was compacted.",
            usage.lost_records,
        ),
    ]
}
