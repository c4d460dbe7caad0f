//! Fills replicas from the bucket: first each with its tables, and then all with the log in one
//! pass over its objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;
use tracing::{info, warn};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_proto::{ShardId, Timeline};
use tributary_store::Replica;
use tributary_store::export::{ExportError, Import, Part};

use crate::error::{BackupError, Result};
use crate::objects::bucket::Bucket;
use crate::objects::log_tail::LogTail;
use crate::objects::names::{MANIFESTS, ManifestName, TableName, of_shard};

/// The number of shards whose tables are downloaded at the same time.
const DOWNLOADS: usize = 8;

/// The size of the entries that are collected before they are applied, in bytes, over all shards.
const REPLAY_BYTES: usize = 16 << 20;

/// The size of one append to the log, in bytes, unless a single entry is larger. It has to fit into
/// a segment.
const APPEND_BYTES: usize = 128 << 10;

const LOG_EVERY: Duration = Duration::from_secs(5);

/// A replica that is to be filled from a timeline before `timeline`.
pub(crate) struct Target {
    pub(crate) replica: Arc<Replica>,
    pub(crate) timeline: Timeline,
}

/// Returns how far each replica has come. It leaves the replicas of shards alone that have no
/// intact tables in the bucket.
pub(crate) async fn fill(
    bucket: &Bucket,
    targets: &[Target],
    until_ms: i64,
) -> Result<BTreeMap<ShardId, LogTail>> {
    let imports =
        Vec::from_iter(targets.iter().map(|target| import_newest(bucket, target, until_ms)));
    let mut imports = stream::iter(imports).buffer_unordered(DOWNLOADS);
    let mut manifests = Vec::new();
    let mut log_at = Instant::now() + LOG_EVERY;
    while let Some(imported) = imports.try_next().await? {
        manifests.extend(imported);
        if is_due(&mut log_at) {
            info!("the tables of {} of {} shards are restored", manifests.len(), targets.len());
        }
    }
    let mut tails =
        BTreeMap::from_iter(manifests.iter().map(|name| (name.shard, LogTail::after(name))));
    let Some(from_ms) = manifests.iter().map(|name| name.log_from_ms).min() else {
        return Ok(tails);
    };
    let names =
        Vec::from_iter(bucket.list_log(from_ms, until_ms).await?.into_iter().map(|(name, _)| name));
    let total = names.len();
    let mut objects = std::pin::pin!(bucket.read_log(names).enumerate());
    let mut collected = BTreeMap::<ShardId, Vec<Bytes>>::new();
    let mut bytes = 0;
    while let Some((done, (name, runs))) = objects.next().await {
        let runs = match runs {
            // If a shard needs its entries, its tail has a gap.
            Err(error @ BackupError::Damaged { .. }) => {
                warn!("{error}");
                continue;
            }
            runs => runs?,
        };
        for run in runs {
            let (shard, Some(tail)) = (run.shard, tails.get_mut(&run.shard)) else { continue };
            // A copy does not keep the rest of the object in memory.
            let records = tail
                .offer(run, name.time_ms)
                .into_iter()
                .map(|record| Bytes::copy_from_slice(&record));
            collected
                .entry(shard)
                .or_default()
                .extend(records.inspect(|record| bytes += record.len()));
        }
        if bytes >= REPLAY_BYTES {
            replay(targets, std::mem::take(&mut collected)).await?;
            bytes = 0;
        }
        if is_due(&mut log_at) {
            info!("{done} of {total} objects of the log are restored");
        }
    }
    replay(targets, collected).await?;
    Ok(tails)
}

/// Imports the newest tables of a shard that are intact. Earlier ones of the same timeline lead to
/// the same state, by more log.
async fn import_newest(
    bucket: &Bucket,
    Target { replica, timeline }: &Target,
    until_ms: i64,
) -> Result<Option<ManifestName>> {
    let mut names: Vec<ManifestName> = bucket.names(&of_shard(MANIFESTS, replica.shard)).await?;
    names.retain(|name| name.time_ms <= until_ms && name.timeline < *timeline);
    let Some(newest) = names.last() else { return Ok(None) };
    for name in names.iter().rev().take_while(|name| name.timeline == newest.timeline) {
        let imported = async {
            Ok(replica
                .replace(Some(import(bucket, bucket.manifest(*name).await?)), Vec::new())
                .await?)
        };
        match imported.await {
            Ok(()) => return Ok(Some(*name)),
            Err(
                error @ (BackupError::Damaged { .. }
                | BackupError::Store(ExportError::Damaged { .. })),
            ) => {
                warn!(%error, "the tables of {name} cannot be restored, so earlier ones are tried");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

fn import(bucket: &Bucket, part: Part) -> Import {
    let bucket = bucket.clone();
    let shard = part.shard;
    let hashes = BTreeMap::from_iter(part.files.iter().map(|file| (file.name.clone(), file.hash)));
    let read = Arc::new(move |file: String| {
        let bucket = bucket.clone();
        let name = TableName { shard, hash: hashes[&file] };
        Box::pin(async move {
            match bucket.table(name).await {
                Ok(content) => Ok(Some(content)),
                Err(BackupError::Damaged { .. }) => Ok(None),
                Err(error) => Err(DiskError::new(ErrorKind::Io, file, "download", error)),
            }
        }) as _
    });
    Import { part, read }
}

async fn replay(targets: &[Target], mut collected: BTreeMap<ShardId, Vec<Bytes>>) -> Result<()> {
    let replays = targets.iter().filter_map(|Target { replica, .. }| {
        let records = collected.remove(&replica.shard)?;
        Some(async move {
            let mut append = Vec::new();
            let mut bytes = 0;
            for record in records {
                if bytes + record.len() > APPEND_BYTES {
                    replica.replay(std::mem::take(&mut append)).await?;
                    bytes = 0;
                }
                bytes += record.len();
                append.push(record);
            }
            replica.replay(append).await
        })
    });
    try_join_all(Vec::from_iter(replays)).await?;
    Ok(())
}

fn is_due(at: &mut Instant) -> bool {
    let is_due = Instant::now() >= *at;
    if is_due {
        *at = Instant::now() + LOG_EVERY;
    }
    is_due
}
