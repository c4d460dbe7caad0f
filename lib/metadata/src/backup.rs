//! How far the backup has come. The crate `backup` uploads, and records here what the bucket has.
//!
//! So a new leader continues where the last one stopped, each replica keeps the entries that the
//! bucket lacks, and any core can tell an edge which batches it may drop.

use std::collections::BTreeMap;

use tributary_access::Fingerprint;
use tributary_proto::Timeline;
use tributary_time::Timestamp;

use crate::membership::Membership;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupState {
    /// The random id of the backup in the bucket. It is zero until a core has reached the bucket.
    pub id: u64,
    pub began: Timestamp,
    /// When the cluster metadata was last uploaded. It is the epoch until then.
    pub metadata_uploaded: Timestamp,
    /// The hash of the CA in the last upload of the cluster metadata.
    pub ca: Option<Fingerprint>,
    /// The fingerprint of the key that has encrypted the last upload of the cluster metadata.
    pub key: String,
    /// The backup progress of each shard whose RocksDB tables have been uploaded.
    pub shards: BTreeMap<u16, ShardBackup>,
    /// The sequence number of the latest request that all shards upload their RocksDB tables again.
    pub tables_round: u64,
    /// The number of the latest request to verify the backup.
    pub verification_round: u64,
    /// The verification that is under way, or else the last one.
    pub verification: Verification,
    /// When a verification has last found nothing wrong. It is the epoch until then.
    pub verified: Timestamp,
    pub gap: Option<BackupGap>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardBackup {
    pub timeline: Timeline,
    /// The number of entries that can be restored from the bucket.
    pub entries: u64,
    /// The time up to which the backup is complete: the bucket has all entries that were applied by
    /// then.
    pub complete_until: Timestamp,
    /// When the shard's latest tables were exported.
    pub tables_exported: Timestamp,
    /// The id of the core that has exported the latest tables.
    pub tables_core: u64,
    /// The sequence number of the upload request (`BackupState::tables_round`) for which the
    /// shard's latest tables were exported.
    pub tables_round: u64,
}

/// The latest period that the backup lacks, because some shard had to purge its log entries before
/// they were uploaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupGap {
    pub from: Timestamp,
    pub to: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verification {
    pub round: u64,
    /// The time at which the verification ended. It is the epoch while it is running.
    pub ended: Timestamp,
    pub read_bytes: u64,
    pub total_bytes: u64,
    pub problems: Vec<String>,
}

/// The entries of a shard's log that were uploaded: those from `first` up to, but not including,
/// `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UploadedEntries {
    pub timeline: Timeline,
    pub first: u64,
    pub end: u64,
    /// The time up to which this upload makes the shard's backup complete: the shard had then
    /// applied no entries beyond `end`. It is `None` if no such time is known.
    pub complete_until: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupChange {
    /// Begins a backup, and forgets the progress so far, if the bucket holds another backup than
    /// before.
    BeginBackup {
        now: Timestamp,
    },
    MetadataUploaded {
        ca: Option<Fingerprint>,
        key: String,
        now: Timestamp,
    },
    LogUploaded {
        shards: BTreeMap<u16, UploadedEntries>,
    },
    /// Records that the tables of a shard were uploaded. With `skips_log`, the uploads of the log
    /// continue after these tables, since no core has the entries in front of them.
    TablesUploaded {
        shard: u16,
        tables: ShardBackup,
        skips_log: bool,
    },
    RequestTables {
        round: u64,
    },
    RequestVerification {
        round: u64,
    },
    Verified(Verification),
}

impl BackupState {
    /// Returns a shard's backup progress in a timeline.
    pub fn for_shard(&self, shard: u16, timeline: Timeline) -> Option<ShardBackup> {
        self.shards.get(&shard).copied().filter(|backup| backup.timeline == timeline)
    }

    /// Returns each shard's backup progress in its current timeline.
    pub fn all_shards<'a>(
        &'a self,
        membership: &'a Membership,
    ) -> impl Iterator<Item = Option<ShardBackup>> + 'a {
        (0..membership.shards).map(|shard| self.for_shard(shard, membership.timeline_of(shard)))
    }

    /// The time at which the bucket had all entries of all shards.
    pub fn complete_until(&self, membership: &Membership) -> Option<Timestamp> {
        self.all_shards(membership).map(|backup| Some(backup?.complete_until)).min()?
    }

    /// Applies a change to the backup with this `id`. A change for another backup than the present
    /// one, or for an earlier timeline, has no effect, except that `BeginBackup` switches to it.
    pub(crate) fn apply(&mut self, id: u64, change: BackupChange, membership: &Membership) {
        match change {
            BackupChange::BeginBackup { now } if id != self.id => {
                *self = BackupState { id, began: now, ..BackupState::default() };
            }
            _ if id != self.id => {}
            BackupChange::BeginBackup { .. } => {}
            BackupChange::MetadataUploaded { ca, key, now } => {
                self.metadata_uploaded = now;
                self.ca = ca;
                self.key = key;
            }
            BackupChange::LogUploaded { shards } => {
                for (shard, UploadedEntries { timeline, first, end, complete_until }) in shards {
                    if let Some(known) = self.shards.get_mut(&shard)
                        && known.timeline == timeline
                        && membership.timeline_of(shard) == timeline
                        && first <= known.entries
                    {
                        known.entries = known.entries.max(end);
                        known.complete_until =
                            known.complete_until.max(complete_until.unwrap_or(Timestamp::MIN));
                    }
                }
            }
            BackupChange::TablesUploaded { shard, tables, skips_log } => {
                if tables.timeline == membership.timeline_of(shard) {
                    self.add_tables(shard, tables, skips_log);
                }
            }
            BackupChange::RequestTables { round } => {
                self.tables_round = self.tables_round.max(round);
            }
            BackupChange::RequestVerification { round } => {
                self.verification_round = self.verification_round.max(round);
            }
            BackupChange::Verified(verification) => {
                if verification.problems.is_empty() {
                    self.verified = self.verified.max(verification.ended);
                }
                self.verification = verification;
            }
        }
    }

    fn add_tables(&mut self, shard: u16, mut tables: ShardBackup, skips_log: bool) {
        match self.for_shard(shard, tables.timeline) {
            Some(known) if skips_log && known.entries < tables.entries => {
                // The shards report the same outage one after another.
                let same = self.gap.filter(|gap| gap.to >= known.complete_until);
                let from =
                    same.map_or(known.complete_until, |gap| gap.from.min(known.complete_until));
                self.gap = Some(BackupGap { from, to: tables.tables_exported });
            }
            // The log continues without a gap, so that each moment can be restored.
            Some(known) => {
                tables.entries = known.entries;
                tables.complete_until = known.complete_until;
            }
            None => {}
        }
        self.shards.insert(shard, tables);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: u64 = 7;

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn tables(entries: u64, time_ms: i64, skips_log: bool) -> BackupChange {
        let tables = ShardBackup {
            entries,
            complete_until: at(time_ms),
            tables_exported: at(time_ms),
            ..ShardBackup::default()
        };
        BackupChange::TablesUploaded { shard: 0, tables, skips_log }
    }

    fn log(timeline: u32, first: u64, end: u64, time_ms: i64) -> BackupChange {
        let entries = UploadedEntries {
            timeline: Timeline(timeline),
            first,
            end,
            complete_until: Some(at(time_ms)),
        };
        BackupChange::LogUploaded { shards: [(0, entries)].into() }
    }

    #[test]
    fn only_entries_that_continue_the_backup_count() {
        let mut state = BackupState::default();
        let membership = Membership { shards: 1, ..Membership::default() };
        let steps = [
            (ID, BackupChange::BeginBackup { now: at(1) }, None),
            (ID, log(0, 0, 5, 10), None),
            (ID, tables(5, 20, false), Some((5, 20))),
            (ID, log(0, 6, 9, 30), Some((5, 20))),
            (ID, log(1, 5, 9, 30), Some((5, 20))),
            (ID + 1, log(0, 5, 9, 30), Some((5, 20))),
            (ID, log(0, 3, 9, 30), Some((9, 30))),
            (ID, tables(12, 40, false), Some((9, 30))),
            (ID, tables(50, 90, true), Some((50, 90))),
        ];
        for (step, (id, change, expected)) in steps.into_iter().enumerate() {
            state.apply(id, change, &membership);
            let entries = state.shards.get(&0).map(|shard| shard.entries);
            let complete_ms = state.complete_until(&membership).map(Timestamp::as_ms);
            assert_eq!(entries.zip(complete_ms), expected, "step {step}");
        }
        assert_eq!(state.gap, Some(BackupGap { from: at(30), to: at(90) }));
        state.apply(ID + 1, BackupChange::BeginBackup { now: at(100) }, &membership);
        assert!(state.shards.is_empty());
    }
}
