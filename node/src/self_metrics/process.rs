//! Metrics of the process, with the names that all Prometheus client libraries use. They are read
//! from `/proc`, and are missing on systems without it.

use std::fs;

use tributary_runtime::{Metric, metric_specs};

metric_specs! {
    /// CPU time, user and system.
    /// In the Collector: `otelcol_process_cpu_seconds`.
    Counter "process_cpu_seconds_total" => CPU_SECONDS;
    /// Resident memory.
    /// In the Collector: `otelcol_process_memory_rss`.
    Gauge "process_resident_memory_bytes" => RESIDENT_MEMORY;
    /// Virtual memory.
    /// In the Collector: the closest is `otelcol_process_runtime_total_sys_memory_bytes`.
    Gauge "process_virtual_memory_bytes" => VIRTUAL_MEMORY;
    /// Threads.
    Gauge "process_threads" => THREADS;
    /// Open file descriptors.
    Gauge "process_open_fds" => OPEN_FDS;
}

/// The unit of CPU time in `/proc`. Linux fixes it at 100 for user space.
const TICKS_PER_SECOND: f64 = 100.0;

pub fn process() -> Vec<Metric> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let open = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    let values = [
        (CPU_SECONDS, cpu_seconds(&stat)),
        (RESIDENT_MEMORY, bytes(&status, "VmRSS:")),
        (VIRTUAL_MEMORY, bytes(&status, "VmSize:")),
        (THREADS, field(&status, "Threads:")),
        (OPEN_FDS, open),
    ];
    values.into_iter().filter_map(|(spec, value)| Some(spec.of(&[], value?))).collect()
}

/// A size in `/proc/self/status`.
pub(super) fn bytes(status: &str, key: &str) -> Option<f64> {
    field(status, key).map(|kib| kib * 1024.0)
}

fn field(status: &str, key: &str) -> Option<f64> {
    let line = status.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

fn cpu_seconds(stat: &str) -> Option<f64> {
    // The fields follow the command's name, which is in parentheses and may contain spaces and
    // parentheses.
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut ticks = after_name.split_whitespace().skip(11).map(str::parse::<f64>);
    let user = ticks.next()?.ok()?;
    let system = ticks.next()?.ok()?;
    Some((user + system) / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_if_the_command_has_parentheses() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 1 0 1 1 1";
        assert_eq!(cpu_seconds(stat), Some(3.0));
        assert_eq!(cpu_seconds(""), None);
    }

    #[test]
    fn memory_is_converted_to_bytes() {
        assert_eq!(bytes("Name:\tx\nVmRSS:\t    12 kB\n", "VmRSS:"), Some(12_288.0));
    }
}
