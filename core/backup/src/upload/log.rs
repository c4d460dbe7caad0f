//! Uploads the committed entries of the shards that this core leads, as one object in each round.
//!
//! A follower uploads the log if a shard's backup stalls. The leader may lack the entries, because
//! it has just copied the shard, or may not reach the bucket. If no replica has the entries, the
//! shard is **stranded**, and its leader uploads new tables.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tributary_metadata::{BackupChange, UploadedEntries};
use tributary_proto::ShardId;
use tributary_raft::AppliedLog;
use tributary_runtime::off_runtime_if_large;

use super::uploader::Uploader;
use crate::error::Result;
use crate::objects::log_object::{self, LogSection};
use crate::objects::names::LogName;

/// The limit on the size of the entries in one log object, in bytes. Each shard gets an equal
/// share, and at least one entry.
const OBJECT_BYTES: usize = 16 << 20;

/// The number of rounds for which a shard's backup has to stall before a follower uploads its log.
const ROUNDS_BEFORE_HELP: u32 = 2;
/// The number of rounds for which a shard's backup has to stall before the shard counts as
/// stranded, and its leader uploads new tables.
const ROUNDS_BEFORE_STRANDED: u32 = 4;

#[derive(Default)]
pub(crate) struct LogUploads {
    /// The id of the backup, if the last round has succeeded.
    id: Option<u64>,
    /// For each shard with entries to upload, the number of entries in the backup, and for how many
    /// rounds that has been so.
    standstills: BTreeMap<ShardId, (u64, u32)>,
}

/// A shard whose entries from `first` on are to be uploaded.
struct Backlog {
    shard: ShardId,
    log: AppliedLog,
    first: u64,
    rounds: u32,
}

impl LogUploads {
    /// Uploads the shards' new log entries as one object, and returns the delay until the next
    /// round.
    pub(crate) async fn round(&mut self, uploader: &Uploader) -> Result<Duration> {
        let id = match self.id.take() {
            Some(id) => id,
            None => {
                self.standstills.clear();
                uploader.cluster.latest_metadata().await?;
                uploader.connect().await?
            }
        };
        // After a clock was set back, the name still has to come after those of earlier entries.
        let latest = uploader
            .cluster
            .metadata()
            .backup
            .shards
            .values()
            .map(|shard| shard.complete_until)
            .max();
        let time = uploader.now().max(latest.unwrap_or_default());
        let backlogs = self.backlogs(uploader);
        let mut sections = Vec::new();
        let mut shards = BTreeMap::new();
        let mut stranded = BTreeSet::new();
        for Backlog { shard, log, first, rounds } in &backlogs {
            let Ok(records) = log.read(*first, OBJECT_BYTES / backlogs.len()).await else {
                let is_stranded = *rounds >= ROUNDS_BEFORE_STRANDED || uploader.cluster.is_alone();
                if log.leads && is_stranded {
                    stranded.insert(*shard);
                }
                continue;
            };
            let section =
                LogSection { shard: *shard, timeline: log.timeline, first: *first, records };
            let complete_until = (section.end() >= log.entries.end).then_some(time);
            shards.insert(
                shard.0,
                UploadedEntries {
                    timeline: log.timeline,
                    first: *first,
                    end: section.end(),
                    complete_until,
                },
            );
            if !section.records.is_empty() {
                sections.push(section);
            }
        }
        *uploader.stranded.lock() = stranded;
        if !sections.is_empty() {
            let bytes =
                sections.iter().flat_map(|section| &section.records).map(bytes::Bytes::len).sum();
            let object = off_runtime_if_large(bytes, || {
                log_object::encode(&sections, uploader.options.every)
            });
            uploader.bucket.create(LogName { time, random: rand::random() }, object).await?;
        }
        let has_more = shards
            .values()
            .any(|entries| entries.complete_until.is_none() && entries.end > entries.first);
        if shards.is_empty() {
            uploader.connect().await?;
        } else {
            uploader.confirm(id, BackupChange::LogUploaded { shards }).await?;
        }
        self.id = Some(uploader.cluster.metadata().backup.id);
        Ok(if has_more { Duration::ZERO } else { uploader.options.every })
    }

    fn backlogs(&mut self, uploader: &Uploader) -> Vec<Backlog> {
        let state = uploader.cluster.metadata();
        let before = std::mem::take(&mut self.standstills);
        let mut backlogs = Vec::new();
        for shard in uploader.shards() {
            let Some(log) = uploader.cluster.applied_log(shard) else { continue };
            // Entries are of no use without tables in front of them.
            let Some(uploaded) = state.backup.for_shard(shard.0, log.timeline) else { continue };
            let first = uploaded.entries;
            let same = before.get(&shard).filter(|(entries, _)| *entries == first);
            let rounds = same.map_or(0, |(_, rounds)| rounds + 1);
            if log.entries.end > first {
                self.standstills.insert(shard, (first, rounds));
            }
            if log.leads || rounds >= ROUNDS_BEFORE_HELP {
                backlogs.push(Backlog { shard, log, first, rounds });
            }
        }
        backlogs
    }
}
