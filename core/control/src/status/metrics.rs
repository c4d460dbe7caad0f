//! What a core reports about the other nodes of its cluster. An unreachable node cannot deliver its own metrics.

use std::collections::BTreeMap;

use tributary_proto::{EdgeId, Metric, MetricValue};
use tributary_raft::Cluster;

pub(crate) struct NodeMetrics<'a> {
    pub(crate) cluster: &'a Cluster,
}

impl NodeMetrics<'_> {
    /// The metrics about edges, the clocks of other cores and the rollout.
    pub(crate) fn collect(&self) -> Vec<Metric> {
        let now_ms = self.cluster.now_ms();
        let mut metrics = self.edge_lags(now_ms);
        metrics.extend(self.clock_offsets(now_ms));
        metrics.extend(self.installations(now_ms));
        metrics
    }

    /// An edge with several ids lags as much as the slowest of them, since queries wait for each.
    fn edge_lags(&self, now_ms: i64) -> Vec<Metric> {
        let mut by_id = BTreeMap::<EdgeId, i64>::new();
        for view in self.cluster.store().views() {
            let completeness = view.completeness();
            for (producer, watermark_ms) in completeness.live.iter() {
                if *watermark_ms > i64::MIN {
                    let lowest_ms = by_id.entry(producer.edge).or_insert(i64::MAX);
                    *lowest_ms = (*lowest_ms).min(*watermark_ms);
                }
            }
        }
        let state = self.cluster.metadata();
        let mut by_name = BTreeMap::<(String, String), i64>::new();
        for (id, watermark_ms) in by_id {
            if let Some(edge) = state.edges.get(&id.to_string()).filter(|edge| !edge.is_core()) {
                let name = edge.name.short().to_owned();
                let lowest_ms = by_name.entry((name, edge.region.clone())).or_insert(i64::MAX);
                *lowest_ms = (*lowest_ms).min(watermark_ms);
            }
        }
        let lags = by_name.into_iter().map(|((name, region), watermark_ms)| Metric {
            name: "tributary_cluster_edge_lag_seconds",
            help: "Age of an edge's lowest watermark in the shards of this core.",
            labels: vec![("edge", name), ("region", region)],
            value: MetricValue::Gauge(now_ms.saturating_sub(watermark_ms) as f64 / 1000.0),
        });
        lags.collect()
    }

    fn clock_offsets(&self, now_ms: i64) -> Vec<Metric> {
        let membership = self.cluster.membership();
        let offsets = membership.staying().filter_map(|(id, core)| {
            let offset_ms = self.cluster.reported_now_ms(id)?.saturating_sub(now_ms);
            Some(Metric {
                name: "tributary_core_clock_offset_seconds",
                help: "How far the clock of another core is ahead of the clock of this one.",
                labels: vec![("core", core.name.clone())],
                value: MetricValue::Gauge((offset_ms / 1000) as f64),
            })
        });
        offsets.collect()
    }

    fn installations(&self, now_ms: i64) -> Vec<Metric> {
        let state = self.cluster.metadata();
        let mut metrics = Vec::new();
        for (node, installation) in &state.rollout.nodes {
            metrics.push(Metric {
                name: "tributary_rollout_has_lock",
                help: "Whether a node holds the upgrade lock, which allows it to restart with another release.",
                labels: vec![("node", node.to_string())],
                value: MetricValue::Gauge(f64::from(installation.lock_at(now_ms).is_some())),
            });
            metrics.push(Metric {
                name: "tributary_rollout_failed_releases",
                help: "Releases that have failed on a node, and are not tried again.",
                labels: vec![("node", node.to_string())],
                value: MetricValue::Gauge(installation.failures.len() as f64),
            });
        }
        metrics
    }
}
