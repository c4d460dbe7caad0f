//! The process's interface to the operating system, including its notifications to systemd.

use std::fs::read_to_string;
use std::path::Path;
use std::thread::available_parallelism;

use rustix::process::{Resource, getrlimit};
use sd_notify::NotifyState;
use tracing::warn;
use tributary_config::{Budgets, Config, Machine, Role};

/// The least memory with which all budgets of a core fit below its soft limit.
const MIN_CORE_MIB: u64 = 512;

/// Divides the configured memory on this machine.
pub fn budgets(config: &Config, role: Role) -> Budgets {
    let system = rustix::system::sysinfo();
    let memory_bytes = system.totalram * u64::from(system.mem_unit);
    let machine = Machine {
        memory_bytes,
        cgroup_limit_bytes: cgroup_limit_bytes().filter(|limit| *limit < memory_bytes),
        cpus: available_parallelism().map_or(1, usize::from),
        open_files: getrlimit(Resource::Nofile).maximum.map_or(usize::MAX, |files| files as usize),
    };
    let budgets = Budgets::new(config, role, machine);
    let memory_mib = budgets.total_bytes as u64 >> 20;
    let available_mib = machine.available_bytes() >> 20;
    if memory_mib > available_mib {
        warn!(
            memory_mib,
            available_mib,
            "the setting memory exceeds what the machine or container has, so the kernel may end this process"
        );
    }
    if role == Role::Core && memory_mib < MIN_CORE_MIB {
        warn!(
            memory_mib,
            "a core with 64 shards needs {MIN_CORE_MIB} MiB, and may reject all requests with less: raise the setting memory"
        );
    }
    if role == Role::Core && config.query.memory.in_memory() > budgets.queries_bytes {
        warn!(
            memory_mib,
            "queries get half of the setting memory, which is less than query.memory"
        );
    }
    budgets
}

/// The memory limit of the process's control group, in version 1 or 2.
fn cgroup_limit_bytes() -> Option<u64> {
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
    limits.min()
}

/// Prints the banner, and tells systemd that the node is ready, if systemd has started it.
pub(crate) fn announce_readiness(banner: &str) {
    println!("{banner}");
    if let Err(error) = sd_notify::notify(false, &[NotifyState::Ready]) {
        warn!(%error, "cannot tell systemd that the node is ready");
    }
}
