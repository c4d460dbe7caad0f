//! Watches the free space of a core's disk. Deletes, retention and compaction need some, so batches
//! stop before it is gone.

use tracing::{info, warn};
use tributary_raft::Cluster;

use crate::health::ComponentHealth;
use crate::process::{DiskSpace, Process};

/// A twentieth of a disk is kept free, but no more than this many bytes.
const MAX_RESERVE_BYTES: u64 = 2 << 30;
const NEARLY_FULL: &str = "the disk is nearly full. If that is true for most replicas of a shard, the shard refuses writes and the edges buffer their counts: \
    enlarge the disk, add cores, delete data or shorten the retention";

pub(super) fn watch_free_space(process: &mut Process, cluster: &Cluster) {
    let observed = cluster.clone();
    process.health().watch("disk", move || {
        if observed.is_low_on_space(observed.id()) {
            ComponentHealth::degraded(NEARLY_FULL)
        } else {
            ComponentHealth::Ok
        }
    });
    let cluster = cluster.clone();
    let mut space = process.disk_space();
    process.input_stage().spawn_finite("the free space monitor", async move {
        loop {
            let DiskSpace { free_bytes, size_bytes } = *space.borrow_and_update();
            let is_low = free_bytes < MAX_RESERVE_BYTES.min(size_bytes / 20);
            match (cluster.is_low_on_space(cluster.id()), is_low) {
                (false, true) => warn!(free_bytes, "{NEARLY_FULL}"),
                (true, false) => info!("the disk has free space again"),
                _ => {}
            }
            cluster.set_low_on_space(is_low);
            if space.changed().await.is_err() {
                return;
            }
        }
    });
}
