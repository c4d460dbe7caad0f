//! What the Raft groups of a core report about themselves.

use std::collections::BTreeMap;
use std::sync::Mutex;

use openraft::LogIdOptionExt;
use openraft::async_runtime::WatchReceiver;
use tributary_proto::{Counter, Metric, MetricValue};

use crate::node::raft_node::RaftNode;
use crate::replication::raft_group::RaftGroup;

#[derive(Debug, Default)]
pub(crate) struct ReplicationMetrics {
    pub(crate) leader_changes: Counter,
    /// Shards that were copied from another core.
    pub(crate) copies: Counter,
    pub(crate) copied_bytes: Counter,
    /// The requests of other nodes, by kind.
    requests: Mutex<BTreeMap<&'static str, u64>>,
}

impl ReplicationMetrics {
    pub(crate) fn count_request(&self, kind: &'static str) {
        *self.requests.lock().expect("nothing panics while it is held").entry(kind).or_default() +=
            1;
    }

    pub(crate) fn collect(&self, node: &RaftNode, shards: &[RaftGroup]) -> Vec<Metric> {
        let gauge = |name, help, value: u64| Metric {
            name,
            help,
            labels: Vec::new(),
            value: MetricValue::Gauge(value as f64),
        };
        let led = shards.iter().filter(|shard| shard.leader() == Some(shard.node.id)).count();
        let lag = shards.iter().filter_map(|shard| {
            let metrics = shard.running()?.raft.metrics().borrow_watched().clone();
            let slowest = metrics.replication?.values().map(LogIdOptionExt::next_index).min()?;
            Some((metrics.last_log_index? + 1).saturating_sub(slowest))
        });
        let is_short = |shard: &&RaftGroup| {
            shard.leadership().is_some_and(|leadership| {
                let healthy =
                    leadership.members.voter_ids().filter(|voter| shard.is_healthy(*voter));
                healthy.count() < node.topology().voters[&shard.id].len()
            })
        };
        let has_no_leader =
            |shard: &&RaftGroup| !node.is_alone() && !shard.activity.majority.is_recent();
        let membership = node.membership();
        let others =
            membership.staying().filter(|(id, _)| *id != node.id).map(|(id, core)| Metric {
                labels: vec![("core", core.name.clone())],
                ..gauge(
                    "tributary_core_up",
                    "Whether another core of the cluster answers this one.",
                    node.is_up(id).into(),
                )
            });
        let ReplicationMetrics { leader_changes, copies, copied_bytes, requests } = self;
        let requests = requests.lock().expect("nothing panics while it is held").clone();
        let requests = requests.into_iter().map(|(kind, count)| Metric {
            name: "tributary_link_requests_total",
            help: "Requests of edges and of other cores.",
            labels: vec![("kind", kind.into())],
            value: MetricValue::Counter(count as f64),
        });
        let own = [
            gauge(
                "tributary_raft_shards_under_replicated",
                "Shards that this node leads and that lack a caught-up replica.",
                shards.iter().filter(is_short).count() as u64,
            ),
            gauge(
                "tributary_raft_shards_without_leader",
                "Shards for which this node knows no leader that a majority follows.",
                shards.iter().filter(has_no_leader).count() as u64,
            ),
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
                "Shards that were copied from another node.",
            ),
            copied_bytes.metric("tributary_raft_copied_bytes_total", "Bytes of these copies."),
            gauge(
                "tributary_raft_bytes_to_copy",
                "Bytes of the current copies that are still to come.",
                shards.iter().map(|shard| shard.bytes_to_copy.get()).sum(),
            ),
        ];
        own.into_iter().chain(others).chain(requests).collect()
    }
}
