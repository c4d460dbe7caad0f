//! What a core does about a revert of its data folder: it compares its progress mark with what
//! the others have seen, and decides whether its stale replicas have to wait for a copy. `progress`
//! explains the marks (decision 0100).

use std::collections::BTreeSet;

use tokio::time::Instant;
use tracing::error;
use tributary_metadata::{RaftGroupId, is_quorum};

use crate::node::raft_node::RaftNode;

/// The number of election timeouts for which a core that has started waits to hear from all others,
/// before it takes part in an election. A missing core may be the only one that can tell that this
/// core's data folder was reverted.
const WITNESS_TIMEOUTS: u32 = 3;

impl RaftNode {
    /// Detects a revert of this core's data folder, and then marks all its replicas as stale. The
    /// folder was reverted if `seen`, the highest progress mark that the core `witness` has seen of
    /// this core, is above this core's own mark.
    pub(crate) fn check_own_mark(&self, witness: u64, seen: u64, witness_version: u64) {
        if seen <= self.progress.mark() {
            return;
        }
        let topology = self.topology();
        let membership = &topology.membership;
        error!(
            witness = membership.name(witness),
            "this core's data folder has gone back in time, as after the revert of a disk snapshot: its replicas do not vote until they are copied again"
        );
        let stale = topology.voters.keys().map(|id| (id.0, membership.timeline_of(id.number())));
        self.progress.note_revert(seen, witness_version, stale.collect());
    }

    /// Whether the other cores have had their chance to report that this core's data folder was
    /// reverted: all have responded to a heartbeat, or the wait for them has timed out.
    pub(crate) fn has_heard_witnesses(&self) -> bool {
        let waited = self.progress.asking_since.get().map(Instant::elapsed);
        self.peers().iter().all(|peer| peer.report().is_some())
            || waited >= Some(WITNESS_TIMEOUTS * self.election_timeout())
    }

    /// Whether a replica that is stale after a revert of the data folder has to wait for a copy of
    /// the leader's. The membership may have been reverted too, so only a current one can show that
    /// there is no leader to copy from.
    pub(crate) fn needs_copy_after_revert(&self, group: RaftGroupId) -> bool {
        self.membership().version < self.progress.witness_version()
            || !self.has_heard_witnesses()
            || self.has_unreverted_quorum(group)
    }

    /// Whether the local replica of a Raft group has gone back in time with a revert of the data
    /// folder, and has not been copied or rebuilt since.
    pub(crate) fn is_stale(&self, group: RaftGroupId) -> bool {
        let stale_in = self.progress.stale_in(group);
        stale_in.is_some_and(|timeline| timeline == self.membership().timeline_of(group.number()))
    }

    pub(crate) async fn await_stale(&self, group: RaftGroupId) {
        let mut changes = self.progress.subscribe();
        while !self.is_stale(group) {
            changes.changed().await.expect("the sender is in `self`");
        }
    }

    /// Whether the cores that were not reverted could elect a leader to copy from. They cannot if
    /// the disks of the whole cluster were reverted together.
    fn has_unreverted_quorum(&self, group: RaftGroupId) -> bool {
        let is_reverted = |core| {
            core == self.id || self.peer_report(core).is_some_and(|report| report.is_reverted)
        };
        let has_quorum = |voters: &BTreeSet<u64>| is_quorum(voters, |core| !is_reverted(core));
        let by_ring = has_quorum(&self.topology().voters[&group].iter().copied().collect());
        let state = self.state();
        let Some(placement) = state.placements.get(&group) else { return by_ring };
        // The placements have gone back in time with the cluster metadata, perhaps to when the
        // cluster had fewer cores. The ring has not, since heartbeats bring the membership.
        has_quorum(&placement.voters) || (by_ring && self.is_stale(RaftGroupId::METADATA))
    }
}
