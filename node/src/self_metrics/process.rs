//! Metrics of the process, with the names that all Prometheus client libraries use. Those that the
//! operating system does not report are missing.

use tributary_platform::{open_files, process_cpu_seconds, process_status};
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

pub fn process() -> Vec<Metric> {
    let status = process_status();
    let counts = [
        (RESIDENT_MEMORY, status.resident_bytes),
        (VIRTUAL_MEMORY, status.virtual_bytes),
        (THREADS, status.threads),
        (OPEN_FDS, open_files()),
    ];
    let counts =
        counts.into_iter().filter_map(|(spec, count)| Some(spec.with_value(&[], count? as f64)));
    let cpu = process_cpu_seconds().map(|seconds| CPU_SECONDS.with_value(&[], seconds));
    cpu.into_iter().chain(counts).collect()
}
