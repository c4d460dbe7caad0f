//! The process's interface to the operating system, including its notifications to systemd.

use std::fs::read_to_string;
use std::path::Path;

use sd_notify::NotifyState;
use tracing::warn;

/// The memory of the machine, or the limit of the process's control group if that is lower.
pub fn memory_limit_bytes() -> u64 {
    let machine = rustix::system::sysinfo();
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = groups.lines().flat_map(|line| {
        let (root, file, group) = match Vec::from_iter(line.splitn(3, ':'))[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => return Vec::new(),
        };
        // A group has the limits of its ancestors too. In a container, the root is the container's
        // own group.
        let read = |group: &Path| {
            read_to_string(format!("{root}{}/{file}", group.display())).ok()?.trim().parse().ok()
        };
        Path::new(group).ancestors().filter_map(read).collect()
    });
    limits.fold(machine.totalram * u64::from(machine.mem_unit), u64::min)
}

/// Prints the banner, and tells systemd that the node is ready, if systemd has started it.
pub(crate) fn announce_readiness(banner: &str) {
    println!("{banner}");
    if let Err(error) = sd_notify::notify(false, &[NotifyState::Ready]) {
        warn!(%error, "cannot tell systemd that the node is ready");
    }
}
