//! Where the replicas should be, according to a roster.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_proto::ShardId;
use tributary_ring::Ring;

use crate::state::raft_group_id::RaftGroupId;
use crate::state::roster::Roster;

pub(crate) struct Topology {
    pub(crate) roster: Arc<Roster>,
    /// The cores that should vote in each Raft group, in the order in which they should lead it.
    pub(crate) voters: BTreeMap<RaftGroupId, Vec<u64>>,
}

impl Topology {
    pub(crate) fn new(roster: Arc<Roster>) -> Self {
        let staying = roster.staying().map(|(id, core)| (id, core.clone())).collect();
        let ring = Ring::new(&staying);
        let mut voters: BTreeMap<_, _> =
            (0..).map(RaftGroupId).zip(ring.placement(roster.shards)).collect();
        voters.insert(RaftGroupId::META, ring.replicas(ShardId(u16::MAX)));
        Topology { roster, voters }
    }

    /// The cores that should have a replica. Every core needs one of the cluster's state, even while it leaves.
    pub(crate) fn holders(&self, id: RaftGroupId) -> Vec<u64> {
        match id {
            RaftGroupId::META => self.roster.cores.keys().copied().collect(),
            shard => self.voters[&shard].clone(),
        }
    }
}
