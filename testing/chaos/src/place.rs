//! Where the product keeps its data in a mode.

use std::path::{Path, PathBuf};

use crate::disk::Disk;
use crate::options::{InjectedBug, Mode, Options, Tear};
use crate::tmpfs::Tmpfs;

/// The size of the small disk. Each shard's database preallocates 4 MiB, and as much again while it
/// rolls over.
const TMPFS_BYTES: u64 = 384 << 20;

/// The folders of Tributary's own logs, which a power cut may tear arbitrarily.
const LOGS: &[&str] = &["journal/", "log/"];

pub(crate) enum DataLocation {
    Folder(PathBuf),
    Disk(Disk),
    Tmpfs(Tmpfs),
}

impl DataLocation {
    pub(crate) fn make(options: &Options, dir: &Path, seed: u64) -> anyhow::Result<DataLocation> {
        Ok(match options.mode {
            Mode::Kill => {
                let folder = dir.join("disk");
                std::fs::create_dir_all(&folder)?;
                DataLocation::Folder(folder)
            }
            Mode::Full => DataLocation::Tmpfs(Tmpfs::mount(&dir.join("disk"), TMPFS_BYTES)?),
            Mode::Power | Mode::Eio | Mode::Step => {
                let disk = Disk::mount(&dir.join("disk"), seed)?;
                disk.power().faults(|faults| {
                    faults.sync_latency = std::time::Duration::from_millis(3);
                    faults.tear_only = (options.tearing == Tear::Journal).then_some(LOGS);
                    match options.bug {
                        Some(InjectedBug::SyncSkipped) => faults.ignore_sync = Some("journal/"),
                        Some(InjectedBug::FolderNotSynced) => faults.ignore_folder_sync = true,
                        _ => {}
                    }
                });
                DataLocation::Disk(disk)
            }
        })
    }

    /// The product's data folder.
    pub(crate) fn data(&self) -> PathBuf {
        let root = match self {
            DataLocation::Folder(folder) => folder,
            DataLocation::Disk(disk) => disk.point(),
            DataLocation::Tmpfs(tmpfs) => tmpfs.point(),
        };
        root.join("data")
    }

    pub(crate) fn disk(&mut self) -> Option<&mut Disk> {
        match self {
            DataLocation::Disk(disk) => Some(disk),
            _ => None,
        }
    }

    pub(crate) fn tmpfs(&mut self) -> Option<&mut Tmpfs> {
        match self {
            DataLocation::Tmpfs(tmpfs) => Some(tmpfs),
            _ => None,
        }
    }
}
