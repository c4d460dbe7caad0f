//! The state with which a new generation of a cluster begins: after a restore, or after the loss
//! of most cores.

use std::cmp::max_by_key;
use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_proto::Timeline;
use tributary_proto::link::{CoreMember, Cores};
use tributary_time::Timestamp;
use tributary_tls::pki::PeerName;

use crate::cluster_metadata::{ClusterMetadata, Placement};
use crate::membership::{Departure, Membership, Rebuild};
use crate::rule_states::RuleStates;

/// The state that a backup holds besides the shards. A core that finds it in its data folder
/// bootstraps the old cluster anew, with all shards still to be rebuilt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredState {
    pub metadata: ClusterMetadata,
    pub rule_states: RuleStates,
    /// The cluster's new generation, which is higher than all earlier ones.
    pub generation: u16,
    pub until: Option<Timestamp>,
    /// Whether the restore creates a separate cluster, which knows none of the old cluster's nodes.
    pub is_copy: bool,
}

/// The surviving cores, which go on after their cluster has lost its quorum.
#[derive(Clone, Debug)]
pub struct Survivors {
    pub cores: BTreeSet<u64>,
    /// For each shard, the core with its best replica.
    pub by_shard: Vec<u64>,
}

impl RestoredState {
    /// The membership with the core `id` in place of all old cores.
    pub fn membership(&self, id: u64, member: CoreMember) -> Membership {
        let old = &self.metadata.membership;
        let new = Membership::first(id, member, old.shards, old.settings);
        let mut membership = self.next_generation(old, new.cores, |_| id);
        if self.is_copy {
            membership.cluster = new.cluster;
            membership.trusted_cas = None;
        }
        membership
    }

    /// The membership with only the survivors. `in_use` is the membership that they have used so
    /// far, which may be older or newer than that of this state.
    pub fn surviving_membership(&self, survivors: &Survivors, in_use: &Membership) -> Membership {
        let old = max_by_key(&self.metadata.membership, in_use, |membership| membership.version);
        let mut cores = in_use.cores.clone();
        cores.retain(|id, _| survivors.cores.contains(id));
        let mut membership =
            self.next_generation(old, cores, |shard| survivors.by_shard[usize::from(shard)]);
        // The cores serve while they rebuild the shards, unlike the first core of a restore.
        let timeline = Timeline::first_of(self.generation);
        membership.timelines = (0..old.shards).map(|shard| (shard, timeline)).collect();
        membership
    }

    /// The initial metadata of the restored cluster, in which only the core `id` has replicas.
    pub fn first_metadata(&self, id: u64, membership: Membership) -> ClusterMetadata {
        let mut old = self.metadata.clone();
        let mut first = ClusterMetadata::first(membership);
        for (group, placement) in &mut first.placements {
            let rebuild = first.membership.rebuilds.get(&group.number());
            *placement = Placement {
                timeline: first.membership.timeline_of(group.number()),
                voters: [rebuild.map_or(id, |rebuild| rebuild.core)].into(),
                ..Placement::default()
            };
        }
        let stays = |name: &PeerName| {
            let earlier = self.metadata.registrations.nodes.get(name);
            let is_survivor = earlier.is_some_and(|node| !first.membership.has_revoked(&node.key));
            (!name.is_core() || is_survivor) && !self.is_copy
        };
        let registrations = Arc::make_mut(&mut old.registrations);
        registrations.tokens.retain(|_, _| !self.is_copy);
        registrations.nodes.retain(|name, _| stays(name));
        Arc::make_mut(&mut old.rollout).nodes.retain(|name, _| stays(name));
        old.edges.retain(|_, edge| stays(&edge.name));
        Arc::make_mut(&mut old.tenant_registry).version = self.first_version();
        for core in first.membership.cores.values() {
            old.note_first_core(core);
        }
        ClusterMetadata { membership: first.membership, placements: first.placements, ..old }
    }

    /// The membership of the new generation, in which only `cores` take part and all shards are
    /// rebuilt, each by the core that `rebuilder` names. All other cores are refused from now on.
    fn next_generation(
        &self,
        old: &Membership,
        cores: Cores,
        rebuilder: impl Fn(u16) -> u64,
    ) -> Membership {
        let mut old = old.clone();
        old.departures.extend(old.cores.keys().map(|core| (*core, Departure::Lost)));
        old.departures.retain(|id, _| !cores.contains_key(id));
        let registered =
            self.metadata.registrations.nodes.iter().filter(|(name, _)| name.is_core());
        let keys =
            old.cores.values().map(|core| &core.key).chain(registered.map(|(_, node)| &node.key));
        old.revoked_keys.extend(keys.filter(|key| !key.is_empty()).cloned());
        old.revoked_keys.retain(|key| cores.values().all(|core| core.key != *key));
        let rebuilds = (0..old.shards)
            .map(|shard| {
                let core = rebuilder(shard);
                (shard, Rebuild { core, until: self.until, accepts_loss: false })
            })
            .collect();
        Membership {
            version: self.first_version(),
            cores,
            generation: self.generation,
            timelines: Default::default(),
            rebuilds,
            ..old
        }
    }

    /// The first version number of the new generation, which is above all those of the old cluster.
    /// Nodes take only newer versions, and may have seen some that the backup lacks.
    fn first_version(&self) -> u64 {
        u64::from(self.generation) << 36
    }
}
