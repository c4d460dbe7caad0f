//! Tests of what the reports of real queries say.

use tracing::Instrument;
use tributary_query::report::{Counts, Phase, QueryReport, ReadReport};
use tributary_query::{Engine, Params};
use tributary_time::Millis;

use super::*;
use crate::sums::reason::NeedsLabelSets;

const SERVICES: u64 = 40;

/// A store and its reader. Each service has two operations, each with spans in two windows.
async fn two_operations_of_each_service() -> (World, Reader) {
    let mut world = World::new().await;
    let layout = Layout::default();
    let tenant = Tenant::default();
    let mut delta = Delta::default();
    delta.observe(&layout, 1_000_000);
    let mut content = DeltaSet::default();
    for number in 0..2 * SERVICES {
        let group = Group {
            service: format!("s{}", number / 2),
            span_name: format!("op{}", number % 2),
            dimensions: Labels::from_pairs([("service.version", "1")]),
            ..Group::default()
        };
        let windows =
            [10, 20].map(|seconds| (WindowEnd::at(T + secs(seconds)), delta.clone())).into();
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        groups.insert(group.id(&tenant), GroupContent { group, windows });
    }
    world.ship(1, content, T + secs(60)).await;
    let options = Options { parallel_tasks: 4, ..Options::default() };
    let clock = Arc::new(ManualClock::at(T + secs(90)));
    let source = new_reader(world.store.clone(), options, clock);
    (world, source)
}

async fn report(source: &Reader, query: &str) -> QueryReport {
    let recording = recording();
    let engine = Engine::default();
    let tenant = Tenant::default();
    let params = Params::default();
    let source = source.query(Default::default());
    let running = engine.instant(&source, &tenant, query, T + secs(60), &params);
    running.instrument(recording.span()).await.expect("answers");
    recording.report()
}

fn read_of_spans(report: &QueryReport) -> &ReadReport {
    report.reads.iter().find(|read| read.source.is_some()).expect("span metrics were read")
}

#[tokio::test]
async fn report_names_the_source_and_the_label_that_the_aggregates_lack() {
    let (_world, source) = two_operations_of_each_service().await;
    for (query, expected, label, label_sets) in [
        ("sum by (service_name) (rate(M[1m]))", "aggregates", None, SERVICES),
        ("sum by (span_name) (increase(M[1m] offset 10s))", "label sets", Some("span_name"), 80),
        (r#"sum (rate(M{service_version="1"}[1m]))"#, "label sets", Some("service_version"), 80),
        ("max without (span_name) (M)", "label sets", None, 80),
    ] {
        let query = query.replace('M', CALLS);
        let report = report(&source, &query).await;
        let read = read_of_spans(&report);
        assert_eq!(read.selector, query);
        assert_eq!(read.source.as_deref(), Some(expected), "{query}");
        assert_eq!(read.label.as_deref(), label, "{query}");
        assert_eq!(read.reason.is_some(), expected == "label sets", "{query}");
        assert_eq!(read.counts.label_sets, label_sets, "{query}");
        assert_eq!(read.counts.windows, 2 * label_sets, "{query}");
        assert!(read.counts.head_bytes > 0, "{query}");
        let phases: Vec<_> = read.phases.keys().filter(|phase| **phase != Phase::Open).collect();
        assert!(phases.starts_with(&[&Phase::Find, &Phase::Read]), "{phases:?}");
        let phases = [&Phase::Parse, &Phase::Select, &Phase::Evaluate, &Phase::Sort];
        let found: Vec<_> = report.phases.keys().filter(|phase| **phase != Phase::Open).collect();
        assert_eq!(found, phases);
    }
}

#[tokio::test]
async fn report_names_the_deleted_services_that_the_query_selects() {
    let (world, source) = two_operations_of_each_service().await;
    let matcher = |name, value| Matcher::new(name, MatchOp::Regex, value).expect("valid");
    let matchers = vec![matcher("service_name", "s[1-5]"), matcher("span_name", "op0")];
    let deletion = DeleteRequest {
        id: DeleteId(1),
        tenant: Tenant::default(),
        groups: Some(matchers.clone()),
        naming: Naming::default(),
        series: matchers,
        range: TimeRange { from: T, to: T + secs(10) },
    };
    world.store.delete(deletion).await.expect("every shard answers");
    for (matchers, expected, services) in [
        (r#"service_name="s7""#, "aggregates", None),
        (r#"service_name!~"s[1-5]""#, "aggregates", None),
        (r#"service_name=~"s2|s7""#, "aggregates and label sets", Some("`s2`")),
        ("", "aggregates and label sets", Some("`s1`, `s2`, `s3` and others")),
    ] {
        let report = report(&source, &format!("sum(increase({CALLS}{{{matchers}}}[1m]))")).await;
        let read = read_of_spans(&report);
        assert_eq!(read.source.as_deref(), Some(expected), "{matchers}");
        let reason = services.map(|names| NeedsLabelSets::Deletes(names.into()).to_string());
        assert_eq!(read.reason, reason, "{matchers}");
    }
}

#[tokio::test]
async fn label_sets_that_have_ended_are_not_looked_up_on_later_days() {
    const DAYS: i64 = 96;
    const OPERATIONS: i64 = 40;
    let mut world = World::new().await;
    let layout = Layout::default();
    let tenant = Tenant::default();
    let mut delta = Delta::default();
    delta.observe(&layout, 1_000_000);
    for day in 0..DAYS {
        let mut content = DeltaSet::default();
        for operation in 0..OPERATIONS {
            // One operation never gets a new version.
            let version = if operation == 0 { 0 } else { day }.to_string();
            let group = Group {
                span_name: format!("op{operation}"),
                dimensions: Labels::from_pairs([("service.version", &*version)]),
                ..Group::default()
            };
            // Each version has spans on two days.
            let ends =
                [0, 1].map(|later| WindowEnd::at(T - Millis::from_days(DAYS + 1 - day - later)));
            let windows = ends.map(|end| (end, delta.clone())).into();
            let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
            groups.insert(group.id(&tenant), GroupContent { group, windows });
        }
        world.ship(1, content, T + secs(60)).await;
    }
    world.store.checkpoint().await.expect("writes");
    let clock = Arc::new(ManualClock::at(T + secs(90)));
    let source = new_reader(world.store.clone(), Options::default(), clock);
    let counts_of = async |days: i64| {
        let query = format!("sum by (span_name) (increase({CALLS}[{days}d]))");
        read_of_spans(&report(&source, &query).await).counts
    };

    let half = counts_of(DAYS / 2 + 2).await;
    let all = counts_of(DAYS + 2).await;
    // The operation without new versions has one window on each day.
    assert_eq!(all.windows as i64, 2 * DAYS * (OPERATIONS - 1) + DAYS + 1);
    assert!(2 * all.rows < 5 * half.rows, "{} and {} rows", all.rows, half.rows);
}

#[tokio::test]
async fn report_includes_what_other_cores_have_read() {
    let (_world, source) = two_operations_of_each_service().await;
    for (query, label_sets) in [("sum(rate(M[1m]))", SERVICES), ("resets(M[1m])", 2 * SERVICES)] {
        // No request is lost here, since a query that starts again counts both attempts.
        let split = source.clone().with_others(Arc::new(OtherCores::new(&source, 3)));
        let query = query.replace('M', CALLS);
        let whole = report(&source, &query).await;
        let report = report(&split, &query).await;
        let read = read_of_spans(&report);
        let decoded = |counts: Counts| (counts.label_sets, counts.windows, counts.head_bytes);
        assert_eq!(decoded(read.counts), decoded(read_of_spans(&whole).counts), "{query}");
        assert_eq!(read.counts.label_sets, label_sets, "{query}");
        let cores: Vec<_> = read.other_cores.iter().map(|other_core| &other_core.core).collect();
        assert_eq!(cores, ["0000000000000001", "0000000000000002"]);
    }
}

#[tokio::test]
async fn aggregation_of_stored_samples_is_one_read_with_the_samples_of_all_cores() {
    let (mut world, source) = two_operations_of_each_service().await;
    let tenant = Tenant::default();
    let mut content = DeltaSet::default();
    for pod in 0..30 {
        for time in [T - secs(10), T + secs(10), T + secs(20)] {
            let labels = Labels::from_pairs([(METRIC_NAME, "up"), ("pod", &pod.to_string())]);
            content.tenant(&tenant).sample(&tenant, labels, time, 1.0);
        }
    }
    world.ship(1, content, T + secs(60)).await;
    let query = "sum by (job) (changes(up[1m]))";
    let report = report(&OtherCores::without_losses(&source), query).await;
    let [read] = &report.reads[..] else { panic!("{report:?}") };
    assert_eq!(read.selector, query);
    assert_eq!((read.counts.samples, read.other_cores.len()), (60, 4));
}

#[tokio::test]
async fn count_of_counters_reads_none_of_their_earlier_windows() {
    let mut world = World::new().await;
    let spans = [(T - Millis::from_hours(7), 1), (T + secs(10), 1)];
    world.ship(1, World::spans("default", "a", &Layout::default(), &spans), T + secs(60)).await;
    let clock = Arc::new(ManualClock::at(T + secs(90)));
    let source = new_reader(world.store.clone(), Options::default(), clock);
    for (operator, windows) in [("count", 1), ("sum", 2)] {
        let report = report(&source, &format!("{operator}({CALLS})")).await;
        assert_eq!(read_of_spans(&report).counts.windows, windows, "{operator}");
    }
}
