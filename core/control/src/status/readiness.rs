//! Whether cores and shards work, according to the cluster status.

use tributary_admin_proto::{ShardStatus, StatusResponse};
use tributary_metadata::{Membership, RaftGroupId, id_text};
use tributary_raft::Cluster;
use tributary_ring::REPLICAS;

/// Says what this core still waits for: that the running cores reach it, and that its replicas
/// catch up.
pub(super) fn reason_not_ready(cluster: &Cluster, status: &StatusResponse) -> Option<String> {
    let topology = cluster.topology();
    let own = id_text(cluster.id());
    let mut others = status.cores.iter().filter(|core| core.is_up && core.node != own);
    if let Some(core) = others.find(|core| !core.round_trips_us.contains_key(&own)) {
        return Some(format!("{} does not reach this core yet", core.name));
    }
    // Waiting does not help such a shard, and the operator needs the core to repair it.
    let needs_operator = |shard: &ShardStatus| {
        let has_stopped = shard.replicas.iter().any(|replica| replica.stopped_at.is_some());
        (has_stopped || status.cores.iter().all(|core| core.is_up))
            && !has_majority(shard, &topology.membership)
    };
    let shards = status.shards.iter().filter(|shard| !needs_operator(shard));
    let lagging = shards.chain(&status.state).filter(|group| {
        topology.holders(RaftGroupId(group.shard)).contains(&cluster.id())
            && !group.replicas.iter().any(|replica| replica.node == own && replica.is_current)
    });
    match lagging.count() {
        0 => None,
        replicas => Some(format!("{replicas} replicas of this core have not caught up yet")),
    }
}

/// A shard has no leader for a moment at every election, so a majority of healthy replicas counts
/// too.
pub(crate) fn has_majority(shard: &ShardStatus, membership: &Membership) -> bool {
    let healthy = shard.replicas.iter().filter(|replica| replica.failure.is_empty()).count();
    !shard.leader.is_empty() || 2 * healthy > membership.cores.len().min(REPLICAS)
}

/// Whether a core has answered any other one within the last seconds.
pub(crate) fn is_heard(status: &StatusResponse, id: u64) -> bool {
    status.cores.iter().any(|core| core.round_trips_us.contains_key(&id_text(id)))
}
