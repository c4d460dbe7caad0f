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
/// The least time for which the metrics show that the data folder was reverted. Without it a revert
/// could go unseen, since small replicas are copied again between two scrapes.
const REPORT_FOR: Duration = Duration::from_secs(60);

/// The state for detecting that this core's data folder was reverted, as to a disk snapshot: its
/// progress mark (a counter that rises every few seconds), the marks that it has seen of other
/// cores, and the replicas that a revert has made stale.
#[derive(Default)]
pub(crate) struct Progress {
    /// When this process has begun to send heartbeats.
    pub(crate) asking_since: OnceLock<Instant>,
    record: watch::Sender<ProgressRecord>,
    /// When this process found out that its data folder was reverted.
    noticed_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Default)]
pub(super) struct ProgressRecord {
    /// This core's progress mark, a counter that rises every few seconds. A higher value is told to
    /// other cores only once it is saved.
    mark: u64,
    /// The highest progress mark that this core has seen of each other core, by core id.
    seen: BTreeMap<u64, u64>,
    /// The Raft groups whose local replicas are stale because the data folder was reverted, each
    /// with its timeline at that moment. A rebuild begins a new timeline, and so ends that state.
    stale: BTreeMap<u32, Timeline>,
    /// The membership version of the witness: the core that last noticed that this core's data
    /// folder was reverted.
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

    /// Raises this core's progress mark by one, and saves it together with the marks that it has
    /// seen of `cores`.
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

    /// The highest progress mark that this core has seen of `core`, or zero.
    pub(crate) fn seen_mark(&self, core: u64) -> u64 {
        self.record.borrow().seen.get(&core).copied().unwrap_or(0)
    }

    pub(crate) fn note_mark(&self, core: u64, mark: u64) {
        self.change_quietly(|record| {
            let seen = record.seen.entry(core).or_default();
            *seen = mark.max(*seen);
        });
    }

    /// Whether this core's data folder was reverted, and some of its replicas have not been copied
    /// again yet.
    pub(crate) fn is_reverted(&self) -> bool {
        !self.record.borrow().stale.is_empty()
    }

    pub(crate) fn was_reverted_lately(&self) -> bool {
        self.since_revert().is_some_and(|since| since < REPORT_FOR)
    }

    pub(crate) fn since_revert(&self) -> Option<Duration> {
        self.noticed_at.lock().map(|at| at.elapsed())
    }

    /// The timeline in which a revert of the data folder made the local replica of `group` stale,
    /// or `None` if it is not marked as stale.
    pub(crate) fn stale_in(&self, group: RaftGroupId) -> Option<Timeline> {
        self.record.borrow().stale.get(&group.0).copied()
    }

    /// Records that the local replica of `group` is no longer stale, since it was copied again or
    /// is gone.
    pub(crate) fn clear_stale(&self, group: RaftGroupId) {
        self.record.send_if_modified(|record| record.stale.remove(&group.0).is_some());
    }

    /// Records that this core's data folder was reverted: another core, the witness, has seen it at
    /// the higher progress mark `mark`. The local replicas of the Raft groups in `stale` become
    /// stale.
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

    /// The membership version of the witness: the core that last noticed that this core's data
    /// folder was reverted.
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
