//! The space of the disk with the data folder, and the file with a core's reserve.

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::fs::statvfs;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::{debug, warn};
use tributary_control::DiskSpace;
use tributary_runtime::{Metric, TaskGroup, metric_specs};

metric_specs! {
    /// Free space on the disk with the node's data folder. Below 5 % of the disk, or 2 GiB if that
    /// is less, the disk counts as nearly full.
    Gauge "tributary_store_disk_free_bytes" => FREE;
    /// Size of the disk with the node's data folder.
    Gauge "tributary_store_disk_size_bytes" => SIZE;
}

const MEASURE_EVERY: Duration = Duration::from_secs(1);
const RESERVE_FILE: &str = "RESERVE";

/// Measures the file system of a data folder.
#[derive(Clone)]
pub(super) struct DiskMeter {
    folder: PathBuf,
    is_core: bool,
    /// True while a core's disk is full, so that its edges have to leave the remaining space to its
    /// shards.
    pub(super) is_full: Arc<AtomicBool>,
}

impl DiskMeter {
    /// Creates the disk meter of a core, and measures at once. On a full disk, this frees the
    /// core's reserve file, so that the core has the space to start.
    pub(super) fn for_core(folder: PathBuf) -> Self {
        let meter = DiskMeter { folder, is_core: true, is_full: Arc::default() };
        meter.update();
        meter
    }

    pub(super) fn for_edge(folder: PathBuf) -> Self {
        DiskMeter { folder, is_core: false, is_full: Arc::default() }
    }

    /// Measures the disk space now, and then regularly in a task of `stage`. The receiver has the
    /// latest measurement.
    pub(super) fn watch(&self, stage: &mut TaskGroup) -> watch::Receiver<DiskSpace> {
        let (sender, receiver) = watch::channel(self.update().unwrap_or_default());
        let meter = self.clone();
        stage.spawn_endless("the measurement of the disk", async move {
            loop {
                sleep(MEASURE_EVERY).await;
                let meter = meter.clone();
                if let Ok(Some(space)) = spawn_blocking(move || meter.update()).await {
                    sender.send_replace(space);
                }
            }
        });
        receiver
    }

    /// Measures the disk space. On a core, it also resizes the reserve file, which is freed when
    /// the disk is exhausted.
    fn update(&self) -> Option<DiskSpace> {
        let mut space = self.measure()?;
        if !self.is_core {
            return Some(space);
        }
        let wanted_bytes = space.wanted_reserve_bytes();
        if wanted_bytes != space.reserved_bytes {
            match resize(&self.folder.join(RESERVE_FILE), wanted_bytes) {
                Ok(()) if wanted_bytes == 0 => warn!(
                    "the disk is full: the core has deleted its reserve, so that deletes and a shorter retention can free space"
                ),
                Ok(()) => {}
                // Some file systems cannot allocate space ahead. The margin still applies there.
                Err(error) => debug!(%error, "the reserve cannot be resized"),
            }
            space = self.measure()?;
        }
        self.is_full.store(space.is_full(), Ordering::Relaxed);
        Some(space)
    }

    /// Reads the size and the free space of the disk. Returns `None` for a disk that does not work,
    /// which the store and the journal report.
    fn measure(&self) -> Option<DiskSpace> {
        let disk = statvfs(&self.folder).ok()?;
        let reserve = fs::metadata(self.folder.join(RESERVE_FILE));
        Some(DiskSpace {
            free_bytes: disk.f_bavail * disk.f_frsize,
            size_bytes: disk.f_blocks * disk.f_frsize,
            reserved_bytes: reserve.map_or(0, |file| file.len()),
        })
    }
}

pub(super) fn collect(space: DiskSpace) -> Vec<Metric> {
    vec![
        FREE.with_value(&[], space.free_bytes as f64),
        SIZE.with_value(&[], space.size_bytes as f64),
    ]
}

fn resize(path: &Path, bytes: u64) -> io::Result<()> {
    if bytes == 0 {
        return fs::remove_file(path);
    }
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    tributary_platform::allocate(&file, bytes)?;
    // The file may come from a larger disk.
    file.set_len(bytes)
}
