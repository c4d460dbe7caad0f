//! What the groups of a node report about themselves.

use tributary_proto::{Counter, Gauge, Metric, MetricValue, ShardId};

use crate::cluster::raft_groups::{RaftGroups, Slot};

#[derive(Debug, Default)]
pub(crate) struct ReplicationMetrics {
    pub(crate) leader_changes: Counter,
    /// Shards that were copied from another core.
    pub(crate) copies: Counter,
    pub(crate) copied_bytes: Counter,
    /// The bytes of the shard that is being copied which are still to come.
    pub(crate) bytes_to_copy: Gauge,
}

impl RaftGroups {
    pub fn collect(&self) -> Vec<Metric> {
        let gauge = |name, help, value: u64| Metric {
            name,
            help,
            labels: Vec::new(),
            value: MetricValue::Gauge(value as f64),
        };
        let shards = (0..self.slots.len() as u16).map(ShardId);
        let led = shards.filter(|shard| self.leader(*shard) == Some(self.node.id)).count();
        let lag = self.slots.iter().map(|slot| match &*slot.borrow() {
            Slot::Running(raft) => {
                let metrics = raft.metrics();
                let metrics = metrics.borrow();
                let last = metrics.last_log_index.map_or(0, |last| last + 1);
                let others = metrics.replication.iter().flat_map(|members| members.values());
                let has = others.map(|member| member.map_or(0, |last| last.index + 1)).min();
                last.saturating_sub(has.unwrap_or(last))
            }
            Slot::Starting | Slot::Elsewhere | Slot::Closed => 0,
        });
        let ReplicationMetrics { leader_changes, copies, copied_bytes, bytes_to_copy } =
            &self.metrics;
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
