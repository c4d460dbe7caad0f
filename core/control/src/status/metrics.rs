//! What a core reports about the other nodes of its cluster. An unreachable node cannot deliver its
//! own metrics.

use std::collections::BTreeMap;

use tributary_raft::Cluster;
use tributary_runtime::{Metric, metric_specs};
use tributary_time::Timestamp;

use super::cluster_status::ClusterStatus;
use super::edge_lags::edge_lags;
use super::edge_reports::EdgeReports;

pub(crate) struct NodeMetrics<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) status: &'a ClusterStatus,
    pub(crate) reports: &'a EdgeReports,
}

metric_specs! {
    /// How far an edge is lagging: the age of its oldest watermark in this core's shards. It is
    /// normally below two windows plus `edge.grace`, and grows while the edge is unreachable.
    Gauge "tributary_cluster_edge_lag_seconds" ["edge", "region"] => EDGE_LAG;
    /// How far the other core's clock is ahead of this core's, in whole seconds.
    Gauge "tributary_core_clock_offset_seconds" ["core"] => CLOCK_OFFSET;
    /// How far the clock of an edge that reports to this core is ahead of the cluster time, in
    /// whole seconds.
    Gauge "tributary_cluster_edge_clock_offset_seconds" ["edge"] => EDGE_CLOCK_OFFSET;
    /// How far the time by which data expires is behind the cluster time. It is absent while the
    /// clocks of the cores do not agree.
    Gauge "tributary_cluster_deletion_lag_seconds" => DELETION_LAG;
    /// Raft groups whose replicas differ although they have applied the same entries.
    Gauge "tributary_cluster_diverged_raft_groups" => DIVERGED;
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
        let now = self.cluster.now();
        let lags = edge_lags(self.cluster, &self.status.replaced_edges()).into_iter();
        let mut metrics: Vec<_> = lags
            .map(|((name, region), lag)| EDGE_LAG.with_value(&[&name, &region], lag.as_secs_f64()))
            .collect();
        metrics.extend(self.clock_offsets());
        metrics.extend(self.edge_clock_offsets());
        let deletion_lag = self.cluster.deletion_time().map(|time| now - time.timestamp());
        metrics.extend(deletion_lag.map(|lag| DELETION_LAG.with_value(&[], lag.as_secs() as f64)));
        metrics.push(DIVERGED.with_value(&[], self.status.diverged_raft_groups() as f64));
        metrics.extend(self.installations(now));
        metrics.push(
            LOSSES.with_value(&[], self.cluster.metadata().losses.unacknowledged().count() as f64),
        );
        metrics
    }

    fn clock_offsets(&self) -> Vec<Metric> {
        let cluster = self.cluster;
        let offset = |id| Some(cluster.condition_of(id)?.clock_offset);
        let membership = cluster.membership();
        let others = membership.staying().filter(|(id, _)| *id != cluster.id());
        let offsets = others.filter_map(|(id, core)| {
            let offset = offset(id)?.saturating_sub(offset(cluster.id())?);
            Some(CLOCK_OFFSET.with_value(&[&core.name], offset.as_secs() as f64))
        });
        offsets.collect()
    }

    fn edge_clock_offsets(&self) -> Vec<Metric> {
        let state = self.cluster.metadata();
        let connected = self.reports.all().into_iter().filter(|edge| edge.is_connected);
        let by_name: BTreeMap<_, _> = connected
            .filter_map(|edge| {
                Some((state.edges.get(&edge.id)?.name.short(), edge.clock_offset_ms? / 1000))
            })
            .collect();
        by_name
            .into_iter()
            .map(|(name, offset_s)| EDGE_CLOCK_OFFSET.with_value(&[name], offset_s as f64))
            .collect()
    }

    fn installations(&self, now: Timestamp) -> Vec<Metric> {
        let state = self.cluster.metadata();
        let mut metrics = Vec::new();
        for (node, installation) in &state.rollout.nodes {
            let node = node.to_string();
            metrics.push(HAS_LOCK.with_value(&[&node], installation.lock_at(now).is_some().into()));
            metrics.push(FAILED_RELEASES.with_value(&[&node], installation.failures.len() as f64));
        }
        metrics
    }
}
