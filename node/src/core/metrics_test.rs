//! `docs/reference/metrics.md` lists exactly the metrics that a running node has, with their labels.

use std::collections::{BTreeMap, BTreeSet};

use tributary_model::Tenant;

use super::running::CoreProcess;
use super::servers::ServerListeners;

const PAGE: &str = include_str!("../../../docs/reference/metrics.md");

/// Labels whose values depend on the configuration or the build, so that the page does not list them.
const FREE_LABELS: [&str; 4] = ["edge", "handler", "tenant", "version"];

/// The labels of each metric, with their values if the page lists them.
type Labelled = BTreeMap<String, BTreeMap<String, BTreeSet<String>>>;

/// Metrics that a core has only with other cores, with limits of tenants, with Alertmanagers, or once it evaluates rules or rejects data.
const OF_CLUSTERS: [&str; 19] = [
    "tributary_rules_unreadable",
    "tributary_tenant_active_series",
    "tributary_tenant_rejected_total",
    "tributary_rules_failing",
    "tributary_rule_group_behind_seconds",
    "tributary_rule_group_last_duration_seconds",
    "tributary_notifications_sent_total",
    "tributary_notifications_errors_total",
    "tributary_notifications_dropped_total",
    "tributary_tenant_limit",
    "tributary_tenant_groups",
    "tributary_link_certificate_remaining_seconds",
    "tributary_link_requests_total",
    "tributary_core_up",
    "tributary_core_clock_offset_seconds",
    "tributary_cluster_edge_lag_seconds",
    "tributary_rollout_has_lock",
    "tributary_rollout_failed_releases",
    "tributary_link_protocol_errors_total",
];

/// The prefixes of the metrics that need a destination or a source.
const OF_FEATURES: [&str; 4] = [
    "tributary_forward_",
    "tributary_remote_write_out_",
    "tributary_sampling_",
    "tributary_source_",
];

#[tokio::test]
async fn documented_metrics_are_those_of_a_running_node() {
    let dir = tempfile::tempdir().expect("creates a folder");
    let mut core = CoreProcess::open_for_test(dir.path()).await;
    // No listeners are needed: metrics exist before they are requested.
    core.serve(ServerListeners::default()).await.expect("serves");
    core.cluster().access().account(&Tenant::default());
    let mut exported = Labelled::new();
    for metric in core.process.registry().collect() {
        let labels = exported.entry(metric.name.to_owned()).or_default();
        for (label, value) in metric.labels {
            let values = labels.entry(label.to_owned()).or_default();
            if !FREE_LABELS.contains(&label) {
                values.insert(value);
            }
        }
    }
    let mut on_page: Labelled = PAGE.lines().filter_map(row).collect();
    on_page.retain(|name, _| {
        !OF_CLUSTERS.contains(&&**name)
            && !OF_FEATURES.iter().any(|prefix| name.starts_with(prefix))
    });
    let missing: Vec<_> =
        exported.iter().filter(|(name, _)| !on_page.contains_key(*name)).collect();
    let gone: Vec<_> = on_page.keys().filter(|name| !exported.contains_key(*name)).collect();
    assert!(
        missing.is_empty() && gone.is_empty(),
        "docs/reference/metrics.md lacks {missing:?} and lists {gone:?}, which do not exist"
    );
    for (name, labels) in &exported {
        assert_eq!(
            labels, &on_page[name],
            "left: the labels of {name}, right: docs/reference/metrics.md"
        );
    }
    core.stop().await.expect("stops");
}

/// Parses a row such as `| `name` | description | `label`, `label`: `value`, `value` | … |` into the metric's name
/// and its labels.
fn row(line: &str) -> Option<(String, BTreeMap<String, BTreeSet<String>>)> {
    let mut columns = line.strip_prefix("| `")?.split('|').map(str::trim);
    let name = columns.next()?.strip_suffix('`')?;
    let column = columns.nth(1)?;
    let mut labels = BTreeMap::new();
    let mut label = String::new();
    // The text between two backticks is a label's name, or a value if there was a colon before it.
    let mut parts = column.split('`');
    let mut is_value = false;
    while let (Some(between), Some(quoted)) = (parts.next(), parts.next()) {
        is_value |= between.contains(':');
        if is_value {
            labels.entry(label.clone()).or_insert_with(BTreeSet::new).insert(quoted.to_owned());
        } else {
            label = quoted.to_owned();
            labels.entry(label.clone()).or_default();
        }
    }
    Some((name.to_owned(), labels))
}

#[test]
fn row_lists_labels_and_their_values() {
    let (name, labels) =
        row("| `lost_total` | what is lost | `edge`, `reason`: `late`, `future` | – |")
            .expect("is one");
    let set = |values: &[&str]| values.iter().map(|value| (*value).to_owned()).collect();
    let expected: BTreeMap<String, BTreeSet<String>> =
        [("edge".into(), set(&[])), ("reason".into(), set(&["late", "future"]))].into();
    assert_eq!((name.as_str(), labels), ("lost_total", expected));
    let plain = row("| `all_total` | what there is | | `otelcol_all` |");
    assert_eq!(plain, Some(("all_total".to_owned(), BTreeMap::new())));
    assert_eq!(row("| metric | what it says | labels | in the Collector |"), None);
}
