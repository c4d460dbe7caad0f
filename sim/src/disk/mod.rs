//! A node's disk: a disk in memory that has latency, can stop its node at a chosen operation, can
//! fail for a while, and carries some of the injected bugs.
//!
//! Without latency a crash would never interrupt an operation. See also [`Trap`].

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use madsim::rand::{Rng, thread_rng};
use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_disk::memory::MemoryDisk;
use tributary_disk::{ColumnFamilies, Disk, File, Files, Lock, Result};

mod damage;
mod families;
mod file;
mod trap;
mod trouble;

pub(crate) use trap::{Step, Trap};
pub(crate) use trouble::{FINGERPRINTS, SHARDS, Trouble};

use crate::bug::InjectedBug;

/// The folder of an edge's journal.
pub(crate) const JOURNAL: &str = "edge/journal";

#[derive(Clone)]
pub(crate) struct SimDisk {
    pub(crate) memory: MemoryDisk,
    /// The longest time that is added to a sync, in milliseconds.
    pub(crate) slowness_ms: Arc<Mutex<u64>>,
    trap: Trap,
    health: Arc<Mutex<Health>>,
    bug: Option<InjectedBug>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Health {
    #[default]
    AlwaysWell,
    Troubled,
    WellSince(Instant),
}

impl SimDisk {
    pub(crate) fn new(bug: Option<InjectedBug>) -> Self {
        SimDisk {
            memory: MemoryDisk::new(),
            slowness_ms: Arc::default(),
            trap: Trap::default(),
            health: Arc::default(),
            bug,
        }
    }

    /// Returns the disk for the next start of the node.
    pub(crate) fn reopen(&self) -> Self {
        SimDisk { memory: self.memory.reopen(), ..self.clone() }
    }

    pub(crate) fn trap(&self) -> &Trap {
        &self.trap
    }

    pub(crate) fn begin(&self, trouble: Trouble) {
        self.set_health(Health::Troubled);
        trouble.begin(&self.memory);
    }

    /// Marks the disk as faulty until `end_trouble`, which excuses the node's failures that
    /// [`Trap::fail`] causes.
    pub(crate) fn begin_aimed_errors(&self) {
        self.set_health(Health::Troubled);
    }

    pub(crate) fn end_trouble(&self) {
        self.set_health(Health::WellSince(Instant::now()));
        Trouble::end(&self.memory);
    }

    /// Whether an injected fault of the disk can explain a failure since that time.
    pub(crate) fn was_troubled_since(&self, then: Instant) -> bool {
        match *self.health.lock() {
            Health::AlwaysWell => false,
            Health::Troubled => true,
            Health::WellSince(end) => end >= then,
        }
    }

    /// Removes what an injected bug loses at each start of the node.
    pub(crate) async fn inject_loss_at_start(&self) -> Result<()> {
        if self.bug == Some(InjectedBug::FingerprintsForgotten) {
            self.memory.remove_dir(FINGERPRINTS).await?;
        }
        Ok(())
    }

    fn set_health(&self, health: Health) {
        *self.health.lock() = health;
    }

    /// Whether an injected bug makes the syncs of this file do nothing.
    fn skips_sync(&self, path: &str) -> bool {
        self.bug == Some(InjectedBug::AckBeforeSync) || self.skips_fingerprint_sync(path)
    }

    fn skips_fingerprint_sync(&self, path: &str) -> bool {
        self.bug == Some(InjectedBug::TrimBeforeCarry) && path.starts_with(FINGERPRINTS)
    }

    /// Simulates a power loss: unsynced data is dropped, torn or kept.
    pub(crate) fn lose_power(&self) {
        self.memory.crash(thread_rng().r#gen());
    }

    /// Simulates the end of the process while the machine keeps running.
    pub(crate) fn lose_process(&self) {
        self.memory.kill(thread_rng().r#gen());
    }

    /// Sleeps for the duration of a sync: 1 to 6 ms, as on a good disk, and now and then 100 ms. A
    /// slow disk adds up to `slowness_ms`.
    async fn wait_for_sync(&self) {
        let mut rng = thread_rng();
        let ms = if rng.gen_ratio(1, 50) { 100 } else { rng.gen_range(1..=6) };
        let added_ms = rng.gen_range(0..=*self.slowness_ms.lock());
        tokio::time::sleep(Duration::from_millis(ms + added_ms)).await;
    }
}

#[async_trait]
impl Disk for SimDisk {
    async fn families(
        &self,
        dir: &str,
        names: &'static [&'static str],
    ) -> Result<Arc<dyn ColumnFamilies>> {
        let families = self.memory.families(dir, names).await?;
        Ok(Arc::new(families::SimColumnFamilies::new(families, self.clone(), dir, names)))
    }
}

#[async_trait]
impl Files for SimDisk {
    async fn open(&self, path: &str) -> Result<Arc<dyn File>> {
        let file = self.memory.open(path).await?;
        Ok(Arc::new(file::SimFile::new(file, self.clone(), path)))
    }

    async fn read(&self, path: &str) -> Result<Option<Bytes>> {
        self.memory.read(path).await
    }

    async fn replace(&self, path: &str, bytes: Bytes) -> Result<()> {
        self.wait_for_sync().await;
        self.trap.around("a replacement", path, self.memory.replace(path, bytes)).await
    }

    async fn list(&self, dir: &str) -> Result<Vec<String>> {
        self.memory.list(dir).await
    }

    async fn create_dir(&self, dir: &str) -> Result<()> {
        self.memory.create_dir(dir).await
    }

    async fn sync_dir(&self, dir: &str) -> Result<()> {
        self.wait_for_sync().await;
        if self.skips_fingerprint_sync(dir) {
            return Ok(());
        }
        self.trap.around("a sync", dir, self.memory.sync_dir(dir)).await
    }

    async fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.trap.around("a renaming", from, self.memory.rename(from, to)).await
    }

    async fn remove(&self, path: &str) -> Result<()> {
        self.trap.around("a removal", path, self.memory.remove(path)).await
    }

    async fn remove_dir(&self, dir: &str) -> Result<()> {
        self.trap.around("a removal", dir, self.memory.remove_dir(dir)).await
    }

    async fn link(&self, from: &str, to: &str) -> Result<()> {
        self.memory.link(from, to).await
    }

    async fn lock(&self, path: &str) -> Result<Box<dyn Lock>> {
        self.memory.lock(path).await
    }
}
