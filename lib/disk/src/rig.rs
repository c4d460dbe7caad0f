//! Test fixtures that run one test on every implementation of a disk.
//!
//! Each test takes a [`Rig`]: a disk that can be restarted. The in-memory disk restarts with a
//! power failure, the real one by opening its folder again, so a test may rely only on data that
//! was synced.

use std::sync::Arc;

use crate::Disk;
use crate::memory::{Fault, MemoryDisk, Operation};
use crate::real::RealDisk;

pub trait Rig: Send {
    fn disk(&self) -> Arc<dyn Disk>;
    /// Restarts the disk: all open files and families are closed, and unsynced data may be lost.
    fn restart(&mut self);
    /// Sets whether flushes of the families in `dir` fail with an I/O error.
    fn fail_flushes(&mut self, dir: &str, fail: bool);
}

pub struct MemoryRig {
    disk: MemoryDisk,
    crashes: u64,
}

impl Default for MemoryRig {
    fn default() -> Self {
        MemoryRig { disk: MemoryDisk::new(), crashes: 0 }
    }
}

impl Rig for MemoryRig {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    fn restart(&mut self) {
        self.crashes += 1;
        self.disk.crash(self.crashes);
        self.disk = self.disk.reopen();
    }

    fn fail_flushes(&mut self, dir: &str, fail: bool) {
        self.disk.clear_faults();
        if fail {
            self.disk.fail(Fault::always(Operation::Flush).under(dir));
        }
    }
}

pub struct RealRig {
    dir: tempfile::TempDir,
    disk: RealDisk,
}

impl Default for RealRig {
    fn default() -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let disk = RealRig::open(&dir);
        RealRig { dir, disk }
    }
}

impl RealRig {
    fn open(dir: &tempfile::TempDir) -> RealDisk {
        RealDisk::open(dir.path().to_owned(), Default::default()).expect("the disk opens")
    }
}

impl Rig for RealRig {
    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    fn restart(&mut self) {
        self.disk = RealRig::open(&self.dir);
    }

    /// Moves the folder away, so that RocksDB cannot create a table file. RocksDB treats this like
    /// an I/O error.
    fn fail_flushes(&mut self, dir: &str, fail: bool) {
        let here = self.dir.path().join(dir);
        let away = self.dir.path().join("away");
        let (from, to) = if fail { (here, away) } else { (away, here) };
        std::fs::rename(from, to).expect("the folder moves");
    }
}

/// Runs each `async fn(&mut dyn Rig)` on every disk.
#[macro_export]
macro_rules! on_every_disk {
    ($($name:ident),+ $(,)?) => {
        mod memory {
            $(#[tokio::test]
            async fn $name() {
                super::$name(&mut $crate::rig::MemoryRig::default()).await;
            })+
        }

        mod real {
            $(#[tokio::test]
            async fn $name() {
                super::$name(&mut $crate::rig::RealRig::default()).await;
            })+
        }
    };
}
