//! The next step by which a leader brings its Raft group to where the ring wants it. No IO.
//!
//! A new replica is first a copy, then a learner, and then a voter that replaces an old one. The
//! voters change by one core at a time, and only to a set of which most are healthy. A leader never
//! removes itself: it transfers its leadership first.

use std::collections::BTreeSet;

use tributary_metadata::is_quorum;
use tributary_ring::REPLICAS;

use crate::adapter::types::Members;

/// A leader's view of its Raft group.
pub(super) struct Situation<'a> {
    pub(super) leader: u64,
    /// The committed members.
    pub(super) members: &'a Members,
    /// The cores that should vote, in the order in which they should lead.
    pub(super) wanted_voters: &'a [u64],
    /// The cores that should have a replica.
    pub(super) wanted_holders: &'a [u64],
    /// Whether a replica runs on a core.
    pub(super) has_replica: &'a dyn Fn(u64) -> bool,
    /// Whether the replica on a core is caught up, and that core is not about to stop.
    pub(super) is_healthy: &'a dyn Fn(u64) -> bool,
    /// Whether a core copies the leader's replica. Only this leader keeps the entries after that
    /// copy.
    pub(super) is_being_copied: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    AddLearner(u64),
    RemoveLearner(u64),
    SetVoters(BTreeSet<u64>),
    TransferLeadership(u64),
}

impl Situation<'_> {
    pub(super) fn next_step(&self) -> Option<Step> {
        match &self.members.get_joint_config()[..] {
            [voters] => self
                .change_learners()
                .or_else(|| self.change_voters(voters))
                .or_else(|| self.balance(voters)),
            // An earlier leader has left a change unfinished.
            joint => self.set_voters(joint.last()?.clone()),
        }
    }

    fn change_learners(&self) -> Option<Step> {
        let unwanted =
            self.members.non_write_voter_ids().find(|core| !self.wanted_holders.contains(core));
        let has_copied =
            |core: &u64| self.members.get_node(core).is_none() && (self.has_replica)(*core);
        let copied = self.wanted_holders.iter().copied().find(has_copied);
        unwanted.map(Step::RemoveLearner).or(copied.map(Step::AddLearner))
    }

    fn change_voters(&self, voters: &BTreeSet<u64>) -> Option<Step> {
        let mut next = voters.clone();
        next.extend(
            self.members
                .non_write_voter_ids()
                .find(|core| self.wanted_voters.contains(core) && (self.is_healthy)(*core)),
        );
        if next.len() > REPLICAS || self.wanted_voters.iter().all(|core| next.contains(core)) {
            let unwanted = voters.iter().copied().filter(|core| !self.wanted_voters.contains(core));
            let least_useful =
                unwanted.min_by_key(|core| ((self.is_healthy)(*core), *core == self.leader));
            next.retain(|core| Some(*core) != least_useful);
        }
        if next == *voters || !is_quorum(&next, self.is_healthy) {
            return None;
        }
        // If no other voter can become the leader, the new one joins first and becomes the leader
        // afterwards.
        if let Some(step) = self.set_voters(next.clone()) {
            return Some(step);
        }
        if next.is_subset(voters) {
            return None;
        }
        Some(Step::SetVoters(&next | voters))
    }

    fn set_voters(&self, next: BTreeSet<u64>) -> Option<Step> {
        if next.contains(&self.leader) {
            return Some(Step::SetVoters(next));
        }
        let staying = self.members.voter_ids().filter(|core| next.contains(core)).collect();
        self.best_leader(&staying).map(Step::TransferLeadership)
    }

    fn balance(&self, voters: &BTreeSet<u64>) -> Option<Step> {
        let best = self.best_leader(voters).filter(|core| self.wanted_voters.contains(core))?;
        (best != self.leader && !self.is_being_copied).then_some(Step::TransferLeadership(best))
    }

    fn best_leader(&self, among: &BTreeSet<u64>) -> Option<u64> {
        let mut in_order = self.wanted_voters.iter().chain(among).copied();
        in_order.find(|core| among.contains(core) && (self.is_healthy)(*core))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all steps from `voters`, of which the first leads. Returns each new set of voters, and
    /// the last leader.
    fn follow(voters: &[u64], wanted: &[u64], dead: &[u64]) -> (Vec<Vec<u64>>, u64) {
        let mut leader = voters[0];
        let mut voters: BTreeSet<_> = voters.iter().copied().collect();
        let mut learners = BTreeSet::new();
        let mut history = Vec::new();
        let is_alive = |core| !dead.contains(&core);
        for _ in 0..20 {
            let members = Members::new_with_defaults(vec![voters.clone()], learners.clone());
            let situation = Situation {
                leader,
                members: &members,
                wanted_voters: wanted,
                wanted_holders: wanted,
                has_replica: &is_alive,
                is_healthy: &is_alive,
                is_being_copied: false,
            };
            match situation.next_step() {
                None => return (history, leader),
                Some(Step::AddLearner(core)) => assert!(learners.insert(core)),
                Some(Step::RemoveLearner(core)) => assert!(learners.remove(&core)),
                Some(Step::TransferLeadership(core)) => leader = core,
                Some(Step::SetVoters(next)) => {
                    history.push(next.iter().copied().collect());
                    voters = next;
                }
            }
            assert!(voters.contains(&leader) && is_alive(leader));
        }
        panic!("the steps do not end: {history:?}");
    }

    #[test]
    fn voters_change_one_at_a_time_and_the_dead_one_goes_first() {
        assert_eq!(
            follow(&[1, 2, 3], &[5, 4, 6], &[3]),
            (vec![vec![1, 2, 4], vec![1, 4, 5], vec![4, 5, 6]], 5)
        );
    }

    #[test]
    fn a_voter_stays_while_its_successor_is_dead() {
        assert_eq!(follow(&[3, 2, 1], &[4, 1, 2], &[4]), (vec![], 1));
    }

    #[test]
    fn no_change_gives_the_quorum_away() {
        assert_eq!(follow(&[1, 2, 3], &[1, 2], &[2]), (vec![], 1));
    }

    #[test]
    fn a_single_voter_gets_company_or_a_successor() {
        assert_eq!(follow(&[1], &[1, 2, 3], &[]), (vec![vec![1, 2], vec![1, 2, 3]], 1));
        assert_eq!(follow(&[1], &[2], &[]), (vec![vec![1, 2], vec![2]], 2));
    }
}
