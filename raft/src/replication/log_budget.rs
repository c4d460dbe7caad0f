//! Decides how much of its log a shard keeps for a member that is down or is making a copy
//! (decision 0089). No IO.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::adapter::log_index::KeptEntries;
use crate::replication::copy_limits::LARGE_COPIES;

pub(crate) struct LogBudget {
    max_log_bytes: u64,
    /// The size of the log and the free space of the disk together, as last measured.
    available_bytes: AtomicU64,
}

/// What the other members of a shard, or its backup, may still need of its log.
#[derive(Clone, Copy, Debug)]
pub(super) enum Need {
    /// A member needs the entries from the index `from` on. Without them it has to copy a replica
    /// of `copy_bytes`.
    Entries { from: u64, copy_bytes: u64 },
    /// A member is copying the replica, and will then need the entries that were appended
    /// meanwhile.
    AfterCopy,
    /// The backup needs the entries from the index `from` on, which have not been uploaded yet.
    Backup { from: u64 },
}

impl LogBudget {
    pub(super) fn new(max_log_bytes: u64) -> Self {
        LogBudget { max_log_bytes, available_bytes: AtomicU64::new(u64::MAX) }
    }

    pub(crate) fn set_available_bytes(&self, bytes: u64) {
        self.available_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Decides which log entries a shard keeps to meet `need`, within its share of the core's
    /// budget for logs. `replicas` is the number of shards on this core.
    pub(super) fn kept_for(&self, need: Need, replicas: u64) -> KeptEntries {
        let available_bytes = self.available_bytes.load(Ordering::Relaxed);
        // Purged entries may take as much space again, until their segments are rewritten.
        let all_bytes = (self.max_log_bytes / 2).min(available_bytes / 6);
        let share = all_bytes / replicas.max(1);
        match need {
            Need::Entries { from, copy_bytes } => {
                KeptEntries { from, bytes: share.min(copy_bytes) }
            }
            Need::Backup { from } => KeptEntries { from, bytes: share / 2 },
            Need::AfterCopy => {
                KeptEntries { from: 0, bytes: share.max(all_bytes / (2 * LARGE_COPIES)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_shard_keeps_its_share_unless_a_copy_is_smaller_or_the_disk_is_tight() {
        let budget = LogBudget::new(16_384 * MIB);
        let kept_mib = |need| budget.kept_for(need, 64).bytes / MIB;
        let lagging = |mib| Need::Entries { from: 7, copy_bytes: mib * MIB };
        assert_eq!([lagging(5000), lagging(40), Need::AfterCopy].map(kept_mib), [128, 40, 1024]);
        budget.set_available_bytes(6144 * MIB);
        assert_eq!([lagging(5000), Need::AfterCopy].map(kept_mib), [16, 128]);
    }
}
