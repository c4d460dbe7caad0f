//! `tributary restore`: creates a data folder from an export.
//!
//! The data is written to `<folder>.restoring`, which is renamed once it is complete.
//!
//! An export contains no edges. Edges drop batches that a shard has acknowledged, so they cannot send again what came
//! after the export. Therefore an export is only restored into a new folder, without edges. The producers in it are
//! closed: their edges no longer exist, and queries would wait for their data forever.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use tributary_journal::DataDir;
use tributary_journal::disk::real::RealDisk;
use tributary_store::Store;
use tributary_store::export::{Part, read_manifest};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    pub shards: usize,
    pub bytes: u64,
}

/// `data` must not exist, or be an empty folder.
pub async fn restore(export: &Path, data: &Path) -> Result<Restored> {
    ensure!(export.is_dir(), "{} is not a folder: give the folder of an export", export.display());
    if data.exists() && std::fs::read_dir(data)?.next().is_some() {
        bail!("{} is not empty: restore into a new folder", data.display());
    }
    let mut unfinished = data.as_os_str().to_owned();
    unfinished.push(".restoring");
    let unfinished = PathBuf::from(unfinished);
    if unfinished.exists() {
        let unfinished = unfinished.display();
        bail!("{unfinished} was left by an interrupted restore: remove it and try again");
    }
    let restored = fill(export, &unfinished).await;
    if restored.is_err() && unfinished.exists() {
        std::fs::remove_dir_all(&unfinished)?;
    }
    let restored =
        restored.with_context(|| format!("cannot restore the export {}", export.display()))?;
    let moved = std::fs::rename(&unfinished, data);
    moved.with_context(|| {
        format!("the data is complete, but {} cannot be renamed", unfinished.display())
    })?;
    // Opening the disk syncs the parent folder, so that the new name is durable.
    RealDisk::open(data.to_owned(), Default::default())?;
    Ok(restored)
}

async fn fill(export: &Path, data: &Path) -> Result<Restored> {
    let exported = Arc::new(RealDisk::open(export.to_owned(), Default::default())?);
    let manifest = read_manifest(&*exported, "").await?;
    let parts = manifest.parts.len();
    ensure!(
        parts == usize::from(manifest.shards),
        "the export contains only {parts} of {} shards, because the others had failed, or other cores have them: \
         import them one by one into a running node",
        manifest.shards
    );
    let disk = RealDisk::open(data.to_owned(), Default::default())?;
    let _lock = DataDir::take(&disk).await?;
    Store::restore(Arc::new(disk), &manifest, exported).await?;
    Ok(Restored { shards: parts, bytes: manifest.parts.iter().map(Part::bytes).sum() })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tributary_model::{DeltaSet, Labels, SeriesId, Tenant};
    use tributary_proto::{
        Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
        Shutdown,
    };
    use tributary_raft::ReplicatedStore;
    use tributary_store::Options;

    use super::*;

    const SHARDS: u16 = 2;

    /// Exports a store with one sample in each shard. Its producer is not closed.
    async fn exported(data: &Path) -> PathBuf {
        let disk = RealDisk::open(data.to_owned(), Default::default()).unwrap();
        let options = Options { shards: SHARDS, ..Options::default() };
        let (store, handle) = ReplicatedStore::open_alone(&disk, options).await.unwrap();
        let (_stop, stopped) = Shutdown::channel();
        tokio::spawn(store.run(stopped));
        let (tenant, producer) =
            (Tenant::default(), ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) });
        for shard in 0..SHARDS {
            let series = |n: u32| Labels::from_pairs([("__name__", format!("m{n}"))]);
            let id = |labels: &Labels| SeriesId::of(&tenant, labels).shard(SHARDS);
            let labels = (0..).map(series).find(|labels| id(labels) == shard).unwrap();
            let mut content = DeltaSet::default();
            content.tenant(&tenant).sample(&tenant, labels, 1_000, 7.0);
            let batch = DeltaBatch {
                producer,
                shard: ShardId(shard),
                seq: Seq(1),
                digest: Digest(content.digest()),
                watermark_ms: 5_000,
                payload: Bytes::from(content.encode()),
            };
            let answer = handle.propose(ShardId(shard), ProducerMessage::Batch(batch)).await;
            assert_eq!(answer, Ok(Ack::Applied));
        }
        let all: Vec<_> = (0..SHARDS).map(ShardId).collect();
        handle.export("all", &all).await.unwrap();
        data.join("exports/all")
    }

    #[tokio::test]
    async fn restored_folder_has_all_data_and_no_live_producers() {
        let folder = tempfile::tempdir().unwrap();
        let export = exported(&folder.path().join("old")).await;
        let data = folder.path().join("new");
        let restored = restore(&export, &data).await.unwrap();
        assert_eq!(restored.shards, usize::from(SHARDS));
        let disk = RealDisk::open(data.clone(), Default::default()).unwrap();
        let _data_dir = DataDir::take(&disk).await.unwrap();
        let options = Options { shards: SHARDS, ..Options::default() };
        let (store, handle) = ReplicatedStore::open_alone(&disk, options).await.unwrap();
        let groups = store.groups().clone();
        let (stop, stopped) = Shutdown::channel();
        let running = tokio::spawn(store.run(stopped));
        groups.ready().await;
        for view in handle.views() {
            assert_eq!(view.series(&Tenant::default()).await.unwrap().len(), 1);
            let completeness = view.completeness();
            assert_eq!((completeness.complete_to_ms, completeness.live.len()), (Some(5_000), 0));
        }
        stop.send_replace(true);
        running.await.unwrap();
        let error = restore(&export, &data).await.unwrap_err().to_string();
        assert!(error.contains("into a new folder"), "{error}");
    }

    #[tokio::test]
    async fn damaged_export_creates_no_data_folder() {
        let folder = tempfile::tempdir().unwrap();
        let export = exported(&folder.path().join("old")).await;
        let files = std::fs::read_dir(export.join("00001")).unwrap();
        let table = files.map(|file| file.unwrap().path());
        let table =
            table.into_iter().find(|path| path.extension() == Some("sst".as_ref())).unwrap();
        let mut bytes = std::fs::read(&table).unwrap();
        bytes[9] ^= 1;
        // Replace the file instead of changing it: it is a hard link to the file of the exported store.
        std::fs::remove_file(&table).unwrap();
        std::fs::write(&table, bytes).unwrap();
        let data = folder.path().join("new");
        let error = format!("{:#}", restore(&export, &data).await.unwrap_err());
        assert!(error.contains("not as it was exported"), "{error}");
        let left = std::fs::read_dir(folder.path()).unwrap().count();
        assert_eq!(left, 1, "only the old folder");
    }
}
