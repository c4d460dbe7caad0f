//! This core as a node of Raft groups: its id, the way to the other cores, and which cores are in which Raft group.

use std::sync::Arc;

use bytes::Bytes;
use tributary_link::Link;
use tributary_proto::ShardId;
use tributary_proto::link::{CoreMember, Cores, Request};
use tributary_ring::{REPLICAS, Ring};

use crate::adapter::types::{StoredMembers, first_members};
use crate::core_links::CoreLinks;

#[derive(Clone)]
pub struct RaftNode {
    /// The node's id, which it keeps as long as its data.
    pub id: u64,
    /// The cores of the cluster, this one among them.
    pub cores: Cores,
    /// The way to the others. `None` if there are none.
    pub links: Option<Arc<CoreLinks>>,
    /// The number of entries of each log that are kept for members that are away, although a checkpoint contains them.
    pub entries_kept: u64,
}

impl RaftNode {
    /// The usual `entries_kept`.
    pub const ENTRIES_KEPT: u64 = 10_000;

    /// A node that is the only member of its Raft groups.
    pub fn alone(id: u64) -> Self {
        RaftNode {
            id,
            cores: [(id, CoreMember::default())].into(),
            links: None,
            entries_kept: Self::ENTRIES_KEPT,
        }
    }

    pub fn is_alone(&self) -> bool {
        self.links.is_none()
    }

    /// The other cores, with their ids.
    pub(crate) fn others(&self) -> impl Iterator<Item = (u64, &CoreMember)> {
        self.cores.iter().map(|(id, core)| (*id, core)).filter(|(id, _)| *id != self.id)
    }

    /// Sends a request to another core over the bulk link, so the answer may be slow or large.
    pub(crate) async fn ask<R: Request>(
        &self,
        core: u64,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Answer, String> {
        self.bulk_link(core)?.ask(request, bulk).await.map_err(|error| error.to_string())
    }

    pub(crate) fn quick_link(&self, core: u64) -> Result<Arc<Link>, String> {
        self.route_to(core).map(|(links, address)| links.quick(address))
    }

    pub(crate) fn bulk_link(&self, core: u64) -> Result<Arc<Link>, String> {
        self.route_to(core).map(|(links, address)| links.bulk(address))
    }

    /// Reports an error in a part of an answer that the link cannot check.
    pub(crate) fn report_protocol_error(&self, core: u64, what: &str) {
        if let Some(links) = &self.links {
            let address = self.cores.get(&core).map_or("unknown", |core| &core.address);
            links.protocol_errors().report(address, what);
        }
    }

    fn route_to(&self, core: u64) -> Result<(&CoreLinks, &str), String> {
        let address = self.cores.get(&core).map(|core| &*core.address);
        self.links.as_deref().zip(address).ok_or_else(|| format!("the core {core:016x} is unknown"))
    }

    /// Returns, for each shard, the ids of the cores that hold a replica.
    pub(crate) fn placement(&self, shards: u16) -> Vec<Vec<u64>> {
        let ring = Ring::new(&self.cores);
        (0..shards).map(|shard| ring.replicas(ShardId(shard))).collect()
    }

    /// The first members of a shard's Raft group.
    pub(crate) fn members_of(&self, holders: &[u64]) -> StoredMembers {
        let members = holders.iter().map(|id| (*id, self.cores[id].clone())).collect();
        first_members(holders.iter().copied(), members)
    }

    /// The first members of the Raft group of the cluster's state. Every core follows it, and the first ones by name vote, in
    /// distinct zones if there are enough.
    pub(crate) fn members_of_meta(&self) -> StoredMembers {
        let mut cores: Vec<_> = self.cores.iter().collect();
        cores.sort_by_key(|(_, core)| &core.name);
        let mut zones = Vec::new();
        let (firsts, others): (Vec<_>, Vec<_>) = cores.into_iter().partition(|(_, core)| {
            let is_first = !zones.contains(&&core.zone);
            zones.push(&core.zone);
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
            (id, CoreMember { address: String::new(), name, zone: (*zone).into() })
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
