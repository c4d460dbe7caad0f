//! Copies the files of an exported shard to this disk, and continues an interrupted copy.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use tributary_disk::Disk;

use super::error::ExportError;
use super::manifest::{FileSum, Part};

/// The number of files that are fetched at the same time. Each is in memory as a whole.
const FILES_AT_ONCE: usize = 2;

/// Reads a file of an exported shard by its name. `None` if it is missing.
pub type ReadExported =
    Arc<dyn Fn(String) -> BoxFuture<'static, tributary_disk::Result<Option<Bytes>>> + Send + Sync>;

/// An exported shard to import: its part of the manifest, and a function that reads its files.
pub struct Import {
    pub part: Part,
    pub read: ReadExported,
}

impl Import {
    /// Makes the folder `to` hold exactly the files of the manifest, all durable. It fetches only
    /// those that are neither there nor in the folder `current`. Most files of a shard stay the
    /// same from one export to the next.
    pub(crate) async fn copy(
        &self,
        disk: &dyn Disk,
        current: &str,
        to: &str,
    ) -> Result<(), ExportError> {
        disk.create_dir(to).await?;
        let wanted: BTreeSet<_> = self.part.files.iter().map(|file| &file.name).collect();
        for name in disk.list(to).await? {
            if !wanted.contains(&name) {
                disk.remove(&format!("{to}/{name}")).await?;
            }
        }
        let fetches: Vec<_> =
            self.part.files.iter().map(|file| self.fetch(disk, file, current, to)).collect();
        let mut fetched = stream::iter(fetches).buffer_unordered(FILES_AT_ONCE);
        while let Some(FetchedFile { path, content }) = fetched.try_next().await? {
            // A file that was found is written again too: an earlier sync of it may have failed.
            disk.remove(&path).await?;
            disk.open(&path).await?.append_sync(content).await?;
            disk.sync_dir(to).await?;
        }
        Ok(disk.sync_dir(to).await?)
    }

    async fn fetch(
        &self,
        disk: &dyn Disk,
        file: &FileSum,
        current: &str,
        to: &str,
    ) -> Result<FetchedFile, ExportError> {
        let name = &file.name;
        let path = format!("{to}/{name}");
        let is_intact = |content: &Bytes| FileSum::from_content(name.clone(), content) == *file;
        for folder in [to, current] {
            let found = disk.read(&format!("{folder}/{name}")).await;
            if let Some(content) = found.ok().flatten().filter(is_intact) {
                return Ok(FetchedFile { path, content });
            }
        }
        let reason = match (self.read)(name.clone()).await? {
            Some(content) if is_intact(&content) => return Ok(FetchedFile { path, content }),
            Some(_) => "the file is not as it was exported",
            None => "the file is missing",
        };
        Err(ExportError::Damaged { path: name.clone(), reason: reason.into() })
    }
}

struct FetchedFile {
    path: String,
    content: Bytes,
}
