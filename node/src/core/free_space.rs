//! Watches the free space of a core's disk. Deletes, retention and compaction need some, so batches stop before it is gone.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{info, warn};
use tributary_proto::Gauge;

use super::running::Core;
use crate::health::ComponentHealth;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A twentieth of a disk is kept free, but no more than this many bytes.
const MAX_RESERVE_BYTES: u64 = 2 << 30;
const NEARLY_FULL: &str = "the disk is nearly full. Where that holds for most replicas of a shard, the edges keep their counts: \
    enlarge the disk, add cores, delete data or shorten the retention";

impl Core {
    pub(super) fn watch_free_space(&mut self) {
        let (process, free_bytes) = (&mut self.process, Arc::new(Gauge::default()));
        let gauge = free_bytes.clone();
        process.registry.add(&[], move || {
            vec![gauge.metric(
                "tributary_store_disk_free_bytes",
                "Free space of the disk with the data folder.",
            )]
        });
        let node = self.cluster.node.clone();
        process.health.watch("disk", move || {
            if node.is_low_on_space(node.id) {
                ComponentHealth::degraded(NEARLY_FULL)
            } else {
                ComponentHealth::Ok
            }
        });
        let (node, folder) = (self.cluster.node.clone(), process.options.data.clone());
        process.input_stage.spawn_endless("the watch over the free space", async move {
            loop {
                let folder = folder.clone();
                // The store reports a disk that does not work.
                if let Ok(Ok(disk)) =
                    tokio::task::spawn_blocking(move || rustix::fs::statvfs(folder)).await
                {
                    free_bytes.set(disk.f_bavail * disk.f_frsize);
                    let is_low = free_bytes.get()
                        < MAX_RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 20);
                    match (node.is_low_on_space(node.id), is_low) {
                        (false, true) => warn!(free_bytes = free_bytes.get(), "{NEARLY_FULL}"),
                        (true, false) => info!("the disk has room again"),
                        _ => {}
                    }
                    node.set_low_on_space(is_low);
                }
                sleep(LOOK_EVERY).await;
            }
        });
    }
}
