//! The process's interface to the operating system, including its notifications to systemd.

use std::thread::available_parallelism;

use tracing::warn;
use tributary_config::{Budgets, Config, Machine, Role};
use tributary_platform as platform;

/// The least memory with which all budgets of a core fit below its soft limit.
const MIN_CORE_MIB: u64 = 512;

/// Divides the configured memory on this machine.
pub fn budgets(config: &Config, role: Role) -> Budgets {
    let memory_bytes = platform::memory_bytes();
    let machine = Machine {
        memory_bytes,
        cgroup_limit_bytes: platform::cgroup_limit_bytes().filter(|limit| *limit < memory_bytes),
        cpus: available_parallelism().map_or(1, usize::from),
        open_files: platform::max_open_files().map_or(usize::MAX, |files| files as usize),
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

/// Prints the banner, and tells systemd that the node is ready, if systemd has started it.
pub(crate) fn announce_readiness(banner: &str) {
    println!("{banner}");
    if let Err(error) = platform::notify_ready() {
        warn!(%error, "cannot tell systemd that the node is ready");
    }
}
