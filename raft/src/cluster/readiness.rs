//! Whether a core that has just started is of full use to its cluster, so that the next one may be restarted.

use tributary_metadata::{RaftGroupId, id_text};
use tributary_proto::admin::ShardStatus;

use super::handle::Cluster;
use super::rebuilds::has_majority;

impl Cluster {
    /// Says what this core still waits for: that the running cores reach it, and that its replicas catch up.
    pub async fn reason_not_ready(&self) -> Option<String> {
        let (status, topology) = (self.status().await, self.node.topology());
        let own = id_text(self.node.id);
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
            topology.holders(RaftGroupId(group.shard)).contains(&self.node.id)
                && !group.replicas.iter().any(|replica| replica.node == own && replica.is_current)
        });
        match lagging.count() {
            0 => None,
            replicas => Some(format!("{replicas} replicas of this core have not caught up yet")),
        }
    }
}
