//! The disks of nodes: in memory, or files and RocksDB.

use std::sync::Arc;

use tempfile::TempDir;
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_disk::real::{self, RealDisk};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    Memory,
    /// Files and RocksDB in a folder of its own.
    Real,
}

#[derive(Clone)]
pub(crate) enum NodeDisk {
    Memory(MemoryDisk),
    Real(RealDisk),
}

impl NodeDisk {
    pub(crate) fn new(place: &Place, folder: &TempDir) -> Self {
        match place {
            Place::Memory => NodeDisk::Memory(MemoryDisk::new()),
            Place::Real => {
                let root = folder.path().join("data");
                NodeDisk::Real(RealDisk::open(root, real::Options::default()).expect("opens"))
            }
        }
    }

    /// Returns a disk for another node. In memory it is a separate disk, which can crash alone.
    pub(crate) fn another(&self) -> Self {
        match self {
            NodeDisk::Memory(_) => NodeDisk::Memory(MemoryDisk::new()),
            NodeDisk::Real(disk) => NodeDisk::Real(disk.clone()),
        }
    }

    pub(crate) fn files(&self) -> Arc<dyn Files> {
        match self {
            NodeDisk::Memory(disk) => Arc::new(disk.clone()),
            NodeDisk::Real(disk) => Arc::new(disk.clone()),
        }
    }

    /// Crashes the disk. Only the memory disk can lose unsynced data, since files outlive their
    /// process.
    pub(crate) fn crash(&mut self, seed: u64) {
        if let NodeDisk::Memory(disk) = self {
            disk.crash(seed);
            *disk = disk.reopen();
        }
    }
}
