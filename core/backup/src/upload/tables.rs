//! Uploads the tables of shards, and deletes those that have expired.
//!
//! Replicas have different files for the same data. So the core that has made a shard's last upload
//! makes the next one, and uploads only the files that are new since. The same task deletes the
//! shard's files, so that none vanishes during an upload.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use tokio::time::timeout;
use tracing::{debug, warn};
use tributary_metadata::{BackupChange, ShardBackup};
use tributary_proto::{ShardId, Timeline};
use tributary_raft::AppliedLog;
use tributary_store::export::{FileSum, Manifest, Part};
use tributary_time::Timestamp;

use super::uploader::Uploader;
use crate::error::{BackupError, Result};
use crate::objects::names::{
    MANIFESTS, MAX_CLOCK_OFFSET, ManifestName, TABLES, TableName, shard_folder,
};
use crate::objects::retention::day_of;

const LOOK_EVERY: Duration = Duration::from_secs(1);

/// How long an upload waits for the merges that are due. Without that, their data would be uploaded
/// before them, and once more on the next day.
const MAX_COMPACTION_WAIT: Duration = Duration::from_secs(10);

/// The number of files that are uploaded at the same time. Each is in memory meanwhile.
const UPLOADS: usize = 4;

/// The objects that the bucket had for a shard before an upload.
struct Stored {
    manifests: Vec<(ManifestName, ObjectMeta)>,
    tables: BTreeMap<TableName, ObjectMeta>,
}

/// Uploads the tables of all shards that are due on this core. Returns the delay until the next
/// round.
pub(crate) async fn round(uploader: &Uploader) -> Result<Duration> {
    let mut outcome = Ok(LOOK_EVERY);
    for shard in uploader.shards().filter(|shard| due(uploader, *shard).is_some()) {
        let id = uploader.connect().await?;
        // Another core may just have uploaded them.
        uploader.cluster.latest_metadata().await?;
        let Some(timeline) = due(uploader, shard) else { continue };
        let export = AppliedLog::export_name("backup");
        let uploaded = Box::pin(upload(uploader, id, shard, timeline, &export)).await;
        // After an error there may be no export.
        let _ = uploader.cluster.store().release(&export).await;
        match uploaded {
            Err(error @ BackupError::Bucket(_)) => return Err(error),
            // A shard that cannot be exported does not hold up the others.
            Err(error) => outcome = Err(error),
            Ok(()) => {}
        }
    }
    outcome
}

/// Returns the shard's timeline if this core should upload its tables now.
fn due(uploader: &Uploader, shard: ShardId) -> Option<Timeline> {
    let cluster = &uploader.cluster;
    let state = uploader.cluster.metadata();
    let log = cluster
        .applied_log(shard)
        .filter(|log| log.timeline == state.membership.timeline_of(shard.0))?;
    let is_due = match state.backup.for_shard(shard.0, log.timeline) {
        // Nothing can be restored without the cluster metadata.
        _ if state.backup.metadata_uploaded == Timestamp::EPOCH => false,
        None => log.leads,
        Some(_) if is_stranded(uploader, shard) => true,
        Some(ShardBackup { tables_exported, tables_core: last, tables_round, .. }) => {
            let is_old = day_of(tables_exported) != day_of(uploader.now())
                || tables_round < state.backup.tables_round;
            let has_url =
                state.membership.cores.get(&last).is_some_and(|core| !core.backup_url.is_empty());
            let stays = has_url && cluster.is_up(last) && state.has_replica(shard, last);
            is_old && if stays { last == cluster.id() } else { log.leads }
        }
    };
    is_due.then_some(log.timeline)
}

fn is_stranded(uploader: &Uploader, shard: ShardId) -> bool {
    uploader.stranded.lock().contains(&shard)
}

async fn upload(
    uploader: &Uploader,
    id: u64,
    shard: ShardId,
    timeline: Timeline,
    export: &str,
) -> Result<()> {
    let Uploader { cluster, bucket, .. } = uploader;
    let stored = Stored {
        manifests: bucket.list(&shard_folder(MANIFESTS, shard)).await?,
        tables: bucket.list(&shard_folder(TABLES, shard)).await?.into_iter().collect(),
    };
    // An error shows in the export too.
    let _ = timeout(MAX_COMPACTION_WAIT, cluster.store().compact(shard)).await;
    let backup = cluster.metadata().backup.clone();
    let skips_log = is_stranded(uploader, shard);
    let began = uploader.now();
    let manifest = cluster.store().export(export, &[shard]).await?;
    let part = &manifest.parts[0];
    let time = uploader.now();
    if Timeline::from_term(part.leader.term) != timeline {
        return Ok(());
    }
    if has_changed_table(uploader, &stored, part).await? {
        cluster.store().check(shard).await?;
    }
    upload_files(uploader, &stored, &manifest, export).await?;
    // No later log object gets a time before the recorded one, even if this clock is ahead.
    let recorded = backup.for_shard(shard.0, timeline).map_or(began, |known| known.complete_until);
    let log_from = (began.min(recorded) - MAX_CLOCK_OFFSET).max(Timestamp::EPOCH);
    let name = ManifestName { shard, timeline, time, entries: part.entries, log_from };
    bucket.create(name, manifest.text().into()).await?;
    let tables = ShardBackup {
        timeline,
        entries: part.entries,
        complete_until: began,
        tables_exported: time,
        tables_core: cluster.id(),
        tables_round: backup.tables_round,
    };
    uploader
        .confirm(id, BackupChange::TablesUploaded { shard: shard.0, tables, skips_log })
        .await?;
    if uploader.stranded.lock().remove(&shard) {
        warn!(
            shard = shard.0,
            "the log was purged before it was uploaded, so the backup goes on with new tables"
        );
    }
    debug!(shard = shard.0, entries = part.entries, "the tables of a shard are uploaded");
    if let Err(error) = prune(uploader, stored, name).await {
        warn!(shard = shard.0, %error, "expired tables cannot be deleted from the backup; the next upload tries again");
    }
    Ok(())
}

/// Whether a table has the name and the size that it had at the last upload, but other content.
/// Tables never change, so either the replica was copied since, or the disk has damaged it. A
/// damaged table must not take the place of the intact one in the backup.
async fn has_changed_table(uploader: &Uploader, stored: &Stored, part: &Part) -> Result<bool> {
    let Some((last, _)) = stored.manifests.last() else { return Ok(false) };
    let before = match uploader.bucket.manifest(*last).await {
        Err(BackupError::Damaged { .. }) => return Ok(false),
        read => read?.files,
    };
    let before: BTreeMap<_, _> =
        before.iter().map(|file| ((&file.name, file.bytes), file.hash)).collect();
    let mut tables = part.files.iter().filter(|file| file.name.ends_with(".sst"));
    Ok(tables
        .any(|file| before.get(&(&file.name, file.bytes)).is_some_and(|hash| *hash != file.hash)))
}

async fn upload_files(
    uploader: &Uploader,
    stored: &Stored,
    manifest: &Manifest,
    export: &str,
) -> Result<()> {
    let Part { shard, files, .. } = &manifest.parts[0];
    let read = uploader.cluster.store().read_export(export, *shard).await?;
    let upload_if_missing = |file: FileSum| {
        let name = TableName { shard: *shard, hash: file.hash };
        let content = read(file.name.clone());
        async move {
            let stored_bytes = stored.tables.get(&name).map(|object| object.size);
            if stored_bytes != Some(file.bytes) {
                if stored_bytes.is_some() {
                    uploader.bucket.delete(vec![name]).await?;
                }
                let content = content
                    .await?
                    .filter(|content| FileSum::from_content(file.name.clone(), content) == file);
                uploader
                    .bucket
                    .create(name, content.ok_or_else(|| BackupError::damaged(file.name))?)
                    .await?;
            }
            Ok(())
        }
    };
    stream::iter(files.clone()).map(upload_if_missing).buffer_unordered(UPLOADS).try_collect().await
}

/// Deletes the shard's expired manifests, and then the files that no manifest names.
async fn prune(uploader: &Uploader, stored: Stored, newest: ManifestName) -> Result<()> {
    let (Some(retention), Some((_, previous))) = (uploader.retention(), stored.manifests.last())
    else {
        return Ok(());
    };
    let names: Vec<_> = stored.manifests.iter().map(|(name, _)| *name).chain([newest]).collect();
    let (kept, expired) = retention.divide(&names);
    if expired.is_empty() {
        return Ok(());
    }
    let mut needed = BTreeSet::new();
    for name in kept {
        needed
            .extend(uploader.bucket.manifest(name).await?.files.into_iter().map(|file| file.hash));
    }
    uploader.bucket.delete(expired).await?;
    // A newer file may belong to an upload that another core has not finished yet.
    let is_unused = |(name, file): &(TableName, ObjectMeta)| {
        !needed.contains(&name.hash) && file.last_modified <= previous.last_modified
    };
    uploader
        .bucket
        .delete(stored.tables.into_iter().filter(is_unused).map(|(name, _)| name).collect())
        .await
}
