//! Anti-entropy check: finds replicas that differ although they have applied the same number of
//! entries. That takes a rollback of a data folder which no other core could tell, or a bug
//! (decision 0100).

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tracing::error;
use tributary_admin_proto::ShardStatus;
use tributary_metadata::RaftGroupId;

/// The Raft groups that have diverged, each with the ids of the cores whose replicas are in the
/// minority. The replicas of a busy shard cannot be compared each time, so a finding is kept.
#[derive(Default)]
pub(super) struct Divergence(Mutex<BTreeMap<u32, BTreeSet<String>>>);

impl Divergence {
    /// Compares the replicas of a Raft group, and sets `has_diverged`.
    pub(super) fn check(&self, group: &mut ShardStatus) {
        let mut diverged = self.0.lock();
        let current: Vec<_> = group
            .replicas
            .iter()
            .filter(|replica| replica.is_current && replica.digest.is_some())
            .collect();
        let mut odd = BTreeSet::new();
        let mut confirmed = BTreeSet::new();
        for replica in &current {
            let mut peers = current
                .iter()
                .filter(|other| other.node != replica.node && other.entries == replica.entries)
                .peekable();
            let has_peers = peers.peek().is_some();
            if peers.any(|other| other.digest == replica.digest) {
                confirmed.insert(&replica.node);
            } else if has_peers {
                odd.insert(replica.node.clone());
            }
        }
        let known = diverged.entry(group.shard).or_default();
        if known.is_empty() && !odd.is_empty() {
            error!(cores = ?odd, "the replicas of {} have diverged", RaftGroupId(group.shard));
        }
        // A core that was replaced has another id.
        let is_complete = group.shortage.is_empty();
        let holds = |node: &String| group.replicas.iter().any(|replica| replica.node == *node);
        known.retain(|node| !confirmed.contains(node) && (holds(node) || !is_complete));
        known.extend(odd);
        group.has_diverged = !known.is_empty();
    }

    /// The number of Raft groups that have diverged.
    pub(super) fn count(&self) -> usize {
        self.0.lock().values().filter(|cores| !cores.is_empty()).count()
    }

    /// The ids of the cores whose replicas differ from the others.
    pub(super) fn cores(&self) -> BTreeSet<String> {
        self.0.lock().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use tributary_admin_proto::ReplicaStatus;

    use super::*;

    /// Checks replicas, each with its core, entries and digest. Returns the cores that are blamed.
    fn blamed(divergence: &Divergence, replicas: &[(&str, u64, u64)]) -> Vec<String> {
        let replicas = replicas.iter().map(|&(node, entries, digest)| ReplicaStatus {
            node: node.into(),
            entries,
            digest: Some(digest),
            is_current: true,
            ..ReplicaStatus::default()
        });
        let mut group = ShardStatus { replicas: replicas.collect(), ..ShardStatus::default() };
        divergence.check(&mut group);
        assert_eq!(group.has_diverged, divergence.count() > 0);
        divergence.cores().into_iter().collect()
    }

    #[test]
    fn only_replicas_with_the_same_number_of_entries_are_compared() {
        let replicas = [("a", 7, 70), ("b", 8, 80), ("c", 8, 80)];
        assert_eq!(blamed(&Divergence::default(), &replicas), [""; 0]);
    }

    #[test]
    fn a_finding_stays_until_the_odd_replica_is_equal_or_replaced() {
        let divergence = Divergence::default();
        assert_eq!(blamed(&divergence, &[("a", 7, 1), ("b", 7, 2), ("c", 6, 9)]), ["a", "b"]);
        assert_eq!(blamed(&divergence, &[("a", 7, 1), ("b", 7, 2), ("c", 7, 2)]), ["a"]);
        assert_eq!(blamed(&divergence, &[("a", 8, 3), ("b", 9, 4), ("c", 9, 4)]), ["a"]);
        assert_eq!(blamed(&divergence, &[("d", 8, 5), ("b", 9, 4), ("c", 9, 4)]), [""; 0]);
    }
}
