//! The tables of `docs/reference/metrics.md` are generated from the declarations of the metrics,
//! and a running node has the metrics that are declared.

use std::collections::{BTreeMap, BTreeSet};

use expect_test::expect_file;
use tributary_model::Tenant;
use tributary_runtime::{MetricKind, MetricSpec};

use super::running::CoreProcess;
use super::servers::ServerListeners;
use crate::self_metrics::memory::HEAP_CONSUMERS;

const PAGE: &str = include_str!("../../../docs/reference/metrics.md");

const TABLE_HEADER: &str = "
| Metric | Type | Meaning | Labels | In the Collector |
|---|---|---|---|---|
";

/// Metrics that a core has only with other cores, with limits of tenants, with Alertmanagers, or
/// once it evaluates rules, rejects data or fills its disk.
const CLUSTER_METRICS: [&str; 33] = [
    "tributary_incidents_ongoing",
    "tributary_incident_search_lag_seconds",
    "tributary_incident_search_bytes",
    "tributary_tenant_active_series_bytes",
    "tributary_store_disk_remaining_seconds",
    "tributary_rules_unreadable",
    "tributary_rules_paused",
    "tributary_tenant_active_series",
    "tributary_tenant_rejected_total",
    "tributary_rules_failing",
    "tributary_rule_group_lag_seconds",
    "tributary_rule_group_last_duration_seconds",
    "tributary_notifications_sent_total",
    "tributary_notifications_errors_total",
    "tributary_notifications_dropped_total",
    "tributary_tenant_limit",
    "tributary_tenant_label_sets",
    "tributary_tenant_cardinality_ratio",
    "tributary_tenant_templates",
    "tributary_link_certificate_remaining_seconds",
    "tributary_link_request_bytes_total",
    "tributary_link_requests_total",
    "tributary_core_up",
    "tributary_core_clock_offset_seconds",
    "tributary_cluster_edge_lag_seconds",
    "tributary_cluster_edge_clock_offset_seconds",
    "tributary_core_link_faulty",
    "tributary_upgrade_lock_held",
    "tributary_upgrade_failed_releases",
    "tributary_link_protocol_errors_total",
    "tributary_link_sent_bytes_total",
    "tributary_link_received_bytes_total",
    "tributary_link_uses_tcp",
];

/// The prefixes of the metrics that need a destination, a source or a local copy.
const FEATURE_PREFIXES: [&str; 5] = [
    "tributary_local_copy_",
    "tributary_forward_",
    "tributary_remote_write_out_",
    "tributary_tail_sampling_",
    "tributary_source_",
];

#[test]
fn documented_metrics_are_the_declared_ones() {
    let mut remaining = declared();
    let mut page = String::new();
    let mut lines = PAGE.lines().peekable();
    while let Some(line) = lines.next() {
        page += &format!("{line}\n");
        // This comment lists the prefixes of the metrics in the table that follows it.
        let Some(prefixes) = line.strip_prefix("<!-- Table of: ") else { continue };
        lines.next_if_eq(&"");
        while lines.next_if(|line| line.starts_with('|')).is_some() {}
        page += TABLE_HEADER;
        for prefix in prefixes.trim_end_matches("-->").split_whitespace() {
            let has_prefix = |spec: &mut &MetricSpec| {
                spec.name.trim_start_matches("tributary_").starts_with(prefix)
            };
            page.extend(remaining.extract_if(.., has_prefix).map(row));
        }
    }
    let left_over: Vec<_> = remaining.iter().map(|spec| spec.name).collect();
    assert!(left_over.is_empty(), "no table of docs/reference/metrics.md takes {left_over:?}");
    expect_file!["../../../docs/reference/metrics.md"].assert_eq(&page);
}

#[tokio::test]
async fn declared_metrics_are_those_of_a_running_node() {
    let dir = tempfile::tempdir().expect("creates a folder");
    let mut core = CoreProcess::open_for_test(dir.path()).await;
    // No listeners are needed: metrics exist before they are requested.
    core.serve(ServerListeners::default()).await.expect("serves");
    core.cluster().access().account(&Tenant::default());
    let exported = core.process.registry().collect();
    core.stop().await.expect("stops");

    let mut specs = BTreeMap::new();
    for spec in declared() {
        assert!(specs.insert(spec.name, spec).is_none(), "{} is declared twice", spec.name);
    }
    for metric in &exported {
        let name = metric.name;
        let spec = specs.get(name).unwrap_or_else(|| panic!("no list `METRICS` has {name}"));
        let labels = spec.labels.iter().copied().chain(spec.breakdown.map(|by| by.label));
        let found: BTreeSet<_> = metric.labels.iter().map(|(label, _)| *label).collect();
        assert_eq!(found, labels.collect(), "the labels of {name}");
        assert_eq!(metric.value.kind(), kind(spec), "the type of {name}");
    }
    for (name, spec) in specs {
        // Every core has the relay for tail sampling.
        let is_absent = CLUSTER_METRICS.contains(&name)
            || (FEATURE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && !name.contains("_relay_"));
        let series = exported.iter().filter(|metric| metric.name == name).count();
        assert_eq!(series == 0, is_absent, "{name} has {series} series");
        if let Some(by) = spec.breakdown {
            assert!(series.is_multiple_of((by.values)().len()), "{name} has {series} series");
        }
    }
}

#[test]
fn memory_by_consumer_adds_up_declared_gauges() {
    let declared = declared();
    for name in HEAP_CONSUMERS.into_iter().flat_map(|(_, gauges)| gauges) {
        let spec = declared.iter().find(|spec| spec.name == *name);
        assert_eq!(spec.map(|spec| spec.kind), Some(MetricKind::Gauge), "{name}");
    }
}

fn declared() -> Vec<&'static MetricSpec> {
    let by_crate = [
        tributary_edge::METRICS,
        tributary_receivers::METRICS,
        tributary_forward::METRICS,
        tributary_kafka::METRICS,
        tributary_store::METRICS,
        tributary_raft::METRICS,
        tributary_control::METRICS,
        tributary_link::METRICS,
        tributary_identity::METRICS,
        tributary_backup::METRICS,
        tributary_access::METRICS,
        tributary_api::METRICS,
        tributary_rules::METRICS,
        tributary_parquet::METRICS,
        tributary_memory::METRICS,
        tributary_runtime::METRICS,
        crate::METRICS,
    ];
    by_crate.concat().into_iter().flatten().collect()
}

fn row(spec: &MetricSpec) -> String {
    let quoted = |words: &[&str]| words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>();
    let mut labels = quoted(spec.labels);
    if let Some(by) = spec.breakdown {
        labels.push(format!("`{}`: {}", by.label, quoted(&(by.values)()).join(", ")));
    }
    format!(
        "| `{}` | {} | {} | {} | {} |\n",
        spec.name,
        kind(spec),
        spec.description().trim_end_matches('.'),
        labels.join(", "),
        spec.in_collector().unwrap_or("–").trim_end_matches('.'),
    )
}

fn kind(spec: &MetricSpec) -> String {
    format!("{:?}", spec.kind).to_lowercase()
}
