//! The space of the disk with the data folder.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tributary_control::DiskSpace;
use tributary_core::Stage;
use tributary_proto::{Metric, metric_specs};

metric_specs! {
    /// Free space on the disk with the node's data folder. Below 5 % of the disk, or 2 GiB if that
    /// is less, the disk counts as nearly full.
    Gauge "tributary_store_disk_free_bytes" => FREE;
    /// Size of the disk with the node's data folder.
    Gauge "tributary_store_disk_size_bytes" => SIZE;
}

const MEASURE_EVERY: Duration = Duration::from_secs(1);

/// Measures the file system of `folder` now, and then regularly in a task of `stage`.
pub(super) fn watch(folder: PathBuf, stage: &mut Stage) -> watch::Receiver<DiskSpace> {
    let (sender, receiver) = watch::channel(measure(&folder).unwrap_or_default());
    stage.spawn_endless("the measurement of the disk", async move {
        loop {
            sleep(MEASURE_EVERY).await;
            let folder = folder.clone();
            if let Ok(Some(space)) = spawn_blocking(move || measure(&folder)).await {
                sender.send_replace(space);
            }
        }
    });
    receiver
}

pub(super) fn collect(space: DiskSpace) -> Vec<Metric> {
    vec![FREE.of(&[], space.free_bytes as f64), SIZE.of(&[], space.size_bytes as f64)]
}

/// Returns `None` for a disk that does not work, which the store and the journal report.
fn measure(folder: &Path) -> Option<DiskSpace> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    Some(DiskSpace {
        free_bytes: disk.f_bavail * disk.f_frsize,
        size_bytes: disk.f_blocks * disk.f_frsize,
    })
}
