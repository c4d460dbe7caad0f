//! A node as a member of its groups, and which nodes are in which group.

use std::collections::HashMap;
use std::sync::Arc;

use tributary_proto::ShardId;
use tributary_ring::{Member, REPLICAS, Ring};

use crate::adapter::network::{CoreLinks, Network};
use crate::adapter::types::{Peer, Peers, StoredMembers, first_members};

#[derive(Clone)]
pub struct RaftNode {
    /// The node's id, which it keeps as long as its data.
    pub id: u64,
    /// The cores of the cluster, this one among them.
    pub cores: Peers,
    /// The way to the others. `None` if there are none.
    pub links: Option<Arc<CoreLinks>>,
    /// The number of entries of each log that are kept for members that are away, although a checkpoint contains them.
    pub entries_kept: u64,
}

impl RaftNode {
    /// The usual `entries_kept`.
    pub const ENTRIES_KEPT: u64 = 10_000;

    /// A node that is the only member of its groups.
    pub fn alone(id: u64) -> Self {
        RaftNode {
            id,
            cores: [(id, Peer::default())].into(),
            links: None,
            entries_kept: Self::ENTRIES_KEPT,
        }
    }

    pub(crate) fn network(&self, group: u32) -> Network {
        let (copying, contact) = (Arc::default(), Arc::default());
        Network { group, links: self.links.clone(), copying, contact }
    }

    /// For each shard, the cores that hold a replica.
    pub(crate) fn placement(&self, shards: u16) -> Vec<Vec<u64>> {
        let member = |peer: &Peer| Member { name: peer.name.clone(), zone: peer.zone.clone() };
        let ring = Ring::new(self.cores.values().map(member));
        let by_name: HashMap<&str, u64> =
            self.cores.iter().map(|(id, peer)| (&*peer.name, *id)).collect();
        let holders =
            |shard| ring.replicas(shard).iter().map(|core| by_name[&*core.name]).collect();
        (0..shards).map(|shard| holders(ShardId(shard))).collect()
    }

    /// The first members of a shard's group.
    pub(crate) fn members_of(&self, holders: &[u64]) -> StoredMembers {
        let members = holders.iter().map(|id| (*id, self.cores[id].clone())).collect();
        first_members(holders.iter().copied(), members)
    }

    /// The first members of the group of the cluster's state. Every core follows it, and the first ones by name vote, in
    /// distinct zones if there are enough.
    pub(crate) fn members_of_meta(&self) -> StoredMembers {
        let mut cores: Vec<_> = self.cores.iter().collect();
        cores.sort_by_key(|(_, peer)| &peer.name);
        let mut zones = Vec::new();
        let (firsts, others): (Vec<_>, Vec<_>) = cores.into_iter().partition(|(_, peer)| {
            let is_first = !zones.contains(&&peer.zone);
            zones.push(&peer.zone);
            is_first
        });
        let voters = firsts.into_iter().chain(others).take(REPLICAS).map(|(id, _)| *id);
        first_members(voters, self.cores.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(zones: &[&str]) -> RaftNode {
        let core = |(index, zone): (usize, &&str)| {
            let (id, name) = (9 - index as u64, format!("core-{index}"));
            (id, Peer { address: String::new(), name, zone: (*zone).into() })
        };
        RaftNode { cores: zones.iter().enumerate().map(core).collect(), ..RaftNode::alone(9) }
    }

    #[test]
    fn three_cores_in_distinct_zones_vote_on_the_state_of_the_cluster() {
        for (zones, expected) in [
            (vec!["a", "a", "b", "c"], vec![6, 7, 9]),
            (vec!["", "", "", "", ""], vec![7, 8, 9]),
            (vec!["a", "b"], vec![8, 9]),
        ] {
            let members = node(&zones).members_of_meta();
            let voters: Vec<_> = members.membership().voter_ids().collect();
            assert_eq!(voters, expected, "{zones:?}");
            assert_eq!(members.membership().nodes().count(), zones.len());
        }
    }

    #[test]
    fn no_node_holds_all_shards_of_five() {
        let placement = node(&["a", "b", "c", "d", "e"]).placement(16);
        for id in 5..=9 {
            let held = placement.iter().filter(|holders| holders.contains(&id)).count();
            assert!((4..16).contains(&held), "{id} holds {held} shards");
        }
    }
}
