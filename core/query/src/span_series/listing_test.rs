//! Listings are compared with the labels of the series that the same selection reads.

use std::collections::BTreeSet;

use tributary_model::{
    Metadata, NativeHistogram, PEER, SampleExemplar, SeriesContent, SeriesId, SpanKind,
};
use tributary_selection::{Listing, ReadCounters, ReadCounts};
use tributary_time::{Millis, Timestamp};

use super::delta_histograms::export;
use super::*;
use crate::parse_selectors;
use crate::span_series::listing::listing_in;

const NOW: Timestamp = T.saturating_add(Millis::from_mins(10));
const SERVICES: &str = r#"{service_name!=""}"#;

fn pairs(pairs: &[(&str, &str)]) -> Labels {
    Labels::from_pairs(pairs.iter().copied())
}

fn group(service: &str) -> Group {
    Group { service: service.into(), span_name: format!("{service}-op"), ..Group::default() }
}

/// One span of each group.
fn spans(groups: impl IntoIterator<Item = Group>, end: Timestamp) -> DeltaSet {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    for group in groups {
        let mut delta = Delta::default();
        delta.observe(&layout, 1_000_000);
        let windows = [(WindowEnd::at(end), delta)].into();
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        groups.insert(group.id(&tenant), GroupContent { group, windows });
    }
    content.with_aggregates()
}

/// One sample of each series.
fn samples(series: impl IntoIterator<Item = Labels>, time: Timestamp) -> DeltaSet {
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for labels in series {
        let id = SeriesId::from_labels(&tenant, &labels);
        let points = [(time, 1.0.into())].into();
        content.tenant(&tenant).samples.insert(id, SeriesContent { labels, points });
    }
    content
}

fn up(service: &str) -> Labels {
    pairs(&[(METRIC_NAME, "up"), ("service_name", service)])
}

/// Groups whose labels get the prefix `exported_`, or compete with those of other groups.
fn conflicts(time: Timestamp) -> DeltaSet {
    let of_service = |number| {
        let plain = group(&format!("s{number}"));
        let dimensions = pairs(&[("region", "the span's"), ("http_route", "/other")]);
        [
            Group { dimensions, external: pairs(&[("region", "eu")]), ..plain.clone() },
            Group { dimensions: pairs(&[("region", "alone")]), ..plain.clone() },
            Group { external: pairs(&[("service_name", "edge")]), ..plain },
        ]
    };
    spans((0..12).flat_map(of_service), time)
}

/// Groups of all families, and visible and hidden series.
fn variety(suffix: &str, time: Timestamp) -> DeltaSet {
    let mut groups = Vec::new();
    let mut series = Vec::new();
    // There are enough of them for most shards to have several kinds.
    for number in 0..24 {
        let service = format!("s{number}{suffix}");
        let plain = group(&service);
        let in_region = Group { external: pairs(&[("region", "eu")]), ..plain.clone() };
        let of_family = |family| Group { family, span_name: String::new(), ..in_region.clone() };
        let with = |dimensions| Group { dimensions: pairs(dimensions), ..in_region.clone() };
        groups.extend([
            with(&[("http.route", "/pay"), ("le", "odd")]),
            Group { family: Family::Dependencies, kind: SpanKind::Client, ..with(&[(PEER, "db")]) },
            of_family(Family::Inbound),
            of_family(Family::Sum("input_tokens".into())),
        ]);
        groups.push(plain);
        series.push(up(&service));
        series.push(pairs(&[(METRIC_NAME, "load"), ("region", "us"), ("le", &service)]));
    }
    series.push(pairs(&[(METRIC_NAME, "sampled"), SampleExemplar::LABEL, ("hidden", "yes")]));
    series.push(pairs(&[(METRIC_NAME, Metadata::SERIES), ("hidden", "yes")]));
    let dimensions = pairs(&[(METRIC_NAME, "sold_total"), ("region", "shop")]);
    groups.push(Group { family: Family::Otlp, dimensions, ..Group::default() });
    let histogram = NativeHistogram { count: 1.0, positive: vec![(0, 1.0)], ..Default::default() };
    let mut content = spans(groups, time);
    content.merge(samples(series, time));
    content.merge(export(&format!("pod{suffix}"), time, &histogram));
    content
}

fn source_of(world: &World) -> SpanSeries {
    let options = Options { has_service_graph: true, ..Options::default() };
    SpanSeries::new(world.store.clone(), options, Arc::new(ManualClock::at(NOW)))
}

fn matchers(selector: &str) -> Vec<Matcher> {
    if selector.is_empty() {
        return Vec::new();
    }
    parse_selectors(&[selector]).expect("valid").remove(0)
}

fn selection(selector: &str, start: Timestamp, end: Timestamp) -> Selection {
    Selection { tenant: Tenant::default(), matchers: matchers(selector), start, end }
}

fn values(label: &str) -> ListingSubject {
    ListingSubject::Values(label.into())
}

async fn list(
    source: &SpanSeries,
    selection: &Selection,
    subject: &ListingSubject,
    limit: usize,
) -> Listing {
    let request = LabelsRequest { selection: selection.clone(), subject: subject.clone(), limit };
    source.labels(&request).await.expect("answers").listing
}

async fn services(world: &World, selector: &str, start: Timestamp, end: Timestamp) -> Vec<String> {
    let selection = selection(selector, start, end);
    let source = source_of(world);
    let listed = list(&source, &selection, &values("service_name"), usize::MAX).await.into_texts();
    let series = labels_of(&source, &selection).await;
    let of_series = BTreeSet::from_iter(series.iter().filter_map(|one| one.get("service_name")));
    assert!(of_series.iter().eq(&listed), "{of_series:?}, {listed:?}");
    listed
}

/// What a listing of the last minutes reads.
async fn reads(world: &World, selector: &str, subject: ListingSubject, limit: usize) -> ReadCounts {
    let source = source_of(world);
    let selection = selection(selector, T, NOW);
    let counters = Arc::new(ReadCounters::default());
    let mut shards = source.open_shards(&selection, Wanted::Anything).await.expect("opens");
    shards.views.iter_mut().for_each(|view| view.set_counters(counters.clone()));
    let reading = source.reading(&shards, &selection.tenant, None);
    let request = ReadRequest { selection, reading };
    let found = listing_in(&shards.views, &request, &subject, limit).await.expect("answers");
    assert!(!found.listing.is_empty(), "{selector} {subject:?}");
    counters.get()
}

async fn delete(world: &World, id: u128, service: &str, from: Timestamp, to: Timestamp) {
    let matchers = matchers(&format!("{{service_name='{service}'}}"));
    let deletion = DeleteRequest {
        id: DeleteId(id),
        tenant: Tenant::default(),
        groups: Some(matchers.clone()),
        naming: Naming::default(),
        series: matchers,
        range: TimeRange { from, to },
    };
    world.store.delete(deletion).await.expect("every shard answers");
}

async fn assert_listings_follow_the_series(world: &World, has_conflicts: bool) {
    let source = source_of(world);
    let split = HalfElsewhere::of(&source);
    let labels = "__name__ le service_name exported_service_name region exported_region http_route \
                  exported_http_route exported_le peer pod __part__ hidden server";
    let mut subjects = Vec::from_iter(labels.split(' ').map(values));
    subjects.extend([ListingSubject::Names, ListingSubject::Series]);
    for selector in [
        "",
        CALLS,
        "work",
        "__metadata__",
        "llm_traces_span_metrics_latency_seconds",
        "llm_traces_span_metrics_inbound_calls_total{region='eu'}",
        "{__name__=~'.*_total', region!='eu'}",
        "{le=~'2|s1|4.0'}",
        "{service_name='s1', le=''}",
        "{exported_service_name='edge', http_route=''}",
        "{exported_region!='', span_name=~'s1.*'}",
        "{http_route='/pay', exported_region=''}",
        "traces_service_graph_request_total{client='s2'}",
        "traces_service_graph_request_server_seconds_bucket{le=~'0.00.*'}",
    ] {
        let selection = selection(selector, T, NOW);
        let series = source.select(&selection).await.expect("answers").series;
        assert!(!series.is_empty() || !has_conflicts, "{selector}");
        for (index, subject) in subjects.iter().enumerate() {
            let mut expected = Listing::new(subject.clone(), usize::MAX);
            series.iter().for_each(|series| expected.add(&series.labels));
            // A listing of the service graph takes more requests than pass between two lost ones.
            let is_split = index % 3 == 0 && !selector.starts_with("traces_");
            let source = if is_split { &split } else { &source };
            let found = list(source, &selection, subject, usize::MAX).await;
            assert_eq!(found, expected, "{selector}");
            let first = list(source, &selection, subject, 2).await;
            assert!(
                first.texts().iter().eq(expected.texts().iter().take(2)),
                "{selector} {first:?}"
            );
            assert_eq!(first.series().len(), expected.series().len().min(2), "{selector}");
            assert!(first.series().is_subset(expected.series()), "{selector}");
        }
    }
}

#[tokio::test]
async fn listings_of_the_head_have_the_labels_of_the_selected_series() {
    let mut world = World::new().await;
    world.ship(1, variety("", T + secs(10)), T + secs(30)).await;
    world.ship(1, conflicts(T + secs(10)), T + secs(30)).await;
    assert_listings_follow_the_series(&world, true).await;
}

#[tokio::test]
async fn listings_of_the_index_have_the_labels_of_the_selected_series() {
    let mut world = World::new().await;
    world.ship(1, variety("", T + secs(10)), T + secs(10)).await;
    world.ship(1, variety("-old", T - 2 * Millis::DAY), T + secs(30)).await;
    world.store.checkpoint().await.expect("the disk is well");
    assert_listings_follow_the_series(&world, false).await;
}

#[tokio::test]
async fn listings_of_the_index_follow_conflicts_and_deletes() {
    let mut world = World::new().await;
    world.ship(1, variety("", T + secs(10)), T + secs(30)).await;
    world.ship(1, conflicts(T + secs(10)), T + secs(30)).await;
    world.store.checkpoint().await.expect("the disk is well");
    delete(&world, 1, "s3", Timestamp::MIN, Timestamp::MAX).await;
    assert_listings_follow_the_series(&world, true).await;
}

#[tokio::test]
async fn listings_read_no_samples_and_no_windows() {
    let mut world = World::new().await;
    world.ship(1, variety("", T + secs(10)), T + secs(10)).await;
    world.ship(1, conflicts(T + secs(10)), T + secs(10)).await;
    world.store.checkpoint().await.expect("the disk is well");
    world.ship(1, variety("-new", T + secs(20)), T + secs(20)).await;
    // A delete of another day changes nothing about that.
    world.ship(1, variety("", T - 2 * Millis::DAY), T + secs(20)).await;
    delete(&world, 1, "s1", Timestamp::MIN, T - Millis::DAY).await;
    let subjects = [ListingSubject::Names, ListingSubject::Series];
    let mut all_rows = 0;
    for subject in subjects.into_iter().chain([METRIC_NAME, "service_name", "region"].map(values)) {
        let counts = reads(&world, "", subject, usize::MAX).await;
        let ReadCounts { rows, bytes, head_bytes, .. } = counts;
        assert!(head_bytes > 0, "{counts:?}");
        assert_eq!(counts, ReadCounts { rows, bytes, head_bytes, ..ReadCounts::default() });
        all_rows += rows;
    }
    assert!(all_rows > 0);
    // The rows of the index are in the cache now.
    assert_eq!(reads(&world, "", ListingSubject::Series, usize::MAX).await.rows, 0);
}

#[tokio::test]
async fn names_and_values_need_no_labels_and_a_limit_ends_a_listing_of_series() {
    const PODS: u64 = 3000;
    let pods = Vec::from_iter((0..PODS).map(|pod| pod.to_string()));
    let groups = pods.iter().map(|pod| Group { dimensions: pairs(&[("pod", pod)]), ..group("a") });
    let series = pods.iter().map(|pod| pairs(&[(METRIC_NAME, "up"), ("pod", pod)]));
    let mut world = World::new().await;
    world.ship(1, spans(groups, T + secs(10)), T + secs(10)).await;
    world.ship(1, samples(series, T + secs(10)), T + secs(10)).await;
    world.store.checkpoint().await.expect("the disk is well");
    // Both kinds have a part in each shard, of which three rows are read.
    let of_index = 2 * 3 * u64::from(world.store.shards());
    assert!(of_index < PODS / 2);
    for selector in ["", CALLS, "{pod=~'1.*'}"] {
        for subject in [ListingSubject::Names, values(METRIC_NAME), values("pod")] {
            let counts = reads(&world, selector, subject, usize::MAX).await;
            assert!(counts.rows <= of_index && counts.head_bytes == 0, "{selector} {counts:?}");
        }
    }
    let of_first = reads(&world, "up", ListingSubject::Series, 10).await.rows;
    assert!((1..PODS / 10).contains(&of_first), "{of_first}");
    let of_rest = reads(&world, "up", ListingSubject::Series, usize::MAX).await.rows;
    assert!(of_rest > of_first, "the limit has spared {of_rest} rows, after {of_first}");
}

#[tokio::test]
async fn a_repeated_listing_reads_only_what_is_new_and_misses_nothing() {
    let mut world = World::new().await;
    let mut expected = Vec::new();
    for (number, service) in (1..).zip(["a", "b", "c", "d", "e", "f"]) {
        let mut content = spans([group(service)], T + secs(10));
        content.merge(samples([up(&format!("{service}-stored"))], T + secs(10)));
        world.ship(number, content, T + secs(60)).await;
        expected.extend([service.to_owned(), format!("{service}-stored")]);
        // New entries are in the head, in a part of the index, or in one after the other.
        if number % 3 != 0 {
            assert_eq!(services(&world, SERVICES, T, NOW).await, expected);
        }
        if number % 3 != 1 {
            world.store.checkpoint().await.expect("the disk is well");
            assert_eq!(services(&world, SERVICES, T, NOW).await, expected);
        }
    }
    assert!(services(&world, SERVICES, T - 3 * Millis::DAY, T - 2 * Millis::DAY).await.is_empty());

    world.ship(7, spans([group("g")], T + secs(10)), T + secs(60)).await;
    let read = async || reads(&world, SERVICES, values("service_name"), usize::MAX).await;
    assert!(read().await.head_bytes > 0);
    assert_eq!(read().await, ReadCounts::default());
}

#[tokio::test]
async fn a_listing_has_the_whole_days_of_its_range() {
    let mut world = World::new().await;
    for (service, time) in [("today", T - Millis::from_hours(2)), ("yesterday", T - Millis::DAY)] {
        world.ship(1, spans([group(service)], time), T).await;
        world.ship(1, samples([up(service)], time), T).await;
    }
    for selector in [CALLS, "up"] {
        assert_eq!(services(&world, selector, T, NOW).await, ["today"]);
        assert_eq!(services(&world, selector, T - Millis::DAY, NOW).await, ["today", "yesterday"]);
    }
}

#[tokio::test]
async fn a_series_is_listed_as_long_as_deletes_leave_it_data() {
    for is_written in [false, true] {
        let mut world = World::new().await;
        let all = ["around", "back", "gone", "kept", "partly"];
        for time in [T + secs(10), T + secs(100)] {
            world.ship(1, spans(all.map(group), time), time).await;
            world.ship(1, samples(all.map(up), time), time).await;
        }
        if is_written {
            world.store.checkpoint().await.expect("the disk is well");
        }
        delete(&world, 1, "around", T, T + secs(200)).await;
        delete(&world, 2, "back", Timestamp::MIN, Timestamp::MAX).await;
        delete(&world, 3, "gone", Timestamp::MIN, Timestamp::MAX).await;
        delete(&world, 4, "partly", T + secs(50), NOW).await;
        world.ship(1, spans([group("back")], T + secs(110)), T + secs(110)).await;
        world.ship(1, samples([up("back")], T + secs(110)), T + secs(110)).await;
        for selector in [CALLS, "up"] {
            assert_eq!(
                services(&world, selector, Timestamp::EPOCH, NOW).await,
                ["back", "kept", "partly"]
            );
            assert_eq!(services(&world, selector, T + secs(50), NOW).await, ["back", "kept"]);
        }
    }
}
