//! Column families of the simulated disk.

use std::sync::Arc;

use async_trait::async_trait;
use tributary_disk::{Batch, ColumnFamilies, ColumnFamilyId, Op, Result, Snapshot};

use super::SimDisk;
use crate::bug::InjectedBug;

pub(super) struct SimColumnFamilies {
    memory: Arc<dyn ColumnFamilies>,
    disk: SimDisk,
    dir: String,
    /// The column family `commit`, if there is one. It records which batches were counted,
    /// separately from their data.
    watermarks: Option<ColumnFamilyId>,
}

impl SimColumnFamilies {
    pub(super) fn new(
        memory: Arc<dyn ColumnFamilies>,
        disk: SimDisk,
        dir: &str,
        names: &[&str],
    ) -> Self {
        let watermarks = names.iter().position(|name| *name == "commit");
        SimColumnFamilies { memory, disk, dir: dir.to_owned(), watermarks }
    }

    /// An injected bug: writes the watermarks first and the data afterwards, instead of atomically.
    async fn write_apart(&self, batch: Batch) -> Result<()> {
        let is_watermark = |op: &Op| {
            let (Op::Put(family, ..) | Op::Delete(family, _) | Op::DeleteRange(family, ..)) = op;
            Some(*family) == self.watermarks
        };
        let (watermarks, data) = batch.ops.into_iter().partition(is_watermark);
        self.memory.write(Batch { ops: watermarks }).await?;
        self.flush().await?;
        self.memory.write(Batch { ops: data }).await
    }
}

#[async_trait]
impl ColumnFamilies for SimColumnFamilies {
    async fn write(&self, batch: Batch) -> Result<()> {
        let write = async {
            match self.disk.bug {
                Some(InjectedBug::WatermarkApart) => self.write_apart(batch).await,
                _ => self.memory.write(batch).await,
            }
        };
        self.disk.trap.around("a write", &self.dir, write).await
    }

    async fn flush(&self) -> Result<()> {
        self.disk.wait_for_sync().await;
        self.disk.trap.around("a flush", &self.dir, self.memory.flush()).await
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.memory.snapshot()
    }

    async fn export(&self, dir: &str) -> Result<()> {
        self.disk.wait_for_sync().await;
        self.memory.export(dir).await
    }
}
