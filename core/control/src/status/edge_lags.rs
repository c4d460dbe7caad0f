//! How far each edge lags, according to its watermarks in this core's shards.

use std::collections::BTreeMap;

use tributary_proto::EdgeId;
use tributary_raft::Cluster;

/// The lag of each edge in this core's shards, by its name and region. An edge with several ids lags
/// as much as the slowest of them, since queries wait for each.
pub(super) fn edge_lags_ms(cluster: &Cluster) -> BTreeMap<(String, String), i64> {
    let mut by_id = BTreeMap::<EdgeId, i64>::new();
    for view in cluster.store().views() {
        let completeness = view.completeness();
        for (producer, watermark_ms) in completeness.live.iter() {
            if *watermark_ms > i64::MIN {
                let lowest_ms = by_id.entry(producer.edge).or_insert(i64::MAX);
                *lowest_ms = (*lowest_ms).min(*watermark_ms);
            }
        }
    }
    let state = cluster.metadata();
    let now_ms = cluster.now_ms();
    let mut by_name = BTreeMap::new();
    for (id, watermark_ms) in by_id {
        if let Some(edge) = state.edges.get(&id.to_string()).filter(|edge| !edge.is_core()) {
            let name = edge.name.short().to_owned();
            let lag_ms = by_name.entry((name, edge.region.clone())).or_insert(i64::MIN);
            *lag_ms = now_ms.saturating_sub(watermark_ms).max(*lag_ms);
        }
    }
    by_name
}
