//! How far each edge lags, according to its watermarks in this core's shards.

use std::collections::{BTreeMap, BTreeSet};

use tributary_proto::EdgeId;
use tributary_raft::Cluster;
use tributary_time::{Millis, Timestamp};

/// The lag of each edge in this core's shards, by its name and region. An edge with several ids
/// lags as much as the slowest of them, since queries wait for each that is not `replaced`.
pub(super) fn edge_lags(
    cluster: &Cluster,
    replaced: &BTreeSet<EdgeId>,
) -> BTreeMap<(String, String), Millis> {
    let mut by_id = BTreeMap::<EdgeId, Timestamp>::new();
    for view in cluster.store().views() {
        let completeness = view.completeness();
        for (producer, watermark) in completeness.live.iter() {
            if *watermark > Timestamp::MIN && !replaced.contains(&producer.edge) {
                let lowest = by_id.entry(producer.edge).or_insert(Timestamp::MAX);
                *lowest = (*lowest).min(*watermark);
            }
        }
    }
    let state = cluster.metadata();
    let now = cluster.now();
    let mut by_name = BTreeMap::new();
    for (id, watermark) in by_id {
        if let Some(edge) = state.edges.get(&id.to_string()).filter(|edge| !edge.is_core()) {
            let name = edge.name.short().to_owned();
            let own = now.saturating_since(watermark);
            let lag = by_name.entry((name, edge.region.clone())).or_insert(own);
            *lag = own.max(*lag);
        }
    }
    by_name
}
