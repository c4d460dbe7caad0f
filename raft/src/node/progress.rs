//! Rollback detection: how a core learns that its data folder has gone back in time, as after the
//! revert of a disk snapshot (decision 0100).
//!
//! Each core raises a **progress mark** in its file `PROGRESS` every few seconds, and the others
//! remember the highest one that they have seen. Heartbeats carry that back in both directions, and
//! come before any election. A core that hears of a higher mark than it has may have forgotten
//! votes and entries. Its replicas are then **stale**: they take no part in Raft until they are
//! copied again.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tributary_access::stored::Stored;
use tributary_disk::Disk;
use tributary_metadata::RaftGroupId;
use tributary_proto::Timeline;

const PROGRESS_FILE: &str = "PROGRESS";
/// The least time for which the metrics show a revert. Small replicas are copied between two
/// scrapes.
const REPORT_FOR: Duration = Duration::from_secs(60);

/// This core's progress mark, the marks that it has seen of others, and its stale replicas.
#[derive(Default)]
pub(crate) struct Progress {
    /// When this process has begun to send heartbeats.
    pub(crate) asking_since: OnceLock<Instant>,
    record: watch::Sender<ProgressRecord>,
    /// When this process has found out that it was reverted.
    noticed_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Default)]
pub(super) struct ProgressRecord {
    /// This core's mark. A higher one is told to others only once it is saved.
    mark: u64,
    /// The highest mark of each other core.
    seen: BTreeMap<u64, u64>,
    /// The Raft groups with stale replicas, each with the timeline in which it became stale. A
    /// rebuild ends that state.
    stale: BTreeMap<u32, Timeline>,
    /// The version of the membership of the core that has last noticed a revert of this one.
    witness_version: u64,
}

tributary_access::stored_struct!(ProgressRecord { mark, seen, stale, witness_version });

impl Progress {
    /// Reads the file `PROGRESS`. A damaged file counts as missing, so that the replicas are
    /// copied.
    pub(crate) async fn load(&self, disk: &dyn Disk) -> tributary_disk::Result<()> {
        let stored = disk.read(PROGRESS_FILE).await?;
        self.record
            .send_replace(stored.and_then(|stored| Stored::decode(&stored)).unwrap_or_default());
        Ok(())
    }

    /// Raises this core's mark, and saves it together with the marks that it has seen of `cores`.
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

    /// The highest mark that this core has seen of another one, or zero.
    pub(crate) fn seen_mark(&self, core: u64) -> u64 {
        self.record.borrow().seen.get(&core).copied().unwrap_or(0)
    }

    pub(crate) fn note_mark(&self, core: u64, mark: u64) {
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

    /// Records that a witness has seen the higher `mark` of this core, so that the replicas of the
    /// Raft groups in `stale` have gone back in time.
    pub(super) fn note_revert(
        &self,
        mark: u64,
        witness_version: u64,
        stale: BTreeMap<u32, Timeline>,
    ) {
        *self.noticed_at.lock() = Some(Instant::now());
        self.record.send_modify(|record| {
            record.mark = mark;
            record.witness_version = witness_version;
            record.stale = stale;
        });
    }

    /// The membership version of the core that has last noticed a revert of this one.
    pub(super) fn witness_version(&self) -> u64 {
        self.record.borrow().witness_version
    }

    /// A receiver that is woken whenever the set of stale replicas changes.
    pub(super) fn subscribe(&self) -> watch::Receiver<ProgressRecord> {
        self.record.subscribe()
    }

    /// Changes the record without waking its subscribers. Only a change of `stale` has to wake the
    /// runners of the replicas.
    fn change_quietly(&self, change: impl FnOnce(&mut ProgressRecord)) {
        self.record.send_if_modified(|record| {
            change(record);
            false
        });
    }
}
