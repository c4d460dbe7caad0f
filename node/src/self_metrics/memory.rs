//! The resident memory of the process by consumer, beside the budget of each.
//!
//! ```text
//! resident memory ─┬─ mapped files                 the program
//!                  ├─ allocated by Rust ─────────┬─ the consumers in `HEAP_CONSUMERS`
//!                  │                             └─ other
//!                  ├─ allocated by C and C++ ────┬─ RocksDB's block cache and write buffers
//!                  │                             └─ the native rest
//!                  └─ not allocated                what the allocators keep
//! ```

use tributary_config::Budgets;
use tributary_disk::real::RealDisk;
use tributary_memory::allocated_bytes;
use tributary_platform::{c_heap_bytes_beyond, process_status};
use tributary_runtime::{Metric, MetricValue, metric_specs};

metric_specs! {
    /// Resident memory by what holds it. The
    /// [memory guide](../guides/memory.md#what-holds-the-memory) explains each consumer.
    Gauge "tributary_memory_bytes" ["consumer"] => BYTES;
    /// The [budget](../guides/memory.md#budgets) of each consumer that has one.
    Gauge "tributary_memory_budget_bytes" ["consumer"] => BUDGET_BYTES;
    /// The setting `memory` (`total`), and the limits that derive from it (`hard`, `soft`). Above
    /// the soft limit, the node rejects requests.
    Gauge "tributary_memory_limit_bytes" ["limit"] => LIMIT_BYTES;
}

/// The consumers of Rust's heap, each with the gauges in which its components report it.
pub(crate) const HEAP_CONSUMERS: [(&str, &[&str]); 10] = [
    ("queries", &["tributary_memory_queries_bytes"]),
    (
        "label_sets",
        &[
            "tributary_edge_label_sets_bytes",
            "tributary_edge_open_bytes",
            "tributary_edge_totals_bytes",
        ],
    ),
    ("requests", &["tributary_edge_buffered_bytes", "tributary_edge_queue_bytes"]),
    ("dedup", &["tributary_edge_dedup_bytes", "tributary_edge_model_calls_bytes"]),
    ("tail_sampling", &["tributary_tail_sampling_memory_bytes"]),
    ("head", &["tributary_store_head_bytes"]),
    (
        "active_series",
        &[
            "tributary_edge_known_series_bytes",
            "tributary_store_active_series_bytes",
            "tributary_tenant_active_series_bytes",
        ],
    ),
    ("index_cache", &["tributary_store_index_cache_bytes"]),
    ("catalogue", &["tributary_store_catalogue_bytes"]),
    ("incidents", &["tributary_incident_search_bytes"]),
];

/// What the kernel, the allocators and RocksDB report, in bytes.
struct Readings {
    resident_files: usize,
    resident_anonymous: usize,
    rust_heap: usize,
    block_cache: usize,
    write_buffers: usize,
    /// The C library's heap without RocksDB's block cache and memtables.
    native: usize,
}

/// Returns the metrics of memory by consumer, of the budgets and of the limits. `components` are
/// the metrics of all components of the process.
pub(crate) fn collect(components: &[Metric], budgets: &Budgets, disk: &RealDisk) -> Vec<Metric> {
    let limits = [
        ("total", budgets.total_bytes),
        ("hard", budgets.hard_limit_bytes),
        ("soft", budgets.soft_limit_bytes),
    ];
    let mut consumer_budgets = vec![
        ("queries", budgets.queries_bytes),
        ("label_sets", budgets.groups_bytes),
        ("requests", budgets.bodies_bytes),
        ("dedup", budgets.dedup_bytes),
        ("tail_sampling", budgets.sampling_bytes),
        ("head", budgets.head_bytes),
        ("active_series", budgets.known_series_bytes + budgets.active_series_bytes),
        ("index_cache", budgets.index_cache_bytes),
        ("catalogue", budgets.catalogue_bytes),
        ("incidents", budgets.incidents_bytes),
        ("block_cache", budgets.block_cache_bytes),
        ("write_buffers", budgets.write_buffer_bytes),
    ];
    // An edge has no store and no queries.
    consumer_budgets.retain(|(_, bytes)| *bytes > 0);
    let in_use = Readings::take(disk).by_consumer(components);
    let mut metrics = Vec::new();
    for (spec, values) in
        [(BYTES, in_use), (BUDGET_BYTES, consumer_budgets), (LIMIT_BYTES, limits.to_vec())]
    {
        metrics.extend(
            values.into_iter().map(|(label, bytes)| spec.with_value(&[label], bytes as f64)),
        );
    }
    metrics
}

impl Readings {
    fn take(disk: &RealDisk) -> Self {
        let status = process_status();
        let block_cache = disk.block_cache_bytes();
        let write_buffers = disk.write_buffer_bytes();
        Readings {
            resident_files: status.resident_file_bytes.unwrap_or(0) as usize,
            resident_anonymous: status.resident_anonymous_bytes.unwrap_or(0) as usize,
            rust_heap: allocated_bytes(),
            block_cache,
            write_buffers,
            native: c_heap_bytes_beyond(block_cache + write_buffers),
        }
    }

    /// Divides the resident memory among its consumers. The parts add up to it, or exceed it if
    /// much of what is allocated has not been written to yet.
    fn by_consumer(&self, components: &[Metric]) -> Vec<(&'static str, usize)> {
        let mut parts = HEAP_CONSUMERS
            .map(|(consumer, gauges)| (consumer, sum_gauges(components, gauges)))
            .to_vec();
        let reported: usize = parts.iter().map(|(_, bytes)| bytes).sum();
        let c_heap = self.block_cache + self.write_buffers + self.native;
        let allocated = self.rust_heap.max(reported) + c_heap;
        parts.extend([
            ("block_cache", self.block_cache),
            ("write_buffers", self.write_buffers),
            ("native", self.native),
            ("allocator", self.resident_anonymous.saturating_sub(allocated)),
            ("program", self.resident_files),
            ("other", self.rust_heap.saturating_sub(reported)),
        ]);
        parts
    }
}

fn sum_gauges(metrics: &[Metric], gauges: &[&str]) -> usize {
    let bytes = metrics.iter().map(|metric| match metric.value {
        MetricValue::Gauge(bytes) if gauges.contains(&metric.name) => bytes as usize,
        _ => 0,
    });
    bytes.sum()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tributary_runtime::{MetricKind, MetricSpec};

    use super::*;

    #[test]
    fn consumers_add_up_to_the_resident_memory() {
        let gauge =
            |name, bytes| MetricSpec::new(MetricKind::Gauge, name, "").with_value(&[], bytes);
        let components = [
            gauge("tributary_edge_label_sets_bytes", 10.0),
            gauge("tributary_edge_label_sets_bytes", 5.0),
            gauge("tributary_edge_open_bytes", 1.0),
            gauge("tributary_store_head_bytes", 60.0),
            gauge("tributary_store_log_bytes", 4000.0),
        ];
        // Components estimate their memory, so they may report more than is allocated.
        for (rust_heap, other, allocator) in [(100, 24, 200), (70, 0, 224)] {
            let readings = Readings {
                resident_files: 50,
                resident_anonymous: 500,
                rust_heap,
                block_cache: 130,
                write_buffers: 10,
                native: 60,
            };
            let parts: BTreeMap<_, _> = readings.by_consumer(&components).into_iter().collect();
            assert_eq!(parts.values().sum::<usize>(), 550);
            let found = ["label_sets", "head", "other", "allocator"].map(|name| parts[name]);
            assert_eq!(found, [16, 60, other, allocator]);
        }
    }
}
