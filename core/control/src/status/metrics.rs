//! What a core reports about the other nodes of its cluster. An unreachable node cannot deliver its
//! own metrics.

use std::collections::BTreeMap;

use tributary_proto::EdgeId;
use tributary_raft::Cluster;
use tributary_runtime::{Metric, metric_specs};

pub(crate) struct NodeMetrics<'a> {
    pub(crate) cluster: &'a Cluster,
}

metric_specs! {
    /// How far an edge is lagging: the age of its oldest watermark in this core's shards. It is
    /// normally below two windows plus `edge.grace`, and grows while the edge is unreachable.
    Gauge "tributary_cluster_edge_lag_seconds" ["edge", "region"] => EDGE_LAG;
    /// How far the other core's clock is ahead of this core's, in whole seconds.
    Gauge "tributary_core_clock_offset_seconds" ["core"] => CLOCK_OFFSET;
    /// 1 if the node holds the [upgrade lock](../guides/upgrade.md#upgrade-with-installsh). Every
    /// core reports it for all nodes that were installed with `install.sh`.
    Gauge "tributary_upgrade_lock_held" ["node"] => HAS_LOCK;
    /// Releases that have failed on the node. `tributary ctl upgrade retry` resets it.
    Gauge "tributary_upgrade_failed_releases" ["node"] => FAILED_RELEASES;
    /// [Losses of data](../guides/operations.md#tributarydatalost) that no operator has
    /// acknowledged yet.
    Gauge "tributary_cluster_unacknowledged_losses" => LOSSES;
}

impl NodeMetrics<'_> {
    /// The metrics about edges, the clocks of other cores, the rollout and losses.
    pub(crate) fn collect(&self) -> Vec<Metric> {
        let now_ms = self.cluster.now_ms();
        let mut metrics = self.edge_lags(now_ms);
        metrics.extend(self.clock_offsets(now_ms));
        metrics.extend(self.installations(now_ms));
        metrics
            .push(LOSSES.of(&[], self.cluster.metadata().losses.unacknowledged().count() as f64));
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
        let lags = by_name.into_iter().map(|((name, region), watermark_ms)| {
            EDGE_LAG.of(&[&name, &region], now_ms.saturating_sub(watermark_ms) as f64 / 1000.0)
        });
        lags.collect()
    }

    fn clock_offsets(&self, now_ms: i64) -> Vec<Metric> {
        let membership = self.cluster.membership();
        let offsets = membership.staying().filter_map(|(id, core)| {
            let offset_ms = self.cluster.reported_now_ms(id)?.saturating_sub(now_ms);
            Some(CLOCK_OFFSET.of(&[&core.name], (offset_ms / 1000) as f64))
        });
        offsets.collect()
    }

    fn installations(&self, now_ms: i64) -> Vec<Metric> {
        let state = self.cluster.metadata();
        let mut metrics = Vec::new();
        for (node, installation) in &state.rollout.nodes {
            let node = node.to_string();
            metrics.push(HAS_LOCK.of(&[&node], installation.lock_at(now_ms).is_some().into()));
            metrics.push(FAILED_RELEASES.of(&[&node], installation.failures.len() as f64));
        }
        metrics
    }
}
