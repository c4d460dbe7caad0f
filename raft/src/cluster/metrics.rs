//! What the Raft groups of a core report about themselves.

use openraft::LogIdOptionExt;
use tributary_proto::{Counter, Gauge, Metric, MetricValue};

use crate::cluster::raft_group::RaftGroup;

#[derive(Debug, Default)]
pub(crate) struct ReplicationMetrics {
    pub(crate) leader_changes: Counter,
    /// Shards that were copied from another core.
    pub(crate) copies: Counter,
    pub(crate) copied_bytes: Counter,
    /// The bytes of the shard that is being copied which are still to come.
    pub(crate) bytes_to_copy: Gauge,
}

impl ReplicationMetrics {
    pub(crate) fn collect(&self, shards: &[RaftGroup]) -> Vec<Metric> {
        let gauge = |name, help, value: u64| Metric {
            name,
            help,
            labels: Vec::new(),
            value: MetricValue::Gauge(value as f64),
        };
        let led = shards.iter().filter(|shard| shard.leader() == Some(shard.node.id)).count();
        let lag = shards.iter().filter_map(|shard| {
            let metrics = shard.raft().ok()?.metrics().borrow().clone();
            let slowest = metrics.replication?.values().map(LogIdOptionExt::next_index).min()?;
            Some((metrics.last_log_index? + 1).saturating_sub(slowest))
        });
        let ReplicationMetrics { leader_changes, copies, copied_bytes, bytes_to_copy } = self;
        vec![
            leader_changes.metric(
                "tributary_raft_leader_changes_total",
                "Times that a shard of this node got another leader.",
            ),
            gauge("tributary_raft_shards_led", "Shards that this node leads.", led as u64),
            gauge(
                "tributary_raft_lag_entries",
                "The most log entries that another member lacks, over the shards that this node leads.",
                lag.max().unwrap_or(0),
            ),
            copies.metric(
                "tributary_raft_copies_total",
                "Shards that were copied from another node, since this one was away for long.",
            ),
            copied_bytes.metric("tributary_raft_copied_bytes_total", "Bytes of these copies."),
            bytes_to_copy.metric(
                "tributary_raft_bytes_to_copy",
                "Bytes of the current copy that are still to come.",
            ),
        ]
    }
}
