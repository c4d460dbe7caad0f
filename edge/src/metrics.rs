//! The metrics of an edge. Each edge has its own, even if two run in one process.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tributary_otlp::Walked;
use tributary_proto::ShardId;
use tributary_receivers::{IngestError, ReceiverMetrics};
use tributary_runtime::{BudgetMetrics, Histogram, Metric, NamedBudget, metric_specs, metrics};
use tributary_time::{Millis, Timestamp};
use tributary_wal::Damage;

use crate::dedup::FingerprintSample;
use crate::feed_tracker::FeedTracker;
use crate::input::answer::TraceResponse;
use crate::source_feeds::SourceFeeds;

metrics! {
    #[derive(Debug, Default)]
    pub struct EdgeMetrics ["edge"] {
        /// Requests with traces or metrics that the edge has read completely, whatever their
        /// outcome. Requests that are rejected before that count only as refused.
        /// In the Collector: `rpc_server_duration_count`, `http_server_request_duration_count`,
        /// whatever the status.
        Counter "tributary_edge_requests_received_total" => pub requests_received;
        /// Trace requests that were acknowledged, without retries.
        /// In the Collector: `rpc_server_duration_count`, `http_server_request_duration_count` with
        /// a successful status.
        Counter "tributary_edge_requests_accepted_total" => pub requests_accepted;
        /// Retries of an acknowledged request. They are acknowledged again, but their spans are not
        /// counted again.
        Counter "tributary_edge_requests_duplicate_total" => pub requests_duplicate;
        /// OTLP data points that were rejected, and log records and profiles that no destination
        /// takes.
        /// In the Collector: `otelcol_receiver_refused_metric_points`,
        /// `otelcol_receiver_refused_log_records`.
        Counter "tributary_edge_items_rejected_total" by "signal" {
            pub rejected_data_points = "metrics",
            pub rejected_log_records = "logs",
            pub rejected_profiles = "profiles",
        };
        /// Spans that were counted and synced to the journal.
        /// In the Collector: `otelcol_receiver_accepted_spans`.
        Counter "tributary_edge_spans_accepted_total" => pub spans_accepted;
        /// Spans in accepted requests that were not counted, because they ended too far in the past
        /// (`late`) or in the future (`future`), or could not be read (`invalid`).
        /// In the Collector: the closest is `otelcol_processor_dropped_spans`.
        Counter "tributary_edge_spans_dropped_total" by "reason" {
            pub spans_late = "late",
            pub spans_future = "future",
            pub spans_invalid = "invalid",
        };
        /// Spans whose service name, span name or dimension was truncated to 1 KiB.
        Counter "tributary_edge_spans_truncated_total" => pub spans_truncated;
        /// Spans that were counted with a duration of zero, because they ended before they began.
        Counter "tributary_edge_spans_clamped_total" => pub spans_clamped;
        /// Spans that a tenant's [`drop` filters](../guides/tenants.md#span-processing)
        /// dropped.
        /// In the Collector: `otelcol_processor_filter_spans_filtered`.
        Counter "tributary_edge_spans_filtered_total" => pub spans_filtered;
        /// [Sampling thresholds and rates](../guides/sampling.md), and values of
        /// [sums](../guides/tenants.md#sums), that were ignored because they are malformed or out
        /// of range.
        Counter "tributary_edge_invalid_numbers_total" => pub invalid_numbers;
        /// Spans that were counted in an overflow label set, because of a limit of their tenant or
        /// of `edge.label_sets.limit` (`limit`), or for lack of `memory` (`memory`).
        /// In the Collector: the span metrics connector's series with `otel.metric.overflow`.
        Counter "tributary_edge_spans_overflowed_total" by "reason" {
            pub spans_overflowed_limit = "limit",
            pub spans_overflowed_memory = "memory",
        };
        /// Spans of a [model call](../guides/language-models.md#each-call-counts-once) that another
        /// library's span has described too. They count in the span metrics, but not as model calls.
        Counter "tributary_edge_model_spans_duplicate_total" => pub model_spans_duplicate;
        /// Memory used to remember the model calls of the last two minutes. At 16 MiB, the tenant
        /// with the most calls loses its oldest ones.
        Gauge "tributary_edge_model_calls_bytes" => pub model_calls_bytes;
        /// Memory used for the hashes of earlier requests. The limit is a
        /// [share of `memory`](../guides/memory.md#budgets).
        Gauge "tributary_edge_dedup_bytes" => pub dedup_bytes;
        /// Hashes of requests that were forgotten before `edge.dedup.window` had passed, for lack
        /// of memory.
        Counter "tributary_edge_dedup_early_evictions_total" => pub dedup_evicted;
        /// Damaged records of the hashes of earlier requests, found at startup. Each covers up to
        /// 1,024 requests, whose retries would be counted again.
        Gauge "tributary_edge_dedup_damaged_records" => pub dedup_damaged_records;
        /// Label sets in the edge's memory.
        Gauge "tributary_edge_label_sets" => pub groups;
        /// Memory used for the table of label sets.
        Gauge "tributary_edge_label_sets_bytes" => pub groups_bytes;
        /// Label sets that were removed from memory after `edge.label_sets.idle` without spans.
        Counter "tributary_edge_label_sets_expired_total" => pub groups_retired;
        /// Memory used to remember the stored series whose labels the shards have, so that their
        /// samples travel without labels.
        Gauge "tributary_edge_known_series_bytes" => pub known_series_bytes;
        /// Exemplars that were dropped: 50,000 were already open, 32 MiB waited for the cores, or they
        /// exceeded their [share of an edge's bytes](../guides/networks.md#exemplars).
        Counter "tributary_edge_exemplars_dropped_total" => pub exemplars_dropped;
        /// Deltas in windows that are still open: one for each label set and window.
        Gauge "tributary_edge_open_deltas" => pub open_deltas;
        /// Memory used for the windows that are still open.
        Gauge "tributary_edge_open_bytes" => pub open_bytes;
        /// Memory used for the totals that port 8889 serves. It is 0 until the first scrape.
        Gauge "tributary_edge_totals_bytes" => pub totals_bytes;
        /// Memory used for requests that wait to be written to the journal. Above 64 MiB, requests
        /// are rejected.
        /// In the Collector: `otelcol_exporter_queue_size`, with a queue in memory.
        Gauge "tributary_edge_queue_bytes" => pub queue_bytes;
        /// Size of the journal. The limit is `edge.journal.max_size`.
        /// In the Collector: `otelcol_exporter_queue_size`, with a persistent queue; the limit is
        /// `otelcol_exporter_queue_capacity`.
        Gauge "tributary_edge_journal_bytes" => pub journal_bytes;
        /// Records that were written to the journal and synced.
        Counter "tributary_edge_journal_records_total" => pub journal_records;
        /// Syncs of the journal. One sync covers all waiting records.
        Counter "tributary_edge_journal_syncs_total" => pub journal_syncs;
        /// Time to write and sync the waiting records.
        Histogram "tributary_edge_journal_sync_duration_seconds" => pub journal_seconds;
        /// Failed writes or syncs of the journal.
        /// In the Collector: `otelcol_exporter_enqueue_failed_spans`.
        Counter "tributary_edge_journal_failures_total" => pub journal_failures;
        /// 1 while the edge rejects requests because its
        /// [disk is full](../concepts/data-flow.md#when-an-edges-disk-is-full), otherwise 0.
        Gauge "tributary_edge_disk_full" => pub disk_full;
        /// Journal records that were lost to damage, including those that depend on a damaged
        /// record. They are reported at every startup until that part of the journal is deleted.
        Gauge "tributary_edge_journal_damaged_records" => pub journal_damaged_records;
        /// Damaged bytes of the journal, found at startup.
        Gauge "tributary_edge_journal_damaged_bytes" => pub journal_damaged_bytes;
        /// Deltas that were dropped at startup to avoid counting them twice, because the record
        /// that says whether they were sent is damaged.
        Gauge "tributary_edge_journal_deltas_dropped" => pub journal_deltas_dropped;
        /// Times that the edge closed windows and turned them into batches.
        Counter "tributary_edge_flushes_total" => pub flushes;
        /// Batches and other messages that wait in the outbox for a shard's acknowledgement.
        /// In the Collector: `otelcol_exporter_queue_size`.
        Gauge "tributary_edge_outbox_messages" => pub outbox_messages;
        /// Size of the messages in the outbox on disk, including the kept ones. The limit is
        /// `edge.outbox.max_size`.
        Gauge "tributary_edge_outbox_bytes" => pub outbox_bytes;
        /// Age of the oldest waiting batch, measured from the end of its last window. It is 0 if no
        /// batch is waiting.
        Gauge "tributary_edge_unacked_age_seconds" => pub unacked_age_seconds;
        /// Batches that shards have acknowledged as durable.
        /// In the Collector: `otelcol_exporter_sent_metric_points`.
        Counter "tributary_edge_batches_acked_total" => pub batches_acked;
        /// Batches that a shard rejected permanently, because their checksum did not match, they
        /// were malformed, or their producer was closed.
        /// In the Collector: `otelcol_exporter_send_failed_metric_points`.
        Counter "tributary_edge_batches_rejected_total" => pub batches_rejected;
        /// Acknowledged messages that the edge keeps until they are in the cluster's
        /// [backup](../guides/backup.md).
        Gauge "tributary_edge_outbox_kept_messages" => pub outbox_kept_messages;
        /// Kept messages that the edge has removed before they were in the backup, because its
        /// outbox was half full or had filled the disk.
        Counter "tributary_edge_outbox_evicted_messages_total" => pub outbox_evicted_messages;
        /// Batches that a shard lacked after a restore or after damage, and that the edge no longer
        /// had.
        Counter "tributary_edge_batches_lost_total" => pub batches_lost;
        /// Batches from before the edge's last restart that were dropped, because the shard already
        /// had them or lacked earlier ones.
        Counter "tributary_edge_batches_dropped_total" => pub batches_dropped;
        /// Messages that were sent to a shard again, because it had not acknowledged them.
        Counter "tributary_edge_proposals_retried_total" => pub proposals_retried;
    } and {
        pub receivers: Arc<ReceiverMetrics>,
        pub journal_error: JournalError,
        pub sampled_requests: FingerprintSample,
        pub(crate) feed: FeedTracker,
        pub(crate) sources: SourceFeeds,
        pub(crate) unacked_since: UnackedSince,
        pub(crate) ack_seconds: AckSeconds,
        pub(crate) queue: Arc<BudgetMetrics>,
        pub(crate) write_decoding: Arc<BudgetMetrics>,
    }
}

metric_specs! {
    /// Time until a shard acknowledged a message, including retries. Every pause of writes shows
    /// here.
    Histogram "tributary_edge_ack_duration_seconds" ["edge"] => ACK_SECONDS;
}

/// What a request adds to the edge's metrics, once its record is on disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestCounts {
    /// The number of spans with a text that was truncated to the maximum length.
    pub(crate) shortened: u64,
    /// Spans that ended before they started.
    pub(crate) clamped: u64,
    /// Spans that count in an overflow group.
    pub(crate) overflowed: u64,
    /// Spans that their tenant's span processing drops.
    pub(crate) left_out: u64,
    /// The number of sampling thresholds, sampling rates and values of configured sums that were
    /// ignored, because they were malformed or out of range.
    pub(crate) invalid_numbers: u64,
    /// Spans that could not be read.
    pub(crate) invalid: u64,
    pub(crate) answer: TraceResponse,
}

impl RequestCounts {
    pub(crate) fn from_walked(walked: &Walked) -> Self {
        let Walked { shortened, clamped, overflowed, left_out, invalid_numbers, invalid, .. } =
            *walked;
        let answer = TraceResponse::from_walked(walked);
        RequestCounts { shortened, clamped, overflowed, left_out, invalid_numbers, invalid, answer }
    }
}

/// Why the latest requests could not be written to the journal, if they could not.
#[derive(Debug, Default)]
pub struct JournalError(Mutex<Option<String>>);

impl JournalError {
    pub fn get(&self) -> Option<String> {
        self.0.lock().clone()
    }

    pub fn set(&self, error: Option<String>) {
        *self.0.lock() = error;
    }
}

/// The time from the first attempt to send a message until a shard has acknowledged it.
#[derive(Debug)]
pub(crate) struct AckSeconds(pub(crate) Histogram);

impl Default for AckSeconds {
    /// Creates the histogram with bounds that distinguish a leadership transfer from an election,
    /// and an election from an outage.
    fn default() -> Self {
        AckSeconds(Histogram::new(&[
            0.05, 0.1, 0.25, 0.5, 1.0, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 10.0, 60.0,
        ]))
    }
}

/// For each shard with unacknowledged batches, the end of the last window in the oldest such batch.
/// The edge's lag is measured from it.
#[derive(Debug, Default)]
pub(crate) struct UnackedSince(Mutex<BTreeMap<ShardId, Timestamp>>);

impl UnackedSince {
    /// Records when the windows of a shard's first unacknowledged batch ended. If the batch does
    /// not say (`ended` is `None`), an earlier value stays, or `now` is used.
    pub(crate) fn set(&self, shard: ShardId, ended: Option<Timestamp>, now: Timestamp) {
        let mut shards = self.0.lock();
        if let Some(ended) = ended {
            shards.insert(shard, ended.min(now));
        } else {
            shards.entry(shard).or_insert(now);
        }
    }

    pub(crate) fn clear(&self, shard: ShardId) {
        self.0.lock().remove(&shard);
    }

    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.0.lock().values().min().copied()
    }
}

impl EdgeMetrics {
    /// Updates the metrics that depend on the current time.
    pub fn observe_time(&self, now: Timestamp) {
        let age = self.unacked_since.oldest().map_or(Millis::ZERO, |since| now - since);
        self.unacked_age_seconds.set(age.to_duration().as_secs());
    }

    /// Rejects a request while the disk is full.
    pub(crate) fn check_disk(&self) -> Result<(), IngestError> {
        if self.disk_full.get() > 0 {
            return Err(IngestError::Journal("the disk is full".into()));
        }
        Ok(())
    }

    /// Sets the metrics of the journal damage that was found at startup. `unreadable` is the number
    /// of intact records that are lost because they depend on a damaged one.
    pub(crate) fn observe_damage(&self, damaged: &[Damage], unreadable: u64, dropped_deltas: u64) {
        let records: u64 = damaged.iter().map(|damage| damage.to.0 - damage.from.0).sum();
        self.journal_damaged_records.set(records + unreadable);
        self.journal_damaged_bytes.set(damaged.iter().map(|damage| damage.bytes).sum());
        self.journal_deltas_dropped.set(dropped_deltas);
    }

    pub(crate) fn count(&self, counts: &RequestCounts, is_group_memory_full: bool) {
        self.requests_accepted.add(1);
        self.spans_accepted.add(counts.answer.accepted);
        self.spans_late.add(counts.answer.late);
        self.spans_future.add(counts.answer.future);
        self.spans_invalid.add(counts.invalid);
        self.spans_truncated.add(counts.shortened);
        self.spans_clamped.add(counts.clamped);
        self.spans_filtered.add(counts.left_out);
        self.invalid_numbers.add(counts.invalid_numbers);
        if is_group_memory_full {
            self.spans_overflowed_memory.add(counts.overflowed);
        } else {
            self.spans_overflowed_limit.add(counts.overflowed);
        }
    }

    /// The metrics without the label `edge`, which the node adds.
    pub fn collect(&self) -> Vec<Metric> {
        let mut metrics = self.read(&[]);
        metrics.push(ACK_SECONDS.read(&[], &self.ack_seconds.0));
        metrics.extend(self.receivers.collect());
        metrics
    }

    /// The budgets of the edge and of its receivers.
    pub fn budgets(&self) -> Vec<NamedBudget> {
        let mut budgets = self.receivers.budgets();
        budgets.push(("journal_queue_bytes", self.queue.clone()));
        budgets.push(("remote_write_decoding", self.write_decoding.clone()));
        budgets
    }
}
