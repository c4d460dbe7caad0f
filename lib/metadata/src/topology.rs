//! The desired placement of replicas, according to the membership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_proto::ShardId;
use tributary_ring::Ring;

use crate::membership::Membership;
use crate::raft_group_id::RaftGroupId;

pub struct Topology {
    pub membership: Arc<Membership>,
    /// The cores that should vote in each Raft group, in the order in which they should lead it.
    pub voters: BTreeMap<RaftGroupId, Vec<u64>>,
}

impl Topology {
    pub fn new(membership: Arc<Membership>) -> Self {
        let staying = membership.staying().map(|(id, core)| (id, core.clone())).collect();
        let ring = Ring::new(&staying);
        let mut voters: BTreeMap<_, _> =
            (0..).map(RaftGroupId).zip(ring.placement(membership.shards)).collect();
        voters.extend(RaftGroupId::ON_ALL_CORES.map(|id| (id, ring.replicas(ShardId(u16::MAX)))));
        Topology { membership, voters }
    }

    /// The cores that should have a replica. Every core needs a replica of the cluster metadata,
    /// even while it leaves.
    pub fn holders(&self, id: RaftGroupId) -> Vec<u64> {
        if id.is_shard() {
            self.voters[&id].clone()
        } else {
            self.membership.cores.keys().copied().collect()
        }
    }
}

/// Whether more than half of the voters meet a condition.
pub fn is_quorum(voters: &BTreeSet<u64>, is_met: impl Fn(u64) -> bool) -> bool {
    2 * voters.iter().filter(|voter| is_met(**voter)).count() > voters.len()
}
