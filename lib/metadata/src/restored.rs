//! The state with which a restored cluster begins.

use std::sync::Arc;

use tributary_link::pki::PeerName;
use tributary_proto::link::CoreMember;

use crate::cluster_metadata::ClusterMetadata;
use crate::membership::{Departure, Membership, Rebuild};
use crate::rule_states::RuleStates;

/// The state that a backup holds besides the shards. A core that finds it in its data folder
/// bootstraps the old cluster anew, with itself as the only core, and with all shards still to be
/// rebuilt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestoredState {
    pub metadata: ClusterMetadata,
    pub rule_states: RuleStates,
    /// The cluster's new generation, which is higher than all earlier ones.
    pub generation: u16,
    pub until_ms: Option<i64>,
    /// Whether the result is a cluster of its own, which knows none of the old nodes.
    pub is_copy: bool,
}

impl RestoredState {
    /// The membership with the core `id` in place of all old cores, which are refused from now on.
    pub fn membership(&self, id: u64, member: CoreMember) -> Membership {
        let mut old = self.metadata.membership.clone();
        let new = Membership::first(id, member, old.shards, old.settings);
        old.departures.extend(old.cores.keys().map(|core| (*core, Departure::Lost)));
        let registered =
            self.metadata.registrations.nodes.iter().filter(|(name, _)| name.is_core());
        let keys =
            old.cores.values().map(|core| &core.key).chain(registered.map(|(_, node)| &node.key));
        old.revoked_keys.extend(keys.filter(|key| !key.is_empty()).cloned());
        let rebuild = Rebuild { core: id, until_ms: self.until_ms, accepts_loss: false };
        Membership {
            cluster: if self.is_copy { new.cluster } else { old.cluster },
            version: self.first_version(),
            cores: new.cores,
            generation: self.generation,
            timelines: Default::default(),
            rebuilds: (0..old.shards).map(|shard| (shard, rebuild)).collect(),
            ..old
        }
    }

    pub fn first_metadata(&self, membership: Membership) -> ClusterMetadata {
        let mut old = self.metadata.clone();
        let first = ClusterMetadata::first(membership);
        let stays = |name: &PeerName| !name.is_core() && !self.is_copy;
        let registrations = Arc::make_mut(&mut old.registrations);
        registrations.tokens.retain(|_, _| !self.is_copy);
        registrations.nodes.retain(|name, _| stays(name));
        registrations.nodes.extend(first.registrations.nodes.clone());
        Arc::make_mut(&mut old.rollout).nodes.retain(|name, _| stays(name));
        old.edges.retain(|_, edge| stays(&edge.name));
        Arc::make_mut(&mut old.tenant_registry).version = self.first_version();
        ClusterMetadata {
            membership: first.membership,
            placements: first.placements,
            backup: first.backup,
            ..old
        }
    }

    /// A version above all of the old cluster. Nodes take only newer versions, and may have seen
    /// some that the backup lacks.
    fn first_version(&self) -> u64 {
        u64::from(self.generation) << 36
    }
}
