use std::time::Duration;

use serde_json::{Value, json};
use tributary_access::{Access, Limits};
use tributary_model::codec::Reader;
use tributary_model::{Amount, Labels, Layout, SampleValue, Signal, Tenant};
use tributary_otlp::GroupTable;
use tributary_otlp::testing::json_to_protobuf;
use tributary_receivers::{IngestError, MemoryLimits};
use tributary_time::{Millis, NanoTimestamp, Timestamp};

use super::request_series::RequestSeries;
use super::tenant_metrics::TenantMetrics;
use crate::input::rate_charge::RateCharge;
use crate::remote_write::SeriesChecks;

const NOW: Timestamp = Timestamp::from_secs(10_000);
const NOW_NS: i64 = NOW.as_ms() * 1_000_000;

/// The edge has the region `eu`, and capacity for four series of deltas.
fn read(rules: Value, metrics: Value) -> Result<RequestSeries, IngestError> {
    let resource = json!({"attributes": attributes(&[("service.name", "cart"), ("service.namespace", "shop"), ("host.name", "a")])});
    let request = json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": metrics}]}]});
    let request = json_to_protobuf(Signal::Metrics, request.to_string().as_bytes()).unwrap();
    let tenant = TenantMetrics::new(
        serde_json::from_value(rules).unwrap(),
        &Labels::from_pairs([("region", "eu")]),
        MemoryLimits::default(),
    );
    let account = Access::default().account(&Tenant::default());
    let checks = SeriesChecks::new(&account, &Limits::default(), NOW, Duration::from_secs(3600))
        .with_deltas(Duration::from_secs(2 * 3600));
    let groups = GroupTable::new(16);
    let mut charge = RateCharge::new(account.clone());
    RequestSeries::read(&request, &tenant, checks, &groups, &Layout::default(), NOW, &mut charge)
}

fn attributes(pairs: &[(&str, &str)]) -> Value {
    pairs.iter().map(|(key, value)| json!({"key": key, "value": {"stringValue": value}})).collect()
}

fn sum(name: &str, temporality: u8, points: Value) -> Value {
    json!({"name": name, "sum": {"aggregationTemporality": temporality, "isMonotonic": true, "dataPoints": points}})
}

#[test]
fn deltas_and_samples_each_have_their_retention() {
    let stored = |temporality, minutes: i64| {
        let time_ns = NanoTimestamp::from(NOW - Millis::from_mins(minutes)).as_ns();
        let points = json!([{"timeUnixNano": time_ns.to_string(), "asInt": 1}]);
        let series = read(json!({}), json!([sum("orders", temporality, points)])).unwrap();
        series.stored() > 0
    };
    assert_eq!([0, 90, 150].map(|minutes| stored(1, minutes)), [true, true, false]);
    assert_eq!([0, 90, 150].map(|minutes| stored(2, minutes)), [true, false, false]);
}

#[test]
fn a_tenant_promotes_and_drops_and_the_edge_adds_its_labels() {
    let rules = json!({"promote_resource_attributes": ["host.name"], "drop_metrics": ["noise_.*"], "drop_labels": ["user_id"]});
    let points = json!([{"timeUnixNano": NOW_NS, "asInt": 1, "attributes": attributes(&[("a_b", "2"), ("a.b", "1"), ("user.id", "7"), ("region", "own"), ("job", "x")])}]);
    let series =
        read(rules, json!([sum("orders", 2, points.clone()), sum("noise", 2, points)])).unwrap();
    let written: Vec<_> = series.samples[0]
        .rows()
        .map(|row| {
            let labels = Labels::decode(&mut Reader::new(row.labels)).unwrap();
            let pairs: Vec<_> =
                labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
            pairs.join(" ")
        })
        .collect();
    assert_eq!(
        written,
        [
            "__name__=orders_total a_b=1;2 exported_region=own host_name=a job=shop/cart region=eu",
            "__name__=__metadata__ metric=orders_total type=counter",
            "__name__=target_info host_name=a job=shop/cart region=eu",
            "__name__=__metadata__ help=Target metadata metric=target_info type=gauge",
        ]
    );
}

#[test]
fn an_attribute_that_equals_an_external_label_is_not_exported() {
    let point =
        json!({"timeUnixNano": NOW_NS, "asInt": 1, "attributes": attributes(&[("region", "eu")])});
    let series = read(json!({}), json!([sum("orders", 2, json!([point]))])).unwrap();
    let row = series.samples[0].rows().next().unwrap();
    let labels = Labels::decode(&mut Reader::new(row.labels)).unwrap();
    assert_eq!((labels.get("region"), labels.get("exported_region")), (Some("eu"), None));
}

#[test]
fn a_start_time_adds_no_sample_and_an_ended_counter_gets_a_stale_marker() {
    // A process that began a minute ago reports the bytes that its host has sent since its boot.
    let start_ns = NOW_NS - 60_000_000_000;
    let point = |flags: u32| json!({"startTimeUnixNano": start_ns, "timeUnixNano": NOW_NS, "asDouble": 5e9, "flags": flags});
    let series = read(json!({}), json!([sum("sent", 2, json!([point(0), point(1)]))])).unwrap();
    let points: Vec<_> =
        series.samples[0].rows().take(2).flat_map(|row| row.points).cloned().collect();
    assert_eq!(points, [(NOW, 5e9.into()), (NOW, SampleValue::STALE)]);
}

#[test]
fn deltas_are_exact_from_trillionths_to_the_largest_integer_and_never_negative() {
    let points = [
        ("asDouble", json!(7.5e-11)),
        ("asInt", json!(i64::MAX)),
        ("asInt", json!(-1)),
        ("asDouble", json!("NaN")),
        ("asDouble", json!(1e30)),
    ];
    let points = points
        .into_iter()
        .map(|(field, value)| json!({"timeUnixNano": NOW_NS, field: value}))
        .collect();
    let series = read(json!({}), json!([sum("a", 1, points)])).unwrap();
    let sums: Vec<_> = series.deltas.cells.iter().map(|cell| Amount(cell.sum)).collect();
    assert_eq!(sums, [Amount(75), Amount::from_whole(i64::MAX as u64)]);
    assert_eq!(series.rejected_points, 3);
}

fn histogram(name: &str, buckets: u32) -> Value {
    let numbers: Vec<_> = (0..buckets).collect();
    json!({"name": name, "histogram": {"aggregationTemporality": 1, "dataPoints": [{"timeUnixNano": NOW_NS, "count": u64::from(buckets).pow(2), "explicitBounds": numbers, "bucketCounts": numbers}]}})
}

#[test]
fn at_the_limit_a_histogram_is_stored_or_rejected_as_a_whole() {
    let series =
        read(json!({}), json!([histogram("a", 5), histogram("b", 5), histogram("a", 5)])).unwrap();
    assert_eq!((series.deltas.cells.len(), series.rejected_points), (14, 1));
    assert!(series.rejected.message().unwrap().contains("no capacity"));
}

#[test]
fn a_point_that_would_grow_into_gigabytes_is_rejected_alone() {
    let good = sum("good", 2, json!([{"timeUnixNano": NOW_NS, "asInt": 1}]));
    for (metric, limit) in [
        (histogram(&"a".repeat(100_000), 5000), "otlp_point_series_bytes"),
        (histogram("a", 50_000), "otlp_point_bytes"),
        (histogram(&"a".repeat(200_000), 1), "otlp_point_bytes"),
    ] {
        let series = read(json!({}), json!([metric, good])).unwrap();
        assert_eq!(series.rejected.iter().map(|(reason, ..)| reason).collect::<Vec<_>>(), [limit]);
        assert_eq!((series.rejected_points, series.samples.len()), (1, 1));
    }
}

#[test]
fn a_histogram_that_would_spoil_the_shared_buckets_is_rejected() {
    for (field, value) in
        [("explicitBounds", json!([1, 2, 1])), ("bucketCounts", json!([1])), ("count", json!(0))]
    {
        let mut metric = histogram("a", 3);
        metric["histogram"]["dataPoints"][0][field] = value;
        assert!(read(json!({}), json!([metric])).unwrap().deltas.is_empty(), "{field}");
    }
}
