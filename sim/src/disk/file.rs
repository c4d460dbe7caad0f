//! A file of the simulated disk.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_disk::{File, Result};

use super::SimDisk;

pub(super) struct SimFile {
    memory: Arc<dyn File>,
    disk: SimDisk,
    path: String,
    /// An injected bug: syncs of this file do nothing.
    skips_sync: bool,
}

impl SimFile {
    pub(super) fn new(memory: Arc<dyn File>, disk: SimDisk, path: &str) -> Self {
        let skips_sync = disk.skips_sync(path);
        let path = path.to_owned();
        SimFile { memory, disk, path, skips_sync }
    }
}

#[async_trait]
impl File for SimFile {
    fn len(&self) -> u64 {
        self.memory.len()
    }

    async fn append(&self, bytes: Bytes) -> Result<()> {
        self.disk.trap.around("an append", &self.path, self.memory.append(bytes)).await
    }

    async fn sync(&self) -> Result<()> {
        self.disk.wait_for_sync().await;
        let sync = async { if self.skips_sync { Ok(()) } else { self.memory.sync().await } };
        self.disk.trap.around("a sync", &self.path, sync).await
    }

    async fn truncate(&self, len: u64) -> Result<()> {
        self.disk.trap.around("a truncation", &self.path, self.memory.truncate(len)).await
    }

    async fn rewrite(&self, offset: u64) -> Result<()> {
        self.disk.trap.around("a rewrite", &self.path, self.memory.rewrite(offset)).await
    }

    async fn read_at(&self, offset: u64, len: usize) -> Result<Bytes> {
        self.memory.read_at(offset, len).await
    }
}
