//! Decides which acknowledged messages of the outbox are in the cluster's backup. No IO.

use std::collections::VecDeque;

use tributary_proto::link::ShardProgress;
use tributary_wal::Index;

/// The maximum number of marks for one shard. If the backup lags further, each new mark replaces
/// the newest one.
const MAX_MARKS: usize = 64;

/// Maps positions in the outbox's stream for a shard to positions in the shard's Raft log, within
/// one timeline. That tells which messages the backup has.
#[derive(Debug, Default)]
pub(crate) struct BackupMarks(VecDeque<Mark>);

/// A pair of positions, which states that the outbox messages before index `next` are contained in
/// the first `entries` entries of the shard's Raft log.
#[derive(Debug)]
struct Mark {
    next: Index,
    entries: u64,
}

impl BackupMarks {
    /// Records that the shard had all messages before `next` when it reported `progress`. Returns
    /// the index before which the backup has all messages, if that has changed.
    pub(crate) fn note(&mut self, next: Index, progress: ShardProgress) -> Option<Index> {
        if self.0.back().is_none_or(|last| last.next < next) {
            self.0.truncate(MAX_MARKS - 1);
            self.0.push_back(Mark { next, entries: progress.entries });
        }
        let backed_up = progress.backed_up.unwrap_or(u64::MAX);
        let reached = self.0.partition_point(|mark| mark.entries <= backed_up);
        self.0.drain(..reached).next_back().map(|mark| mark.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(entries: u64, backed_up: Option<u64>) -> ShardProgress {
        ShardProgress { timeline: 0, entries, backed_up }
    }

    #[test]
    fn a_message_is_released_once_the_backup_has_its_entry() {
        let mut marks = BackupMarks::default();
        assert_eq!(marks.note(Index(1), at(10, Some(9))), None);
        assert_eq!(marks.note(Index(2), at(20, Some(9))), None);
        assert_eq!(marks.note(Index(2), at(21, Some(19))), Some(Index(1)));
        assert_eq!(marks.note(Index(2), at(22, Some(20))), Some(Index(2)));
        assert_eq!(marks.note(Index(3), at(23, None)), Some(Index(3)));
    }

    #[test]
    fn a_long_lag_takes_bounded_memory_and_releases_nothing_early() {
        let mut marks = BackupMarks::default();
        for next in 1..=1000 {
            assert_eq!(marks.note(Index(next), at(next, Some(0))), None);
        }
        assert_eq!(marks.0.len(), MAX_MARKS);
        assert_eq!(marks.note(Index(1000), at(1001, Some(999))), Some(Index(63)));
        assert_eq!(marks.note(Index(1000), at(1002, Some(1000))), Some(Index(1000)));
    }
}
