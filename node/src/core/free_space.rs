//! Passes the measurements of a core's disk on to the core.

use std::sync::Arc;

use tributary_control::DiskMonitor;

use crate::health::ComponentHealth;
use crate::process::Process;

pub(super) fn watch_free_space(process: &mut Process, monitor: Arc<DiskMonitor>) {
    let observed = monitor.clone();
    process.health().watch("disk", move || {
        observed.problem().map_or(ComponentHealth::Ok, ComponentHealth::degraded)
    });
    let mut space = process.disk_space();
    monitor.observe(*space.borrow_and_update());
    process.input_stage().spawn_finite("the free space monitor", async move {
        while space.changed().await.is_ok() {
            monitor.observe(*space.borrow_and_update());
        }
    });
}
