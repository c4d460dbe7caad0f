//! Tests with a real store on an in-memory disk: batches are sent to it, and series are read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message;
use tracing::debug_span;
use tracing_subscriber::prelude::*;
use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Exemplar, Exemplars, Family, Group, GroupContent, Labels, Layout, METRIC_NAME,
    MetricNames, MetricViews, Naming, SpanIds, Tenant, WindowEnd, encode_exemplars,
};
use tributary_proto::query::{self as proto, answer};
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_query::report::{Recording, TARGET, layer};
use tributary_query::source::{
    LabelsRequest, Selection, Series, SeriesExemplars, SeriesSet, SeriesSource,
};
use tributary_raft::ReplicatedStore;
use tributary_runtime::Shutdown;
use tributary_runtime::testing::ManualClock;
use tributary_selection::{ListingSubject, MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, RetentionCutoffs, SetRetention, StoreHandle, TimeRange,
};
use tributary_time::{Millis, Timestamp};

use self::other_cores::OtherCores;
use crate::testing::FixedFacts;
use crate::{Options, Reader};

mod callees;
mod delta_histograms;
mod exact;
mod listing;
mod other_cores;
mod report;

struct World {
    store: StoreHandle,
    seqs: std::collections::BTreeMap<(u8, u16), u64>,
}

fn new_reader(store: StoreHandle, options: Options, clock: Arc<ManualClock>) -> Reader {
    Reader::new(store, options, Arc::new(FixedFacts::default()), clock)
}

/// The views of a tenant that lists the connector's names, and so has the service graph.
fn with_service_graph() -> MetricViews {
    let listed = vec!["otel".into()];
    MetricViews {
        names: MetricNames { listed, ..MetricNames::default() },
        ..MetricViews::default()
    }
}

fn recording() -> Recording {
    // Another test in this process may have installed the subscriber already.
    let _ = tracing_subscriber::registry().with(layer()).try_init();
    Recording::start(debug_span!(target: TARGET, "request"))
}

fn producer(number: u8) -> ProducerId {
    ProducerId { edge: EdgeId([number; 16]), boot: BootId([0; 8]) }
}

impl World {
    async fn new() -> Self {
        let disk = MemoryDisk::new();
        let (store, handle) =
            ReplicatedStore::open_alone(&disk, Default::default()).await.expect("opens");
        let (keep, shutdown) = Shutdown::channel();
        tokio::spawn(async move {
            store.run(shutdown).await;
            drop(keep);
        });
        World { store: handle, seqs: Default::default() }
    }

    /// The deltas of a service's spans, each given as (window end, duration in ms).
    fn spans(tenant: &str, service: &str, layout: &Layout, spans: &[(Timestamp, u64)]) -> DeltaSet {
        let tenant = Tenant::new(tenant).expect("valid");
        let group = Group { service: service.into(), span_name: "op".into(), ..Group::default() };
        let mut windows = std::collections::BTreeMap::<_, Delta>::new();
        for (end, ms) in spans {
            let delta = windows.entry(WindowEnd::at(*end)).or_default();
            delta.observe(layout, ms * 1_000_000);
        }
        let mut content = DeltaSet::default();
        let layout_content = content.tenant(&tenant).layout(layout.id(), layout);
        layout_content.groups.insert(group.id(&tenant), GroupContent { group, windows });
        content
    }

    /// Sends the deltas with their aggregates, as an edge does.
    async fn ship(&mut self, from: u8, content: DeltaSet, watermark: Timestamp) {
        self.ship_unchanged(from, content.with_aggregates(), watermark).await;
    }

    /// Sends the deltas to their shards, and the watermark to every shard.
    async fn ship_unchanged(&mut self, from: u8, content: DeltaSet, watermark: Timestamp) {
        let mut parts = content.by_shard(self.store.shards());
        for shard in 0..self.store.shards() {
            let part = parts.remove(&shard).unwrap_or_default();
            let seq = self.seqs.entry((from, shard)).or_default();
            *seq += 1;
            let batch = DeltaBatch {
                producer: producer(from),
                shard: ShardId(shard),
                seq: Seq(*seq),
                digest: Digest(part.digest()),
                watermark_ms: watermark.as_ms(),
                payload: Bytes::from(part.encode()),
            };
            let answer = self.store.propose(ShardId(shard), ProducerMessage::Batch(batch)).await;
            assert_eq!(answer, Ok(Ack::Applied));
        }
    }

    async fn set_retention(&self, tenant: &str, cutoffs: RetentionCutoffs) {
        for shard in 0..self.store.shards() {
            let command = SetRetention { tenant: tenant.to_owned(), cutoffs };
            assert_eq!(self.store.propose(ShardId(shard), command).await, Ok(Ack::Applied));
        }
    }

    async fn select(
        &self,
        tenant: &str,
        name: &str,
        start: Timestamp,
        end: Timestamp,
    ) -> SeriesSet {
        let source = new_reader(
            self.store.clone(),
            Options::default(),
            Arc::new(ManualClock::at(Timestamp::from_ms(1 << 40))),
        );
        let selection = Selection {
            tenant: Tenant::new(tenant).expect("valid"),
            matchers: vec![Matcher::new("__name__", MatchOp::Equal, name).expect("valid")],
            start,
            end,
        };
        source.query(Default::default()).select(&selection).await.expect("answers")
    }
}

#[tokio::test]
async fn violations_of_the_protocol_are_reported_and_failures_of_a_node_are_not() {
    let clock = Arc::new(ManualClock::at(T));
    let source = new_reader(World::new().await.store, Options::default(), clock);
    let selection = Selection {
        tenant: Tenant::default(),
        matchers: Vec::new(),
        start: Timestamp::EPOCH,
        end: Timestamp::from_ms(1),
    };
    let encoded = |kind| proto::Answer { kind: Some(kind), report: None }.encode_to_vec();
    for (answer, expected, violations) in [
        (vec![0xff], "failed to decode", 1),
        (Vec::new(), "no known kind", 1),
        (encoded(answer::Kind::Open(proto::OpenResponse::default())), "kind of answer", 1),
        (encoded(answer::Kind::Series(proto::SeriesResponse::default())), "labels", 1),
        (encoded(answer::Kind::TooMuch("points".into())), "reads too much: points", 0),
        (encoded(answer::Kind::Failed("damage".into())), "store: damage", 0),
    ] {
        let mut others = OtherCores::new(&source, 3);
        others.forged = Some(answer.into());
        let others = Arc::new(others);
        let split = source.clone().with_others(others.clone());
        let error = split
            .query(Default::default())
            .select(&selection)
            .await
            .expect_err("fails")
            .to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(others.violations.load(Ordering::Relaxed), violations, "{error}");
    }
}

#[tokio::test]
async fn shards_of_other_nodes_are_part_of_each_answer() {
    let mut world = World::new().await;
    let services: Vec<_> = (0..40).map(|number| format!("s{number}")).collect();
    for (number, service) in services.iter().enumerate() {
        let at = T + secs(10) * (1 + number as i64 % 5);
        let content = World::spans("default", service, &Layout::default(), &[(at, 1), (at, 70)]);
        world.ship(1, content, T + secs(60)).await;
    }
    let clock = Arc::new(ManualClock::at(T + secs(90)));
    let source = new_reader(world.store.clone(), Options::default(), clock);
    let split = OtherCores::losing_requests(&source);
    let all = Matcher::new("__name__", MatchOp::Regex, ".+").expect("valid");
    let tenant = Tenant::default();
    let matchers = vec![all];
    let selection = Selection { tenant, matchers, start: T, end: T + secs(60) };
    let sorted = async |source: &Reader| {
        let mut answer =
            source.query(Default::default()).select(&selection).await.expect("answers");
        answer.series.sort_by(|a, b| a.labels.cmp(&b.labels));
        answer
    };
    let answer = sorted(&source).await;
    assert!(answer.series.len() > 40 * 10, "{}", answer.series.len());
    assert_eq!(sorted(&split).await, answer);
    assert_eq!(labels_of(&split, &selection).await, labels_of(&source, &selection).await);
    let exemplars = split.query(Default::default()).exemplars(&selection).await.expect("answers");
    assert_eq!(
        exemplars,
        source.query(Default::default()).exemplars(&selection).await.expect("answers")
    );

    // Statistics are not asked for again: the shards of a lost node are left out with a warning.
    let split = OtherCores::losing_requests(&source);
    let (expected, _) = source.statistics(&selection.tenant, 100).await.expect("answers");
    let (shards, warnings) = split.statistics(&selection.tenant, 100).await.expect("answers");
    assert_eq!((shards.len(), warnings.len()), (expected.len() - (expected.len() + 1) / 3, 1));
    let (shards, warnings) = split.statistics(&selection.tenant, 100).await.expect("answers");
    assert!(warnings.is_empty() && expected.iter().all(|shard| shards.contains(shard)));
    assert_eq!(
        shards.iter().flat_map(|shard| &shard.groups).map(|groups| groups.count).sum::<u64>(),
        40
    );
}

const CALLS: &str = "llm_traces_span_metrics_calls_total";
const BUCKET: &str = "llm_traces_span_metrics_latency_bucket";
/// A time on the boundary of a time partition, long after the epoch.
const T: Timestamp = Timestamp::from_secs(28_800_000);

fn secs(seconds: i64) -> Millis {
    Millis::from_secs(seconds)
}

/// The samples of a series, with their times in milliseconds after [`T`].
fn points(series: &Series) -> Vec<(i64, f64)> {
    series
        .times
        .iter()
        .zip(&series.values)
        .map(|(time, value)| ((*time - T).as_ms(), *value))
        .collect()
}

#[tokio::test]
async fn new_counter_starts_at_zero_and_continues_to_the_watermark() {
    let mut world = World::new().await;
    let spans =
        World::spans("default", "a", &Layout::default(), &[(T + secs(10), 1), (T + secs(10), 1)]);
    world.ship(1, spans, T + secs(30)).await;
    let answer = world.select("default", CALLS, T - secs(60), T + secs(90)).await;
    assert_eq!(answer.series.len(), 1);
    assert_eq!(points(&answer.series[0]), [(0, 0.0), (10_000, 2.0), (20_000, 2.0), (30_000, 2.0)]);
    assert_eq!(answer.series[0].complete_to, Some(T + secs(30)));
    assert_eq!(answer.warnings.len(), 1, "the range goes beyond the watermark of a late edge");
}

#[tokio::test]
async fn counter_continues_across_partitions_and_late_data_lands_in_its_own_window() {
    let mut world = World::new().await;
    let layout = Layout::default();
    let first = World::spans("default", "a", &layout, &[(T - secs(10), 1), (T + secs(10), 1)]);
    world.ship(1, first, T + secs(20)).await;
    let late = World::spans("default", "a", &layout, &[(T - secs(10), 1), (T - secs(20), 1)]);
    world.ship(1, late, T + secs(20)).await;
    let answer = world.select("default", CALLS, T - secs(40), T + secs(20)).await;
    let expected =
        [(-30_000, 0.0), (-20_000, 1.0), (-10_000, 3.0), (0, 3.0), (10_000, 4.0), (20_000, 4.0)];
    assert_eq!(points(&answer.series[0]), expected);
    let later = world.select("default", CALLS, T + secs(10), T + secs(20)).await;
    assert_eq!(points(&later.series[0]), [(20_000, 4.0)]);
}

#[tokio::test]
async fn buckets_of_two_layouts_are_combined_and_never_decrease() {
    let mut world = World::new().await;
    let other = Layout::new(secs(10), vec![3_000_000, 10_000_000]).expect("ascends");
    // The first batch has the default bounds, and the second has bounds of 3 and 10 ms.
    let spans = World::spans(
        "default",
        "a",
        &Layout::default(),
        &[(T + secs(10), 1), (T + secs(10), 5), (T + secs(10), 9)],
    );
    world.ship(1, spans, T + secs(10)).await;
    let spans = World::spans(
        "default",
        "a",
        &other,
        &[(T + secs(20), 1), (T + secs(20), 5), (T + secs(20), 50)],
    );
    world.ship(1, spans, T + secs(20)).await;
    let answer = world.select("default", BUCKET, T - secs(60), T + secs(20)).await;
    let at = |le: &str| {
        let series = answer.series.iter().find(|s| s.labels.get("le") == Some(le));
        points(series.expect("a series of that bound"))
            .into_iter()
            .map(|(_, v)| v)
            .collect::<Vec<_>>()
    };
    // The second layout has no bound of 2 ms. Its fine buckets say that one span was below it.
    assert_eq!(at("2"), [0.0, 1.0, 2.0]);
    assert_eq!(at("3"), [0.0, 1.0, 2.0]);
    assert_eq!(at("6"), [0.0, 2.0, 4.0]);
    assert_eq!(at("10"), [0.0, 3.0, 5.0]);
    assert_eq!(at("15000"), [0.0, 3.0, 6.0]);
    assert_eq!(at("+Inf"), [0.0, 3.0, 6.0]);
}

#[tokio::test]
async fn tenants_are_separate() {
    let mut world = World::new().await;
    for (tenant, count) in [("blue", 1), ("red", 3)] {
        let spans = vec![(T + secs(10), 1); count];
        world.ship(1, World::spans(tenant, "a", &Layout::default(), &spans), T + secs(10)).await;
    }
    for (tenant, value) in [("blue", 1.0), ("red", 3.0)] {
        let answer = world.select(tenant, CALLS, T, T + secs(10)).await;
        assert_eq!(answer.series.iter().map(points).collect::<Vec<_>>(), [[(10_000, value)]]);
    }
    assert!(world.select("green", CALLS, T, T + secs(10)).await.series.is_empty());
}

#[tokio::test]
async fn windows_of_an_hour_have_samples_an_hour_apart() {
    const H: Millis = Millis::HOUR;
    // Retention cuts at midnight.
    let cut = T + 16 * H;
    let mut world = World::new().await;
    let ends = [cut - 3 * H + secs(10), cut - 3 * H + secs(20), cut - secs(10), cut + secs(10)];
    let spans = World::spans("default", "a", &Layout::default(), &ends.map(|end| (end, 1)));
    world.ship(1, spans, cut + secs(20)).await;
    let before = world.select("default", CALLS, cut - 4 * H, cut + H).await;
    assert_eq!(before.infos, Vec::<String>::new());
    let last = points(&before.series[0]).pop();

    world
        .set_retention(
            "default",
            RetentionCutoffs { raw: cut, minutes: cut, ..RetentionCutoffs::default() },
        )
        .await;
    let answer = world.select("default", CALLS, cut - 4 * H, cut + H).await;
    let found: Vec<_> = points(&answer.series[0]);
    let expected = [
        (-3 * H, 0.0),
        (-2 * H, 2.0),
        (-H, 2.0),
        (Millis::ZERO, 3.0),
        (secs(10), 4.0),
        (secs(20), 4.0),
    ];
    assert_eq!(found, expected.map(|(offset, value)| ((cut + offset - T).as_ms(), value)));
    assert_eq!(found.last().copied(), last);
    assert_eq!(answer.infos.len(), 1);
    assert!(answer.infos[0].contains("one sample per hour"), "{:?}", answer.infos);
    // This range goes from the middle of one window to the middle of the next.
    let inside = world.select("default", CALLS, cut - 3 * H / 2, cut - H / 2).await;
    assert_eq!(points(&inside.series[0]), [((cut - H - T).as_ms(), 2.0)]);
}

#[tokio::test]
async fn groups_without_retained_data_have_no_series() {
    let midnight = T + Millis::from_hours(16);
    let mut world = World::new().await;
    let spans = [("gone", midnight - secs(20)), ("there", midnight + secs(20))];
    for (service, end) in spans {
        world.ship(1, World::spans("default", service, &Layout::default(), &[(end, 1)]), end).await;
    }
    let cutoffs = RetentionCutoffs {
        raw: midnight,
        minutes: midnight,
        hours: midnight,
        ..RetentionCutoffs::default()
    };
    world.set_retention("default", cutoffs).await;
    let clock = Arc::new(ManualClock::at(midnight + secs(30)));
    let source = new_reader(world.store.clone(), Options::default(), clock);
    let tenant = Tenant::default();
    let end = midnight + secs(30);
    let selection = Selection { tenant, matchers: Vec::new(), start: Timestamp::EPOCH, end };
    let labels = labels_of(&source, &selection).await;
    assert!(labels.iter().all(|labels| labels.get("service_name") == Some("there")), "{labels:?}");
    assert_eq!(labels.len(), 17 + 3);
}

async fn labels_of(source: &Reader, selection: &Selection) -> Vec<Labels> {
    let subject = ListingSubject::Series;
    let request = LabelsRequest { selection: selection.clone(), subject, limit: usize::MAX };
    source.query(Default::default()).labels(&request).await.expect("answers").listing.into_series()
}

#[tokio::test]
async fn late_edge_does_not_limit_completeness_and_is_named_in_a_warning() {
    let mut world = World::new().await;
    world.ship(2, DeltaSet::default(), T - secs(300)).await;
    let spans = World::spans("default", "a", &Layout::default(), &[(T + secs(10), 1)]);
    world.ship(1, spans, T + secs(10)).await;
    let answer = world.select("default", CALLS, T, T + secs(10)).await;
    assert_eq!(answer.series[0].complete_to, Some(T + secs(10)));
    assert_eq!(answer.warnings.len(), 1);
    assert!(
        answer.warnings[0].text.starts_with(&format!("edge {} is 310 s behind", EdgeId([2; 16])))
    );
}

#[tokio::test]
async fn labels_of_a_long_range_are_those_of_a_short_one_with_the_same_data() {
    let mut world = World::new().await;
    for service in ["a", "b"] {
        let spans = World::spans("default", service, &Layout::default(), &[(T + secs(10), 1)]);
        world.ship(1, spans, T + secs(10)).await;
    }
    let labels = async |start| {
        let source = new_reader(
            world.store.clone(),
            Options::default(),
            Arc::new(ManualClock::at(T + secs(20))),
        );
        let tenant = Tenant::default();
        let end = T + secs(20);
        let selection = Selection { tenant, matchers: Vec::new(), start, end };
        let mut labels = labels_of(&source, &selection).await;
        labels.sort();
        labels
    };
    let over_all_time = labels(Timestamp::EPOCH).await;
    assert_eq!(over_all_time.len(), 2 * (17 + 3));
    assert_eq!(over_all_time, labels(T).await);
}

#[tokio::test]
async fn deleted_data_has_no_samples_but_stays_in_the_counter() {
    let mut world = World::new().await;
    let layout = Layout::default();
    for service in ["a", "b"] {
        let spans = [1, 2, 3, 4].map(|window| (T + window * secs(10), 1));
        world.ship(1, World::spans("default", service, &layout, &spans), T + secs(40)).await;
    }
    let delete = async |id, service, from, to| {
        let matcher = Matcher::new("service_name", MatchOp::Equal, service).expect("valid");
        let deletion = DeleteRequest {
            id: DeleteId(id),
            tenant: Tenant::default(),
            groups: Some(vec![matcher]),
            naming: Naming::default(),
            series: vec![Matcher::new("", MatchOp::Equal, "none").expect("valid")],
            range: TimeRange { from, to },
        };
        world.store.delete(deletion).await.expect("every shard answers");
    };
    let counters = async || {
        let answer = world.select("default", CALLS, T - secs(60), T + secs(40)).await;
        let by_service = |series: &Series| {
            (series.labels.get("service_name").unwrap_or_default().to_owned(), points(series))
        };
        answer.series.iter().map(by_service).collect::<std::collections::BTreeMap<_, _>>()
    };
    let all = vec![(0, 0.0), (10_000, 1.0), (20_000, 2.0), (30_000, 3.0), (40_000, 4.0)];
    delete(1, "a", T + secs(10), T + secs(30)).await;
    let part = vec![(0, 0.0), (10_000, 1.0), (40_000, 4.0)];
    assert_eq!(counters().await, [("a".into(), part.clone()), ("b".into(), all.clone())].into());
    world.store.checkpoint().await.expect("the disk is well");
    assert_eq!(counters().await, [("a".into(), part), ("b".into(), all.clone())].into());
    delete(2, "a", Timestamp::MIN, Timestamp::MAX).await;
    assert_eq!(counters().await, [("b".into(), all)].into());

    let source = new_reader(
        world.store.clone(),
        Options::default(),
        Arc::new(ManualClock::at(T + secs(40))),
    );
    let tenant = Tenant::default();
    let end = T + secs(40);
    let everything = Selection { tenant, matchers: Vec::new(), start: Timestamp::EPOCH, end };
    let labels = labels_of(&source, &everything).await;
    assert!(labels.iter().all(|labels| labels.get("service_name") == Some("b")));
    assert_eq!(labels.len(), 17 + 3);
}

#[tokio::test]
async fn repeated_delete_keeps_data_that_came_after_the_first() {
    let mut world = World::new().await;
    let spans =
        |seconds| World::spans("default", "a", &Layout::default(), &[(T + secs(seconds), 1)]);
    let deletion = DeleteRequest {
        id: DeleteId(1),
        tenant: Tenant::default(),
        groups: Some(Vec::new()),
        naming: Naming::default(),
        series: Vec::new(),
        range: TimeRange::ALL,
    };
    world.ship(1, spans(10), T + secs(10)).await;
    world.store.delete(deletion.clone()).await.expect("every shard answers");
    world.ship(1, spans(20), T + secs(20)).await;
    world.store.delete(deletion).await.expect("every shard answers");
    let answer = world.select("default", CALLS, T - secs(60), T + secs(20)).await;
    assert_eq!(points(&answer.series[0]), [(10_000, 1.0), (20_000, 2.0)]);
}

#[tokio::test]
async fn exemplars_belong_to_calls_and_to_their_bucket() {
    let mut world = World::new().await;
    let tenant = Tenant::default();
    let spans = World::spans("default", "a", &Layout::default(), &[(T + secs(10), 3)]);
    let content = spans.tenants[&tenant].clone();
    let group = *content.layouts.values().next().expect("one").groups.keys().next().expect("one");
    world.ship(1, spans, T + secs(10)).await;
    let mut exemplars = Exemplars::default();
    let ids = SpanIds { trace: [7; 16], span: [8; 8] };
    let exemplar_at = |after_ms, ms: u64| Exemplar {
        duration_ns: ms * 1_000_000,
        end: T + Millis::from_ms(after_ms),
        ids,
    };
    exemplars.add(exemplar_at(5_000, 3));
    exemplars.add(exemplar_at(65_000, 60_000));
    let payload = encode_exemplars(&[(tenant.clone(), [(group, exemplars)].into())].into()).into();
    let shard = ShardId(group.shard(world.store.shards()));
    let entry = ProducerMessage::Exemplars { producer: producer(1), payload };
    assert_eq!(world.store.propose(shard, entry).await, Ok(Ack::Applied));

    let source = new_reader(
        world.store.clone(),
        Options::default(),
        Arc::new(ManualClock::at(T + secs(60))),
    );
    let ask = async |name, range: (i64, i64)| {
        let (start, end) = range;
        let matchers = vec![Matcher::new("__name__", MatchOp::Equal, name).expect("valid")];
        let start = T + Millis::from_ms(start);
        let end = T + Millis::from_ms(end);
        let selection = Selection { tenant: tenant.clone(), matchers, start, end };
        let found = source.query(Default::default()).exemplars(&selection).await.expect("answers");
        assert_eq!((found.warnings, found.infos), (vec![], vec![]));
        let le = |series: &SeriesExemplars| series.labels.get("le").map(str::to_owned);
        let ends = |series: &SeriesExemplars| {
            series.exemplars.iter().map(|exemplar| (exemplar.end - T).as_ms()).collect::<Vec<_>>()
        };
        found.series.iter().map(|series| (le(series), ends(series))).collect::<Vec<_>>()
    };
    let all = (0, 90_000);
    assert_eq!(ask(CALLS, all).await, [(None, vec![5_000, 65_000])]);
    let finite = Some("4".to_owned());
    let infinite = Some("+Inf".to_owned());
    assert_eq!(ask(BUCKET, all).await, [(finite, vec![5_000]), (infinite, vec![65_000])]);
    assert_eq!(ask(CALLS, (5_000, 65_000)).await, [(None, vec![65_000])], "the range is as asked");
    assert_eq!(ask("up", all).await, []);
}
