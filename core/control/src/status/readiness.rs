//! Whether cores and shards work, according to the cluster status.

use std::collections::BTreeSet;

use tributary_admin_proto::{ShardStatus, StatusResponse};
use tributary_metadata::{ClusterMetadata, Placement, RaftGroupId, id_text, is_quorum};
use tributary_raft::Cluster;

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
            && !has_quorum(shard, &cluster.metadata())
    };
    let shards = status.shards.iter().filter(|shard| !needs_operator(shard));
    let lagging = shards.chain(&status.metadata).filter(|group| {
        topology.holders(RaftGroupId(group.shard)).contains(&cluster.id())
            && !group.replicas.iter().any(|replica| replica.node == own && replica.is_current)
    });
    match lagging.count() {
        0 => None,
        replicas => Some(format!("{replicas} replicas of this core have not caught up yet")),
    }
}

/// Whether a Raft group has a leader, or a quorum of healthy replicas. The latter counts too, since
/// a Raft group has no leader for a moment at every election.
pub(crate) fn has_quorum(group: &ShardStatus, metadata: &ClusterMetadata) -> bool {
    let placement = metadata.placements.get(&RaftGroupId(group.shard));
    !group.leader.is_empty() || placement.is_none_or(|known| have_quorum(&known.voters, group))
}

/// Finds a Raft group that needs a core for its quorum: the core may vote in it, and its working
/// replicas form no quorum.
pub(crate) fn group_that_needs<'a>(
    core: u64,
    status: &'a StatusResponse,
    metadata: &ClusterMetadata,
) -> Option<&'a ShardStatus> {
    status.raft_groups().find(|group| {
        let placement = metadata.placements.get(&RaftGroupId(group.shard));
        placement.is_some_and(|known| is_needed(core, known, group))
    })
}

fn is_needed(
    core: u64,
    Placement { voters, learners, .. }: &Placement,
    group: &ShardStatus,
) -> bool {
    if !have_quorum(voters, group) {
        return voters.contains(&core);
    }
    // A learner may have become a voter since the placement was reported. That would explain why
    // the known voters have no leader.
    group.leader.is_empty()
        && learners.contains(&core)
        && !have_quorum(&(voters | &[core].into()), group)
}

fn have_quorum(voters: &BTreeSet<u64>, group: &ShardStatus) -> bool {
    is_quorum(voters, |core| {
        let mut replicas = group.replicas.iter();
        replicas.any(|replica| replica.node == id_text(core) && replica.failure.is_empty())
    })
}

/// The core among `cores` whose healthy replica has the most advanced log, and so would win an
/// election.
pub(crate) fn furthest_replica(
    group: &ShardStatus,
    cores: impl Iterator<Item = u64>,
) -> Option<u64> {
    let ranked = cores.filter_map(|core| {
        let replica = group.replicas.iter().find(|replica| replica.node == id_text(core))?;
        replica.failure.is_empty().then_some((replica.log_term, replica.log_entries, core))
    });
    ranked.max().map(|(_, _, core)| core)
}

/// Whether a healthy replica or the backup has a shard.
pub(crate) fn can_be_rebuilt(shard: &ShardStatus, metadata: &ClusterMetadata) -> bool {
    shard.replicas.iter().any(|replica| replica.failure.is_empty())
        || (metadata.membership.backup_url().is_some()
            && metadata.backup.shards.contains_key(&(shard.shard as u16)))
}

/// Whether a core has answered any other one within the last seconds.
pub(crate) fn is_heard(status: &StatusResponse, id: u64) -> bool {
    status.cores.iter().any(|core| core.round_trips_us.contains_key(&id_text(id)))
}

/// Whether the cluster metadata and the states of rules have a quorum.
pub(crate) fn can_change(status: &StatusResponse, metadata: &ClusterMetadata) -> bool {
    status.metadata.iter().chain(&status.rule_states).all(|group| has_quorum(group, metadata))
}

/// The surviving core that has to begin the new cluster after the quorum was lost: the one with the
/// most advanced replica of the cluster metadata. All survivors choose the same one.
pub(crate) fn best_survivor(cluster: &Cluster, status: &StatusResponse) -> Option<u64> {
    let membership = cluster.membership();
    let cores = membership.cores.keys().copied().filter(|id| !membership.is_lost(*id));
    furthest_replica(status.metadata.as_ref()?, cores)
}

#[cfg(test)]
mod tests {
    use tributary_admin_proto::ReplicaStatus;

    use super::*;

    #[test]
    fn a_dead_learner_is_needed_if_it_may_have_become_the_second_voter() {
        let placement =
            Placement { voters: [1].into(), learners: [2, 3].into(), ..Placement::default() };
        let replica = |core| ReplicaStatus { node: id_text(core), ..ReplicaStatus::default() };
        let group = ShardStatus { replicas: vec![replica(1), replica(3)], ..Default::default() };
        assert!(is_needed(2, &placement, &group));
        assert!(!is_needed(4, &placement, &group));
        assert!(!is_needed(2, &placement, &ShardStatus { leader: id_text(1), ..group }));
    }
}
