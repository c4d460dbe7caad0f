//! Listings are compared with the labels of the series that the same selection reads.

use std::collections::BTreeSet;

use tracing::Instrument;
use tributary_model::{
    Metadata, NativeHistogram, PEER, SampleExemplar, SeriesContent, SeriesId, SpanKind,
};
use tributary_query::parse_selectors;
use tributary_query::report::Counts;
use tributary_selection::Listing;
use tributary_time::{Millis, Timestamp};

use super::delta_histograms::export;
use super::*;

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
    let service_groups = |number| {
        let plain = group(&format!("s{number}"));
        let dimensions = pairs(&[("region", "the span's"), ("http_route", "/other")]);
        [
            Group { dimensions, external: pairs(&[("region", "eu")]), ..plain.clone() },
            Group { dimensions: pairs(&[("region", "alone")]), ..plain.clone() },
            Group { external: pairs(&[("service_name", "edge")]), ..plain },
        ]
    };
    spans((0..12).flat_map(service_groups), time)
}

/// Groups of all families, and visible and hidden series.
fn variety(suffix: &str, time: Timestamp) -> DeltaSet {
    let mut groups = Vec::new();
    let mut series = Vec::new();
    // With this many services, most shards have several kinds of groups and series.
    for number in 0..24 {
        let service = format!("s{number}{suffix}");
        let plain = group(&service);
        let in_region = Group { external: pairs(&[("region", "eu")]), ..plain.clone() };
        let family_group = |family| Group { family, span_name: String::new(), ..in_region.clone() };
        let with = |dimensions| Group { dimensions: pairs(dimensions), ..in_region.clone() };
        groups.extend([
            with(&[("http.route", "/pay"), ("le", "odd")]),
            Group { family: Family::Dependencies, kind: SpanKind::Client, ..with(&[(PEER, "db")]) },
            family_group(Family::Inbound),
            family_group(Family::Sum("input_tokens".into())),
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

fn source_of(world: &World) -> Reader {
    let facts = Arc::new(FixedFacts { views: with_service_graph(), ..FixedFacts::default() });
    Reader::new(world.store.clone(), Options::default(), facts, Arc::new(ManualClock::at(NOW)))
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
    source: &Reader,
    selection: &Selection,
    subject: &ListingSubject,
    limit: usize,
) -> Listing {
    let request = LabelsRequest { selection: selection.clone(), subject: subject.clone(), limit };
    source.query(Default::default()).labels(&request).await.expect("answers").listing
}

async fn services(world: &World, selector: &str, start: Timestamp, end: Timestamp) -> Vec<String> {
    let selection = selection(selector, start, end);
    let source = source_of(world);
    let listed = list(&source, &selection, &values("service_name"), usize::MAX).await.into_texts();
    let series = labels_of(&source, &selection).await;
    let series_services: BTreeSet<_> =
        series.iter().filter_map(|labels| labels.get("service_name")).collect();
    assert!(series_services.iter().eq(&listed), "{series_services:?}, {listed:?}");
    listed
}

/// Counts what a listing of the last ten minutes reads.
async fn reads(world: &World, selector: &str, subject: ListingSubject, limit: usize) -> Counts {
    let recording = recording();
    let source = source_of(world);
    let selection = selection(selector, T, NOW);
    let found = list(&source, &selection, &subject, limit).instrument(recording.span()).await;
    assert!(!found.is_empty(), "{selector} {subject:?}");
    recording.report().counts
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
    let split = OtherCores::losing_requests(&source);
    let labels = "__name__ le service_name exported_service_name region exported_region http_route \
                  exported_http_route exported_le peer pod __part__ hidden server";
    let mut subjects: Vec<_> = labels.split(' ').map(values).collect();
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
        let series =
            source.query(Default::default()).select(&selection).await.expect("answers").series;
        assert!(!series.is_empty() || !has_conflicts, "{selector}");
        for (index, subject) in subjects.iter().enumerate() {
            let mut expected = Listing::new(subject.clone(), usize::MAX);
            for series in &series {
                expected.add(&series.labels);
            }
            // A listing of the service graph needs so many requests that one would always be lost.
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
    // A delete of another day does not make a listing read samples or windows.
    world.ship(1, variety("", T - 2 * Millis::DAY), T + secs(20)).await;
    delete(&world, 1, "s1", Timestamp::MIN, T - Millis::DAY).await;
    let subjects = [ListingSubject::Names, ListingSubject::Series];
    let mut all_rows = 0;
    for subject in subjects.into_iter().chain([METRIC_NAME, "service_name", "region"].map(values)) {
        let counts = reads(&world, "", subject, usize::MAX).await;
        let Counts { rows, bytes, head_bytes, .. } = counts;
        assert!(head_bytes > 0, "{counts:?}");
        assert_eq!(counts, Counts { rows, bytes, head_bytes, ..Counts::default() });
        all_rows += rows;
    }
    assert!(all_rows > 0);
    // The rows of the index are in the cache now.
    assert_eq!(reads(&world, "", ListingSubject::Series, usize::MAX).await.rows, 0);
}

#[tokio::test]
async fn names_and_values_need_no_labels_and_a_limit_ends_a_listing_of_series() {
    const PODS: u64 = 3000;
    let pods: Vec<_> = (0..PODS).map(|pod| pod.to_string()).collect();
    let groups = pods.iter().map(|pod| Group { dimensions: pairs(&[("pod", pod)]), ..group("a") });
    let series = pods.iter().map(|pod| pairs(&[(METRIC_NAME, "up"), ("pod", pod)]));
    let mut world = World::new().await;
    world.ship(1, spans(groups, T + secs(10)), T + secs(10)).await;
    world.ship(1, samples(series, T + secs(10)), T + secs(10)).await;
    world.store.checkpoint().await.expect("the disk is well");
    // Groups and series each have an index part in each shard. Three rows of a part are read.
    let max_index_rows = 2 * 3 * u64::from(world.store.shards());
    assert!(max_index_rows < PODS / 2);
    for selector in ["", CALLS, "{pod=~'1.*'}"] {
        for subject in [ListingSubject::Names, values(METRIC_NAME), values("pod")] {
            let counts = reads(&world, selector, subject, usize::MAX).await;
            assert!(
                counts.rows <= max_index_rows && counts.head_bytes == 0,
                "{selector} {counts:?}"
            );
        }
    }
    let first_rows = reads(&world, "up", ListingSubject::Series, 10).await.rows;
    assert!((1..PODS / 10).contains(&first_rows), "{first_rows}");
    let remaining_rows = reads(&world, "up", ListingSubject::Series, usize::MAX).await.rows;
    assert!(
        remaining_rows > first_rows,
        "the limit has spared {remaining_rows} rows, after {first_rows}"
    );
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
        // New entries are listed from the head, from a part of the index, or from both in turn.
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
    assert_eq!(read().await, Counts::default());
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
