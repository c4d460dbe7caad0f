//! The metrics of an edge. Each edge has its own, even if two run in one process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tributary_journal::log::Damage;
use tributary_proto::{Counter, Gauge, Histogram, Metric, ShardId};
use tributary_receivers::ReceiverMetrics;

use crate::input::answer::TraceAnswer;

#[derive(Debug, Default)]
pub struct EdgeMetrics {
    /// Requests that arrived completely: accepted, duplicate, rejected, or in progress.
    pub requests_received: Counter,
    pub requests_accepted: Counter,
    /// Requests that repeat an earlier one. They are acknowledged, but not counted again.
    pub requests_duplicate: Counter,
    pub spans_accepted: Counter,
    pub spans_late: Counter,
    pub spans_future: Counter,
    pub spans_shortened: Counter,
    pub spans_clamped: Counter,
    /// Spans of new groups, while there were as many groups as allowed.
    pub spans_overflowed_limit: Counter,
    /// Spans of new groups, while the groups used all memory that they may have.
    pub spans_overflowed_memory: Counter,
    pub spans_left_out: Counter,
    pub invalid_numbers: Counter,
    pub spans_slow: Counter,
    pub groups: Gauge,
    pub groups_bytes: Gauge,
    pub open_deltas: Gauge,
    pub open_bytes: Gauge,
    pub totals_bytes: Gauge,
    pub groups_retired: Counter,
    pub exemplars_left_out: Counter,
    pub dedup_entries: Gauge,
    pub dedup_bytes: Gauge,
    pub dedup_evicted: Gauge,
    /// The following four describe damage that was found at the start.
    pub fingerprint_records_damaged: Gauge,
    pub journal_records_damaged: Gauge,
    pub journal_bytes_damaged: Gauge,
    pub journal_deltas_dropped: Gauge,
    /// Items of the signals that no destination takes.
    pub rejected_data_points: Counter,
    pub rejected_log_records: Counter,
    pub rejected_profiles: Counter,
    pub flushes: Counter,
    pub batches_acked: Counter,
    pub batches_rejected: Counter,
    pub batches_dropped: Counter,
    pub batches_lost: Counter,
    pub proposals_retried: Counter,
    pub journal_records: Counter,
    pub journal_syncs: Counter,
    pub journal_failures: Counter,
    /// Time to append records to the journal and sync them.
    pub journal_seconds: Histogram,
    pub journal_bytes: Gauge,
    /// Memory of the requests that wait for the journal.
    pub queue_bytes: Gauge,
    /// Batches and other messages that shards have not acknowledged yet.
    pub outbox_messages: Gauge,
    pub outbox_bytes: Gauge,
    /// Acknowledged messages that are not in the backup yet, and those of them for which the outbox had no room.
    pub outbox_kept_messages: Gauge,
    pub outbox_evicted_messages: Counter,
    pub receivers: Arc<ReceiverMetrics>,
    pub(crate) unacked_since: UnackedSince,
    pub unacked_age_seconds: Gauge,
    pub(crate) ack_seconds: AckSeconds,
}

/// What a request adds to the edge's metrics, once its record is on disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestCounts {
    /// Spans with a text that was cut to the maximum length.
    pub(crate) shortened: u64,
    /// Spans that ended before they started.
    pub(crate) clamped: u64,
    /// Spans that count in an overflow group.
    pub(crate) overflowed: u64,
    /// Spans that their tenant's span processing drops.
    pub(crate) left_out: u64,
    /// Thresholds, sampling rates and values of sums that were ignored.
    pub(crate) invalid_numbers: u64,
    /// Spans in an unusual protobuf encoding.
    pub(crate) slow: u64,
    pub(crate) answer: TraceAnswer,
}

/// The time from the first attempt to send a message until a shard has acknowledged it.
#[derive(Debug)]
pub(crate) struct AckSeconds(pub(crate) Histogram);

impl Default for AckSeconds {
    /// The bounds tell a leadership transfer from an election, and an election from an outage.
    fn default() -> Self {
        AckSeconds(Histogram::new(&[
            0.05, 0.1, 0.25, 0.5, 1.0, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 10.0, 60.0,
        ]))
    }
}

/// For each shard with unacknowledged batches: when the last window of the first one ended, in milliseconds.
#[derive(Debug, Default)]
pub(crate) struct UnackedSince(Mutex<BTreeMap<ShardId, i64>>);

impl UnackedSince {
    /// `ended_ms`: `None` if the batch does not state when its windows ended.
    pub(crate) fn set(&self, shard: ShardId, ended_ms: Option<i64>, now_ms: i64) {
        let mut shards = self.0.lock().expect("nothing panics while it is held");
        match ended_ms {
            Some(ended_ms) => drop(shards.insert(shard, ended_ms.min(now_ms))),
            None => drop(shards.entry(shard).or_insert(now_ms)),
        }
    }

    pub(crate) fn clear(&self, shard: ShardId) {
        self.0.lock().expect("nothing panics while it is held").remove(&shard);
    }

    pub(crate) fn oldest_ms(&self) -> Option<i64> {
        self.0.lock().expect("nothing panics while it is held").values().min().copied()
    }
}

impl EdgeMetrics {
    /// Updates the metrics that depend on the current time.
    pub fn observe_time(&self, now_ms: i64) {
        let age_ms = self.unacked_since.oldest_ms().map_or(0, |since_ms| now_ms - since_ms);
        self.unacked_age_seconds.set(age_ms.max(0) as u64 / 1000);
    }

    /// Reports journal damage. `unreadable` is the number of intact records that need a damaged one.
    pub(crate) fn observe_damage(&self, damaged: &[Damage], unreadable: u64, dropped_deltas: u64) {
        let records: u64 = damaged.iter().map(|damage| damage.to.0 - damage.from.0).sum();
        self.journal_records_damaged.set(records + unreadable);
        self.journal_bytes_damaged.set(damaged.iter().map(|damage| damage.bytes).sum());
        self.journal_deltas_dropped.set(dropped_deltas);
    }

    pub(crate) fn count(&self, counts: &RequestCounts, is_group_memory_full: bool) {
        self.requests_accepted.add(1);
        self.spans_accepted.add(counts.answer.accepted);
        self.spans_late.add(counts.answer.late);
        self.spans_future.add(counts.answer.future);
        self.spans_shortened.add(counts.shortened);
        self.spans_clamped.add(counts.clamped);
        self.spans_left_out.add(counts.left_out);
        self.invalid_numbers.add(counts.invalid_numbers);
        self.spans_slow.add(counts.slow);
        if is_group_memory_full {
            self.spans_overflowed_memory.add(counts.overflowed);
        } else {
            self.spans_overflowed_limit.add(counts.overflowed);
        }
    }

    pub fn collect(&self) -> Vec<Metric> {
        let parts = [
            self.request_metrics(),
            self.rejection_metrics(),
            self.span_metrics(),
            self.group_metrics(),
            self.receivers.collect(),
            self.journal_metrics(),
            self.flush_metrics(),
        ];
        parts.concat()
    }

    fn request_metrics(&self) -> Vec<Metric> {
        vec![
            self.requests_received.metric(
                "tributary_edge_requests_received_total",
                "Trace requests that arrived completely: accepted, duplicate, rejected, or in progress.",
            ),
            self.requests_accepted
                .metric("tributary_edge_requests_accepted_total", "Trace requests acknowledged, once each."),
            self.requests_duplicate.metric(
                "tributary_edge_requests_duplicate_total",
                "Trace requests that repeat an acknowledged one. They are acknowledged, but not counted again.",
            ),
            self.dedup_entries
                .metric("tributary_edge_dedup_requests", "Requests whose fingerprints are kept, to recognize repeats."),
            self.dedup_bytes
                .metric("tributary_edge_dedup_bytes", "Memory of the fingerprints of earlier requests."),
            self.dedup_evicted.metric(
                "tributary_edge_dedup_evicted_early",
                "Fingerprints removed before the dedup window was over, because of the memory limit.",
            ),
            self.fingerprint_records_damaged.metric(
                "tributary_edge_fingerprint_records_damaged",
                "Damaged records of fingerprints, found at the start. Repeats of their requests count again.",
            ),
        ]
    }

    fn rejection_metrics(&self) -> Vec<Metric> {
        const REJECTED: &str = "tributary_edge_items_rejected_total";
        const REJECTED_HELP: &str =
            "OTLP data points, log records and profiles that were rejected.";
        vec![
            self.rejected_data_points.labelled(REJECTED, REJECTED_HELP, &[("signal", "metrics")]),
            self.rejected_log_records.labelled(REJECTED, REJECTED_HELP, &[("signal", "logs")]),
            self.rejected_profiles.labelled(REJECTED, REJECTED_HELP, &[("signal", "profiles")]),
        ]
    }

    fn span_metrics(&self) -> Vec<Metric> {
        const DROPPED: &str = "tributary_edge_spans_dropped_total";
        const HELP: &str = "Spans of accepted requests that were not counted, by reason.";
        const OVERFLOWED: &str = "tributary_edge_spans_overflowed_total";
        const OVERFLOWED_HELP: &str = "Spans counted in a tenant's overflow group, since there were too many groups, by reason.";
        vec![
            self.spans_accepted.metric("tributary_edge_spans_accepted_total", "Spans counted."),
            self.spans_overflowed_limit.labelled(
                OVERFLOWED,
                OVERFLOWED_HELP,
                &[("reason", "limit")],
            ),
            self.spans_overflowed_memory.labelled(
                OVERFLOWED,
                OVERFLOWED_HELP,
                &[("reason", "memory")],
            ),
            self.spans_left_out.metric(
                "tributary_edge_spans_left_out_total",
                "Accepted spans that their tenant's span processing drops.",
            ),
            self.spans_slow.metric(
                "tributary_edge_spans_slow_total",
                "Spans in an unusual protobuf encoding, which take several times as long to read.",
            ),
            self.invalid_numbers.metric(
                "tributary_edge_invalid_numbers_total",
                "Sampling thresholds, sampling rates and values of sums that were ignored, because they are malformed or out of range.",
            ),
            self.spans_shortened.metric(
                "tributary_edge_spans_shortened_total",
                "Spans counted with a service, name or dimension that was cut to 1 KiB.",
            ),
            self.spans_clamped.metric(
                "tributary_edge_spans_clamped_total",
                "Spans counted with a duration of zero, since they ended before they began.",
            ),
            self.spans_late.labelled(DROPPED, HELP, &[("reason", "late")]),
            self.spans_future.labelled(DROPPED, HELP, &[("reason", "future")]),
        ]
    }

    fn group_metrics(&self) -> Vec<Metric> {
        vec![
            self.groups.metric("tributary_edge_groups", "Groups in the edge's memory."),
            self.groups_bytes.metric("tributary_edge_groups_bytes", "Memory of the group table."),
            self.groups_retired.metric(
                "tributary_edge_groups_retired_total",
                "Groups removed from memory because they were idle.",
            ),
            self.exemplars_left_out.metric(
                "tributary_edge_exemplars_left_out_total",
                "Exemplars that were left out, since there are too many in their minute.",
            ),
            self.open_deltas.metric(
                "tributary_edge_open_deltas",
                "Deltas in open windows: one for each group and window.",
            ),
            self.open_bytes.metric("tributary_edge_open_bytes", "Memory of the open windows."),
            self.totals_bytes.metric(
                "tributary_edge_totals_bytes",
                "Memory of the totals that port 8889 serves. It is 0 until the first scrape.",
            ),
        ]
    }

    fn journal_metrics(&self) -> Vec<Metric> {
        vec![
            self.journal_records
                .metric("tributary_edge_journal_records_total", "Records synced to disk."),
            self.journal_syncs
                .metric("tributary_edge_journal_syncs_total", "Syncs of the journal."),
            self.journal_failures.metric(
                "tributary_edge_journal_failures_total",
                "Appends or syncs of the journal that failed.",
            ),
            self.journal_seconds.metric(
                "tributary_edge_journal_seconds",
                "Time to append records to the journal and sync them.",
            ),
            self.journal_bytes.metric("tributary_edge_journal_bytes", "Size of the journal."),
            self.queue_bytes.metric(
                "tributary_edge_queue_bytes",
                "Memory of the requests that wait for the journal.",
            ),
            self.journal_records_damaged.metric(
                "tributary_edge_journal_records_damaged",
                "Journal records that were lost to damage, found at the start.",
            ),
            self.journal_bytes_damaged.metric(
                "tributary_edge_journal_bytes_damaged",
                "Damaged bytes of the journal, found at the start.",
            ),
            self.journal_deltas_dropped.metric(
                "tributary_edge_journal_deltas_dropped",
                "Deltas dropped at the start, since a damaged record may have sent them already.",
            ),
        ]
    }

    fn flush_metrics(&self) -> Vec<Metric> {
        vec![
            self.flushes.metric("tributary_edge_flushes_total", "Flushes written to the journal."),
            self.outbox_messages.metric(
                "tributary_edge_outbox_messages",
                "Batches and other messages that wait for their shards.",
            ),
            self.outbox_bytes
                .metric("tributary_edge_outbox_bytes", "Size of the messages that wait for their shards."),
            self.outbox_kept_messages.metric(
                "tributary_edge_outbox_kept_messages",
                "Acknowledged messages that the edge keeps until they are in the cluster's backup.",
            ),
            self.outbox_evicted_messages.metric(
                "tributary_edge_outbox_evicted_messages_total",
                "Acknowledged messages that the edge removed for lack of room before they were in the backup.",
            ),
            self.batches_lost.metric(
                "tributary_edge_batches_lost_total",
                "Batches that a shard lacked, after a restore or damage, and that the edge no longer had.",
            ),
            self.ack_seconds.0.metric("tributary_edge_ack_seconds", "Time until a shard has acknowledged a message, with all attempts."),
            self.unacked_age_seconds.metric(
                "tributary_edge_unacked_age_seconds",
                "Time since the last window of the oldest unacknowledged batch ended.",
            ),
            self.batches_acked
                .metric("tributary_edge_batches_acked_total", "Batches that shards acknowledged."),
            self.batches_rejected.metric(
                "tributary_edge_batches_rejected_total",
                "Batches of this process that a shard rejected: digest mismatch, closed producer or malformed.",
            ),
            self.batches_dropped.metric(
                "tributary_edge_batches_dropped_total",
                "Batches of earlier processes that a shard rejected, and that were dropped.",
            ),
            self.proposals_retried
                .metric("tributary_edge_proposals_retried_total", "Proposals sent again because the shard did not acknowledge them."),
        ]
    }
}
