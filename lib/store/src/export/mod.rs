//! Exports: the data of shards at one moment, as files that do not change until the export is
//! released.
//!
//! ```text
//! shard: checkpoint ▸ link its files ─▶ exports/NAME/00003/…   the shard continues here
//!                     hash each file ─▶ exports/NAME/manifest
//! ```
//!
//! Shards are not exported at the same moment, but each contains everything that it acknowledged
//! before the export began. An unfinished export contains a marker file, and an export that is
//! being removed is renamed first. Leftovers of either are removed at the next start or export.
//!
//! The files are hard links, which take no extra space until the shard deletes its own. An old
//! export therefore takes up more and more space until it is released.
//!
//! Other cores and the backup copy exports. An [`Import`] reads the files from anywhere, and
//! rejects one that does not match the manifest. See `shard::storage::place` for how the shard
//! switches to the imported data.

mod error;
mod import;
mod manifest;

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Mutex, MutexGuard};
use tracing::warn;
use tributary_proto::ShardId;

pub use error::ExportError;
pub use import::{Import, ReadExported};
pub use manifest::{FileSum, Manifest, Part};

use tributary_disk::{Disk, Files};

type Result<T> = std::result::Result<T, ExportError>;

const DIR: &str = "exports";
const MANIFEST: &str = "manifest";
/// Name of the marker file in an unfinished export.
const UNFINISHED: &str = "unfinished";
/// Name of an export while it is being removed. It is not a valid name for an export.
const REMOVED_DIR: &str = "exports/.gone";
const MAX_NAME_BYTES: usize = 64;

/// The directory that contains all exports.
pub(crate) struct Exports {
    disk: Arc<dyn Disk>,
    /// The lock that is held while an export is made or released. So to its holder, any other
    /// unfinished export is a leftover.
    lock: Mutex<()>,
}

/// An export that is being made.
pub(crate) struct UnfinishedExport<'a> {
    exports: &'a Exports,
    dir: String,
    _lock: MutexGuard<'a, ()>,
}

impl Exports {
    /// Opens the directory and removes what an earlier process left unfinished.
    pub(crate) async fn open(disk: Arc<dyn Disk>) -> Self {
        let exports = Exports { disk, lock: Mutex::default() };
        if let Err(error) = exports.remove_leftovers().await {
            warn!(%error, "cannot remove an unfinished export");
        }
        exports
    }

    pub(crate) async fn begin(&self, name: &str) -> Result<UnfinishedExport<'_>> {
        let dir = export_dir(name)?;
        let _lock = self.lock.lock().await;
        self.remove_leftovers().await?;
        if !self.disk.list(&dir).await?.is_empty() {
            return Err(ExportError::NameInUse { name: name.to_owned() });
        }
        self.disk.create_dir(&dir).await?;
        self.disk.replace(&format!("{dir}/{UNFINISHED}"), Bytes::new()).await?;
        self.disk.sync_dir("").await?;
        self.disk.sync_dir(DIR).await?;
        Ok(UnfinishedExport { exports: self, dir, _lock })
    }

    /// All finished exports, with their names.
    pub(crate) async fn list(&self) -> Result<Vec<(String, Manifest)>> {
        let mut exports = Vec::new();
        for name in self.names().await? {
            let dir = export_dir(&name)?;
            if !self.is_unfinished(&dir).await? {
                match read(&*self.disk, &dir).await {
                    // Without a manifest, it may be an export that is being copied here.
                    Ok(manifest) => exports.extend(manifest.map(|manifest| (name, manifest))),
                    Err(error @ ExportError::Damaged { .. }) => {
                        warn!(%error, "a damaged export is not listed; it can be released");
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(exports)
    }

    pub(crate) async fn release(&self, name: &str) -> Result<()> {
        let _lock = self.lock.lock().await;
        // An earlier attempt may have failed after it had renamed the export.
        self.disk.remove_dir(REMOVED_DIR).await?;
        let dir = self.find(name).await?;
        Ok(self.remove(&dir).await?)
    }

    /// Removes an export atomically: after a crash it is there in full, or not at all.
    async fn remove(&self, dir: &str) -> tributary_disk::Result<()> {
        self.disk.remove_dir(REMOVED_DIR).await?;
        self.disk.rename(dir, REMOVED_DIR).await?;
        self.disk.sync_dir(DIR).await?;
        self.disk.remove_dir(REMOVED_DIR).await?;
        self.disk.sync_dir(DIR).await
    }

    async fn is_unfinished(&self, dir: &str) -> tributary_disk::Result<bool> {
        Ok(self.disk.read(&format!("{dir}/{UNFINISHED}")).await?.is_some())
    }

    pub(crate) async fn reader(&self, name: &str, shard: ShardId) -> Result<ReadExported> {
        let disk = self.disk.clone();
        let dir = part_dir(&self.find(name).await?, shard);
        Ok(Arc::new(move |name| {
            let disk = disk.clone();
            let path = format!("{dir}/{name}");
            // Another core chooses the name, which must not lead out of the folder.
            Box::pin(
                async move { if name.contains('/') { Ok(None) } else { disk.read(&path).await } },
            )
        }))
    }

    /// Returns the folder of an export.
    async fn find(&self, name: &str) -> Result<String> {
        let dir = export_dir(name)?;
        if self.disk.list(&dir).await?.is_empty() {
            return Err(ExportError::Unknown { name: name.to_owned() });
        }
        Ok(dir)
    }

    /// Names of the exports. Ignores files with other names.
    async fn names(&self) -> tributary_disk::Result<Vec<String>> {
        let mut names = self.disk.list(DIR).await?;
        names.retain(|name| export_dir(name).is_ok());
        Ok(names)
    }

    /// Removes what unfinished exports and interrupted removals have left on disk. No export may be
    /// in progress.
    async fn remove_leftovers(&self) -> tributary_disk::Result<()> {
        self.disk.remove_dir(REMOVED_DIR).await?;
        for name in self.names().await? {
            let dir = format!("{DIR}/{name}");
            // An empty folder was being removed, or was created just before a crash.
            if self.disk.list(&dir).await?.is_empty() || self.is_unfinished(&dir).await? {
                self.remove(&dir).await?;
            }
        }
        Ok(())
    }
}

impl UnfinishedExport<'_> {
    /// The folder for a shard's files.
    pub(crate) fn dir(&self, shard: ShardId) -> String {
        part_dir(&self.dir, shard)
    }

    /// Hashes a shard's files. Each is read whole, as a table has some 16 MiB at most.
    pub(crate) async fn hash_files(&self, shard: ShardId) -> Result<Vec<FileSum>> {
        let disk = &self.exports.disk;
        let dir = self.dir(shard);
        let mut files = Vec::new();
        for name in disk.list(&dir).await? {
            let path = format!("{dir}/{name}");
            let bytes = disk.read(&path).await?;
            let bytes = bytes.ok_or_else(|| damaged(&path, "the file has disappeared"))?;
            files.push(FileSum::from_content(name, &bytes));
        }
        Ok(files)
    }

    pub(crate) async fn finish(&self, manifest: &Manifest) -> Result<()> {
        let disk = &self.exports.disk;
        let dir = &self.dir;
        disk.sync_dir(dir).await?;
        disk.replace(&format!("{dir}/{MANIFEST}"), manifest.text().into()).await?;
        disk.remove(&format!("{dir}/{UNFINISHED}")).await?;
        Ok(disk.sync_dir(dir).await?)
    }

    /// Removes the unfinished export.
    pub(crate) async fn discard(self) {
        if let Err(error) = self.exports.remove(&self.dir).await {
            warn!(%error, "cannot remove an unfinished export; the next export will try again");
        }
    }
}

async fn read(disk: &dyn Files, dir: &str) -> Result<Option<Manifest>> {
    let path = format!("{dir}/{MANIFEST}");
    let Some(text) = disk.read(&path).await? else { return Ok(None) };
    Ok(Some(Manifest::parse(&text).map_err(|reason| damaged(&path, reason))?))
}

fn export_dir(name: &str) -> Result<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.bytes().all(is_plain) {
        return Err(ExportError::BadName { name: name.chars().take(MAX_NAME_BYTES).collect() });
    }
    Ok(format!("{DIR}/{name}"))
}

/// The folder of a shard in an export.
fn part_dir(dir: &str, shard: ShardId) -> String {
    format!("{dir}/{:05}", shard.0)
}

fn damaged(path: &str, reason: impl ToString) -> ExportError {
    ExportError::Damaged { path: path.to_owned(), reason: reason.to_string() }
}
