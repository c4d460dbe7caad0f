//! Plans how the cores that are left go on after the quorum was lost for good (decision 0088).

use std::collections::BTreeSet;

use tributary_metadata::{Rejection, Survivors, id_text};

use crate::core_registry::CoreRegistry;
use crate::status::{best_survivor, can_change, furthest_replica, is_heard};

impl CoreRegistry {
    /// Checks that the cluster has no quorum, that exactly the named cores are gone, and that this
    /// core has the best copy of the cluster metadata.
    pub async fn survivors(&self, lost: &[String]) -> Result<Survivors, Rejection> {
        let cluster = &self.cluster;
        let membership = cluster.membership();
        let status = self.status.get().await;
        let lost = lost.iter().map(|name| self.find_core(name));
        let lost = lost.collect::<Result<BTreeSet<_>, _>>()?;
        let mut cores = BTreeSet::new();
        for id in membership.cores.keys().copied().collect::<Vec<_>>() {
            let name = membership.name(id);
            if lost.contains(&id) && (is_heard(&status, id) || cluster.answers(id).await) {
                return Err(Rejection::NotLost(name));
            }
            if !lost.contains(&id) && !membership.is_lost(id) {
                if !status.cores.iter().any(|core| core.node == id_text(id) && core.is_up) {
                    return Err(Rejection::NotNamedAsLost(name));
                }
                cores.insert(id);
            }
        }
        if can_change(&status, &cluster.metadata()) {
            return Err(Rejection::HasQuorum);
        }
        let best_survivor = best_survivor(cluster, &status).ok_or(Rejection::NoMetadataLeft)?;
        if best_survivor != cluster.id() {
            return Err(Rejection::OtherSurvivor(membership.name(best_survivor)));
        }
        let by_shard = status
            .shards
            .iter()
            .map(|shard| furthest_replica(shard, cores.iter().copied()).unwrap_or(best_survivor))
            .collect();
        Ok(Survivors { cores, by_shard })
    }
}
