//! OTLP metrics from the consumer to the store: large batches, bad items, and their costs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::exponential_histogram_data_point::Buckets;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    ExponentialHistogram, ExponentialHistogramDataPoint, Gauge, Histogram, HistogramDataPoint,
    NumberDataPoint,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;
use tokio::time::sleep;
use tributary_access::{Access, Limits, Retention, TenantRegistry, TenantSpec};
use tributary_edge::Options;
use tributary_model::{DeltaSet, METRIC_NAME, OtlpMetrics, Signal, Tenant};
use tributary_receivers::{Consumer, ExportRequest, IngestError, MemoryLimits, PartialSuccess};
use tributary_time::Millis;
use tributary_traffic::otlp::{self, text};
use tributary_traffic::protobuf::field;

use crate::kit::world::{BASE_NS, FLUSHED, World};

const DELTA: i32 = 1;
const CUMULATIVE: i32 = 2;
/// The default size of a Collector's batches, as pods times the points of each.
const PODS: usize = 128;
const ROUTES: usize = 64;
/// The attributes that a tenant on Kubernetes typically promotes to labels.
const PROMOTED: [&str; 12] = [
    "cloud.availability_zone",
    "cloud.region",
    "container.name",
    "deployment.environment.name",
    "k8s.cluster.name",
    "k8s.container.name",
    "k8s.deployment.name",
    "k8s.namespace.name",
    "k8s.node.name",
    "k8s.pod.name",
    "k8s.replicaset.name",
    "service.version",
];
/// The tests replace this text by bytes that are not UTF-8.
const SPOILED: &str = "SPOILED";

#[tokio::test(start_paused = true)]
async fn a_default_batch_of_histograms_is_never_too_large() {
    let kinds =
        [explicit_histogram(), exponential_histogram(DELTA), exponential_histogram(CUMULATIVE)];
    for kind in kinds {
        let world = World::start(options(Limits::default())).await;
        // An unoptimised store needs a minute for these series.
        world.core.set_silent(true);
        assert_eq!(send(&world, batch(&kind, PODS)).await, Ok(None));
        world.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_exponential_histogram_is_one_sample_or_three_groups() {
    let world = World::start(options(Limits::default())).await;
    for temporality in [DELTA, CUMULATIVE] {
        assert_eq!(send(&world, batch(&exponential_histogram(temporality), 1)).await, Ok(None));
    }
    let content = flushed(&world).await;
    assert_eq!(samples_by_name(&content)["wait"], ROUTES);
    let layouts = content.tenants[&Tenant::default()].layouts.values();
    let groups: Vec<_> = layouts.flat_map(|layout| layout.groups.values()).collect();
    assert_eq!(groups.len(), 3 * ROUTES);
    let deltas = groups.iter().flat_map(|group| group.windows.values());
    let pages: Vec<_> = deltas.filter(|delta| !delta.buckets.is_empty()).collect();
    assert_eq!(pages.len(), ROUTES);
    assert!(pages.iter().all(|page| (page.buckets.len(), page.spans) == (160, 480)));
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_stops_growing_when_the_memory_of_the_process_is_full() {
    // The process takes another MiB whenever its memory is measured.
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.fetch_add(1 << 20, Relaxed));
    let memory_limits = MemoryLimits { soft_bytes: 64 << 20, hard_bytes: 96 << 20, used_bytes };
    let world = World::start(Options { memory_limits, ..options(Limits::default()) }).await;
    used.store(0, Relaxed);
    let error = send(&world, batch(&explicit_histogram(), PODS)).await.expect_err("it is full");
    assert!(matches!(error, IngestError::Memory { .. }), "{error}");
    assert!(used.load(Relaxed) < 64 << 20);
    assert!(flushed(&world).await.tenants.is_empty());
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn points_beyond_half_of_the_memory_are_rejected_and_the_others_are_stored() {
    // The samples that fit take two records of the journal.
    let memory_limits =
        MemoryLimits { soft_bytes: 24 << 20, hard_bytes: 32 << 20, ..MemoryLimits::default() };
    let world = World::start(Options { memory_limits, ..options(Limits::default()) }).await;
    let partial = send(&world, batch(&explicit_histogram(), PODS)).await.unwrap().unwrap();
    assert!(partial.message.contains("otlp_decoded_bytes"), "{}", partial.message);
    assert!(partial.message.contains("raise the setting memory"), "{}", partial.message);
    let stored = samples_by_name(&flushed(&world).await)["wait_count"];
    assert_eq!(stored + partial.rejected as usize, PODS * ROUTES);
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_bad_item_costs_only_itself() {
    let long = "x".repeat(200 << 10);
    let plain = || resource(&[("service.name", "cart")]);
    let with_attribute = |key, value: &str| {
        block(&resource(&[("service.name", "cart"), (key, value)]), &gauge("own", vec![point("a")]))
    };
    let with_point = |bad| block(&plain(), &gauge("own", vec![bad, point("a")]));
    let broken_metric = [field(2, [0x0a, 0x7f]), gauge("own", vec![point("a")])].concat();
    for (bad, reason, rejected, stored) in [
        (with_point(point(SPOILED)), "invalid_protobuf", 1, 1),
        (with_point(point(&long)), "otlp_point_bytes", 1, 1),
        (with_point(NumberDataPoint { value: None, ..point("b") }), "invalid_point", 1, 1),
        (with_point(NumberDataPoint { time_unix_nano: 0, ..point("b") }), "invalid_point", 1, 1),
        (block(&plain(), &broken_metric), "invalid_protobuf", 1, 1),
        (with_attribute("k8s.pod.name", SPOILED), "invalid_protobuf", 1, 0),
        (with_attribute("service.instance.id", &long), "otlp_point_bytes", 1, 0),
        // Only `target_info` needs these.
        (with_attribute("process.command_line", SPOILED), "invalid_protobuf", 0, 1),
        (with_attribute("process.command_line", &long), "otlp_point_bytes", 0, 1),
    ] {
        let options = options(Limits::default());
        let access = options.access.clone();
        let world = World::start(options).await;
        let mut request = [bad, block(&plain(), &gauge("other", vec![point("a")]))].concat();
        if let Some(at) = request.windows(SPOILED.len()).position(|text| text == SPOILED.as_bytes())
        {
            request[at] = 0xff;
        }
        let partial = send(&world, request).await.unwrap().unwrap();
        assert_eq!(partial.rejected, rejected, "{}", partial.message);
        assert_eq!(rejections(&access), [(reason.to_owned(), 1)].into());
        let samples = samples_by_name(&flushed(&world).await);
        assert_eq!((samples.get("own").copied().unwrap_or(0), samples["other"]), (stored, 1));
        world.end().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_point_that_is_older_than_the_retention_is_rejected_visibly() {
    let options = options(Limits::default());
    let access = options.access.clone();
    let world = World::start(options).await;
    let aged = |days: u64| NumberDataPoint {
        time_unix_nano: BASE_NS - days * 86_400 * 1_000_000_000,
        ..point("a")
    };
    let request = block(&resource(&[]), &gauge("queue", vec![aged(3), aged(1)]));
    let partial = send(&world, request).await.unwrap().unwrap();
    assert_eq!(partial.rejected, 1);
    assert!(partial.message.contains("retention"), "{}", partial.message);
    assert_eq!(rejections(&access), [("too_old".to_owned(), 1)].into());
    assert_eq!(samples_by_name(&flushed(&world).await)["queue"], 1);
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn rejected_points_count_against_the_rate_and_are_read_only_up_to_the_limit() {
    let limits = Limits { samples_per_second: Some(1000), ..Limits::default() };
    let options = options(limits);
    let access = options.access.clone();
    let memory_limits =
        MemoryLimits { soft_bytes: 16 << 20, hard_bytes: 24 << 20, ..MemoryLimits::default() };
    let world = World::start(Options { memory_limits, ..options }).await;
    let empty_points = vec![NumberDataPoint::default(); 100_000];
    let partial = send(&world, block(&resource(&[]), &gauge("queue", empty_points))).await;
    assert_eq!(partial.unwrap().unwrap().rejected, 100_000);
    assert!(rejections(&access)["otlp_decoded_bytes"] > 60_000);
    let error = world.edge.admit(Signal::Metrics, &Tenant::default()).expect_err("above the rate");
    assert!(error.to_string().contains("samples a second"), "{error}");
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_fails_for_memory_counts_against_the_rate_with_the_work_that_was_done() {
    let used = Arc::new(AtomicUsize::new(0));
    let read = used.clone();
    let used_bytes = Arc::new(move || read.fetch_add(1 << 20, Relaxed));
    let memory_limits = MemoryLimits { soft_bytes: 64 << 20, hard_bytes: 96 << 20, used_bytes };
    let limits = Limits { samples_per_second: Some(100), ..Limits::default() };
    let world = World::start(Options { memory_limits, ..options(limits) }).await;
    let admit = || {
        used.store(0, Relaxed);
        world.edge.admit(Signal::Metrics, &Tenant::default())
    };
    admit().expect("nothing was sent");
    let error = send(&world, batch(&explicit_histogram(), PODS)).await.expect_err("it is full");
    assert!(matches!(error, IngestError::Memory { .. }), "{error}");
    let error = admit().expect_err("above the rate");
    assert!(error.to_string().contains("samples a second"), "{error}");
    // Storing the request would have used up the rate of 25 minutes.
    sleep(Duration::from_secs(40)).await;
    admit().expect("it may try again");
    world.end().await;
}

/// An edge whose cluster keeps data for two days.
fn options(limits: Limits) -> Options {
    let promote_resource_attributes = PROMOTED.map(String::from).into();
    let otlp_metrics = Some(OtlpMetrics { promote_resource_attributes, ..OtlpMetrics::default() });
    let spec = TenantSpec { limits, otlp_metrics, ..TenantSpec::default() };
    let options = Options::default();
    let day_ms = Millis::DAY.as_ms() as u64;
    options.access.offer(&Arc::new(TenantRegistry {
        tenants: [(Tenant::default(), spec)].into(),
        default_retention: Some(Retention {
            raw_ms: Some(day_ms),
            minutes_ms: Some(0),
            hours_ms: Some(2 * day_ms),
            exemplars_ms: None,
            samples_ms: Some(2 * day_ms),
        }),
        ..TenantRegistry::first()
    }));
    options
}

async fn send(world: &World, body: Vec<u8>) -> Result<Option<PartialSuccess>, IngestError> {
    let request = ExportRequest::new(Signal::Metrics, Tenant::default(), body.into());
    world.edge.consume(request).await
}

async fn flushed(world: &World) -> DeltaSet {
    sleep(FLUSHED).await;
    world
        .within(10 * FLUSHED, |world| world.metrics().outbox_messages.get() == 0)
        .await
        .expect("all is sent");
    world.core.content().await
}

fn samples_by_name(content: &DeltaSet) -> BTreeMap<String, usize> {
    let mut samples = BTreeMap::new();
    for series in content.tenants.values().flat_map(|tenant| tenant.samples.values()) {
        let name = series.labels.get(METRIC_NAME).unwrap_or_default();
        *samples.entry(name.to_owned()).or_default() += series.points.len();
    }
    samples
}

/// What `/api/v1/status/rejections` gets from this edge.
fn rejections(access: &Access) -> BTreeMap<String, u64> {
    access.current_use().remove("default").unwrap_or_default().rejected.into_iter().collect()
}

/// A request in which each pod reports this histogram.
fn batch(data: &Data, pods: usize) -> Vec<u8> {
    let metric = metric("wait", data.clone());
    let pod_block = |pod: usize| {
        let value = format!("checkout-7d9f8b6c5d-{pod:05}");
        let identifying = ["service.name", "service.instance.id"];
        let keys = PROMOTED.into_iter().chain(identifying);
        block(&resource(&keys.map(|key| (key, value.as_str())).collect::<Vec<_>>()), &metric)
    };
    (0..pods).flat_map(pod_block).collect()
}

fn explicit_histogram() -> Data {
    let data_points = (0..ROUTES)
        .map(|route| HistogramDataPoint {
            attributes: http_attributes(route),
            time_unix_nano: BASE_NS,
            count: 16,
            sum: Some(1.5),
            bucket_counts: vec![1; 16],
            explicit_bounds: (0..15).map(f64::from).collect(),
            ..Default::default()
        })
        .collect();
    Data::Histogram(Histogram { data_points, aggregation_temporality: CUMULATIVE })
}

fn exponential_histogram(aggregation_temporality: i32) -> Data {
    let data_points = (0..ROUTES)
        .map(|route| ExponentialHistogramDataPoint {
            attributes: http_attributes(route),
            time_unix_nano: BASE_NS,
            count: 480,
            sum: Some(1.5),
            scale: 3,
            positive: Some(Buckets { offset: -100, bucket_counts: vec![3; 160] }),
            ..Default::default()
        })
        .collect();
    Data::ExponentialHistogram(ExponentialHistogram { data_points, aggregation_temporality })
}

fn http_attributes(route: usize) -> Vec<KeyValue> {
    attributes(&[
        ("http.request.method", "GET"),
        ("http.response.status_code", "200"),
        ("http.route", &format!("/api/v1/things/{route}")),
        ("network.protocol.name", "http"),
        ("network.protocol.version", "1.1"),
        ("server.address", "cart.shop.svc"),
        ("server.port", "8080"),
        ("url.scheme", "http"),
    ])
}

fn point(queue: &str) -> NumberDataPoint {
    NumberDataPoint {
        attributes: attributes(&[("queue", queue)]),
        time_unix_nano: BASE_NS,
        value: Some(Value::AsInt(1)),
        ..Default::default()
    }
}

fn gauge(name: &str, data_points: Vec<NumberDataPoint>) -> Vec<u8> {
    metric(name, Data::Gauge(Gauge { data_points }))
}

/// A metric as a field of its scope.
fn metric(name: &str, data: Data) -> Vec<u8> {
    field(2, otlp::metric(name, data).encode_to_vec())
}

fn resource(pairs: &[(&str, &str)]) -> Resource {
    otlp::resource(attributes(pairs))
}

/// A request with one resource. Several can be joined.
fn block(resource: &Resource, metrics: &[u8]) -> Vec<u8> {
    field(1, [field(1, resource.encode_to_vec()), field(2, metrics)].concat())
}

fn attributes(pairs: &[(&str, &str)]) -> Vec<KeyValue> {
    pairs.iter().map(|(key, value)| text(key, value)).collect()
}
