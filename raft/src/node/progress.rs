//! Rollback detection: how a core learns that its data folder has gone back in time, as after the
//! revert of a disk snapshot (decision 0100).
//!
//! Each core raises a **progress mark** in its file `PROGRESS` every few seconds, and the others
//! remember the highest one that they have seen. Heartbeats carry that back in both directions, and
//! come before any election. A core that hears of a higher mark than it has may have forgotten
//! votes and entries. Its replicas are then **stale**: they take no part in Raft until they are
//! copied again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::error;
use tributary_access::stored::Stored;
use tributary_disk::Disk;
use tributary_metadata::{RaftGroupId, is_quorum};
use tributary_proto::Timeline;

use crate::node::raft_node::RaftNode;

const PROGRESS_FILE: &str = "PROGRESS";
/// How long the metrics show a revert at least. Small replicas are copied between two scrapes.
const REPORT_FOR: Duration = Duration::from_secs(60);
/// For so many election timeouts, a core that has started waits to hear from all others before it
/// takes part in an election. The one that is missing may be the only witness of a revert.
const WITNESS_TIMEOUTS: u32 = 3;

#[derive(Default)]
pub(crate) struct Progress {
    /// When this process has begun to send heartbeats.
    pub(crate) asking_since: OnceLock<Instant>,
    record: watch::Sender<ProgressRecord>,
    /// When this process has found out that it was reverted.
    noticed_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Default)]
struct ProgressRecord {
    /// This core's mark. A higher one is told to others only once it is saved.
    mark: u64,
    /// The highest mark of each other core.
    seen: BTreeMap<u64, u64>,
    /// The Raft groups with stale replicas, each with its timeline then. A rebuild ends that state.
    stale: BTreeMap<u32, Timeline>,
    /// The version of the membership of the core that has last noticed a revert of this one.
    witness_version: u64,
}

tributary_access::stored_struct!(ProgressRecord { mark, seen, stale, witness_version });

impl Progress {
    /// A damaged file counts as missing, so that the replicas are copied.
    pub(crate) async fn load(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let stored = disk.read(PROGRESS_FILE).await?;
        self.record
            .send_replace(stored.and_then(|stored| Stored::decode(&stored)).unwrap_or_default());
        Ok(())
    }

    /// Raises the mark, and saves it with those of `cores`.
    pub(crate) async fn advance(
        &self,
        disk: &dyn Disk,
        cores: &[u64],
    ) -> tributary_disk::Result<()> {
        let mut next = self.record.borrow().clone();
        next.mark = next.mark.saturating_add(1);
        next.seen.retain(|core, _| cores.contains(core));
        disk.replace(PROGRESS_FILE, next.encode()).await?;
        self.change_quietly(|record| record.mark = record.mark.max(next.mark));
        Ok(())
    }

    pub(crate) fn mark(&self) -> u64 {
        self.record.borrow().mark
    }

    pub(crate) fn seen_of(&self, core: u64) -> u64 {
        self.record.borrow().seen.get(&core).copied().unwrap_or(0)
    }

    pub(crate) fn note_mark_of(&self, core: u64, mark: u64) {
        self.change_quietly(|record| {
            let seen = record.seen.entry(core).or_default();
            *seen = mark.max(*seen);
        });
    }

    /// Whether any replica is stale.
    pub(crate) fn is_reverted(&self) -> bool {
        !self.record.borrow().stale.is_empty()
    }

    pub(crate) fn was_reverted_lately(&self) -> bool {
        self.since_revert().is_some_and(|since| since < REPORT_FOR)
    }

    pub(crate) fn since_revert(&self) -> Option<Duration> {
        self.noticed_at.lock().map(|at| at.elapsed())
    }

    /// The timeline in which a replica has become stale, if it has.
    pub(crate) fn stale_in(&self, group: RaftGroupId) -> Option<Timeline> {
        self.record.borrow().stale.get(&group.0).copied()
    }

    /// Takes note that a replica was copied, or is gone.
    pub(crate) fn clear_stale(&self, group: RaftGroupId) {
        self.record.send_if_modified(|record| record.stale.remove(&group.0).is_some());
    }

    /// Only a change of `stale` has to wake the runners of the replicas.
    fn change_quietly(&self, change: impl FnOnce(&mut ProgressRecord)) {
        self.record.send_if_modified(|record| {
            change(record);
            false
        });
    }
}

impl RaftNode {
    /// Compares this core's mark with the highest one that `witness` has seen of it.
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
        *self.progress.noticed_at.lock() = Some(Instant::now());
        let stale = topology.voters.keys().map(|id| (id.0, membership.timeline_of(id.number())));
        self.progress.record.send_modify(|record| {
            record.mark = seen;
            record.witness_version = witness_version;
            record.stale = stale.collect();
        });
    }

    /// Whether the other cores have had their chance to say that this one was reverted.
    pub(crate) fn has_heard_witnesses(&self) -> bool {
        let waited = self.progress.asking_since.get().map(Instant::elapsed);
        self.peers().iter().all(|peer| peer.report().is_some())
            || waited >= Some(WITNESS_TIMEOUTS * self.election_timeout())
    }

    /// Whether a stale replica has to wait for a copy. The membership may have gone back in time
    /// too, so only a current one can show that there is no leader to copy from.
    pub(crate) fn needs_copy_after_revert(&self, group: RaftGroupId) -> bool {
        self.membership().version < self.progress.record.borrow().witness_version
            || !self.has_heard_witnesses()
            || self.has_unreverted_quorum(group)
    }

    pub(crate) fn is_stale(&self, group: RaftGroupId) -> bool {
        let stale_in = self.progress.stale_in(group);
        stale_in.is_some_and(|timeline| timeline == self.membership().timeline_of(group.number()))
    }

    pub(crate) async fn await_stale(&self, group: RaftGroupId) {
        let mut changes = self.progress.record.subscribe();
        while !self.is_stale(group) {
            changes.changed().await.expect("the sender is in `self`");
        }
    }

    /// Whether the cores that were not reverted could elect a leader to copy from. They cannot if
    /// the disks of the whole cluster were reverted together.
    fn has_unreverted_quorum(&self, group: RaftGroupId) -> bool {
        let is_reverted =
            |core| core == self.id || self.report_of(core).is_some_and(|report| report.is_reverted);
        let has_quorum = |voters: &BTreeSet<u64>| is_quorum(voters, |core| !is_reverted(core));
        let by_ring = has_quorum(&self.topology().voters[&group].iter().copied().collect());
        let state = self.state();
        let Some(placement) = state.placements.get(&group) else { return by_ring };
        // The placements have gone back in time with the cluster metadata, perhaps to when the
        // cluster had fewer cores. The ring has not, since heartbeats bring the membership.
        has_quorum(&placement.voters) || (by_ring && self.is_stale(RaftGroupId::METADATA))
    }
}
