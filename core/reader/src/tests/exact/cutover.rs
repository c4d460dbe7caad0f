//! Old series and spans are one history, in which nothing counts twice (decision 0120).

use std::ops::Range;

use tributary_model::{Cutover, DeltaSet, Group, MetricViews, SpanKind, Tenant};
use tributary_query::source::{AggregateOp, Aggregation, Grouping};
use tributary_query::{Engine, Steps, parse_selector};
use tributary_time::Millis;

use super::samples::stored;
use super::views::listed;
use super::{
    HOUR_S, OtherCores, World, ask, ask_source, floats, group, matrix, merged, spans, steps,
    time_at, values,
};
use crate::span_source::{AggregateRequest, SampleFunction, SpanSource};
use crate::{Options, QueryOptions, Reader};

pub(super) const CALLS: &str = "traces_span_metrics_calls_total";
const END_S: i64 = 2 * HOUR_S;
/// The time at which spans begin. It is not a multiple of a minute or of the scrape interval.
const SWITCH_S: i64 = HOUR_S + 20;

/// One server span of 250 ms in each second.
pub(super) fn requests(service: &str, period: Range<i64>) -> DeltaSet {
    let group = Group { kind: SpanKind::Server, ..group(service, "pay") };
    spans(&group, period.map(|second| ((second / 10 + 1) * 10, 250)))
}

/// An old counter that rises by `per_second` each second, and is scraped every 15 s.
pub(super) fn counter(labels: &[(&str, &str)], per_second: f64, period: Range<i64>) -> DeltaSet {
    let sample = |time_s: i64| (time_s, (per_second * (time_s + 1000) as f64).into());
    stored(labels, period.step_by(15).map(|time_s| sample(time_s + 7)))
}

fn old_calls(service: &str, per_second: f64) -> DeltaSet {
    let labels =
        [("__name__", CALLS), ("service_name", service), ("job", service), ("instance", "a")];
    counter(&labels, per_second, 0..END_S)
}

/// The latency of the same requests as Tempo has it: in seconds, and with other bounds.
pub(super) fn old_latency(service: &str) -> DeltaSet {
    let series = |suffix: &str, le: &str, per_second| {
        let name = format!("traces_spanmetrics_latency_{suffix}");
        counter(&[("__name__", &name), ("service", service), ("le", le)], per_second, 0..END_S)
    };
    let buckets = [("0.128", 0.0), ("0.256", 1.0), ("+Inf", 1.0)]
        .map(|(le, rate)| series("bucket", le, rate));
    merged(buckets.into_iter().chain([series("sum", "", 0.25)]))
}

pub(super) fn views(cutover: Cutover) -> MetricViews {
    MetricViews { cutover, has_job: true, ..MetricViews::default() }
}

fn source(world: &World, cutover: Cutover) -> Reader {
    world.source_with_views(views(cutover))
}

fn across_the_seam() -> Steps {
    steps(HOUR_S - 900, HOUR_S + 2400, 7)
}

#[track_caller]
pub(super) fn assert_all_near(found: &[f64], steps: Steps, expected: f64, query: &str) {
    assert_eq!(found.len(), steps.count(), "{query}");
    let worst = found.iter().map(|value| (value / expected - 1.0).abs()).fold(0.0, f64::max);
    assert!(worst < 0.04, "{query} is off by {worst}: {found:?}");
}

#[tokio::test(start_paused = true)]
async fn rates_have_no_step_under_any_name() {
    let content = [requests("cart", SWITCH_S..END_S), old_calls("cart", 1.0), old_latency("cart")];
    let world = World::with(merged(content), END_S).await;
    let source = source(&world, Cutover::FirstSpan);
    for stage in ["in the head", "after a checkpoint"] {
        for source in [&source, &OtherCores::without_losses(&source)] {
            for (query, expected) in [
                (format!("sum(rate({CALLS}[5m]))"), 1.0),
                (
                    format!(
                        "sum without (instance, span_name, span_kind, status_code) (rate({CALLS}[5m]))"
                    ),
                    1.0,
                ),
                (format!("sum by (job) (increase({CALLS}{{job='cart'}}[30m] offset 2m))"), 1800.0),
                ("sum by (service_name) (rate($calls_total{span_nested=''}[5m]))".into(), 1.0),
                ("sum(rate($latency_sum{service_name='cart'}[5m]))".into(), 250.0),
                ("sum(rate($latency_bucket{le='+Inf'}[5m]))".into(), 1.0),
                ("sum(rate(traces_spanmetrics_calls_total{service='cart'}[5m]))".into(), 1.0),
            ] {
                let found = values(source, &query, across_the_seam()).await;
                assert_all_near(&found, across_the_seam(), expected, &format!("{query} {stage}"));
            }
        }
        world.compact().await;
    }
}

#[tokio::test(start_paused = true)]
async fn counters_that_rise_once_a_minute_make_no_step() {
    let labels = [("__name__", CALLS), ("service_name", "cart")];
    for switch_s in (HOUR_S..HOUR_S + 60).step_by(10) {
        let samples =
            (7..END_S).step_by(15).map(|time_s| (time_s, ((time_s / 60 * 60) as f64).into()));
        let content = merged([requests("cart", switch_s..END_S), stored(&labels, samples)]);
        let source = source(&World::with(content, END_S).await, Cutover::FirstSpan);
        let after = steps(switch_s + 1, switch_s + 1000, 7);
        for range in ["2m", "5m", "12m"] {
            let query = format!("sum(rate($calls_total[{range}]))");
            assert_all_near(&values(&source, &query, after).await, after, 1.0, &query);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_range_needs_only_a_short_history() {
    let labels = [("__name__", CALLS), ("service_name", "cart")];
    let old = counter(&labels, 1.0, SWITCH_S - 120..END_S);
    let world = World::with(merged([requests("cart", SWITCH_S..END_S), old]), END_S).await;
    let query = "sum(rate($calls_total[1m]))";
    let after = steps(SWITCH_S + 1, SWITCH_S + 120, 7);
    let found = values(&source(&world, Cutover::FirstSpan), query, after).await;
    assert_all_near(&found, after, 1.0, query);
}

#[tokio::test(start_paused = true)]
async fn a_graph_has_the_values_of_its_instant_queries() {
    let content = [requests("cart", SWITCH_S..END_S), old_calls("cart", 1.0), old_latency("cart")];
    let world = World::with(merged(content), END_S).await;
    let graph = steps(HOUR_S - 600, HOUR_S + 900, 100);
    for query in [
        "sum(rate($calls_total[10m]))",
        "count($calls_total)",
        "histogram_quantile(0.9, sum by (le) (rate($latency_bucket[5m])))",
    ] {
        let mut instants = Vec::new();
        for time in graph.iter() {
            instants.extend(
                values(&source(&world, Cutover::FirstSpan), query, Steps::instant(time)).await,
            );
        }
        super::assert_close(
            &values(&source(&world, Cutover::FirstSpan), query, graph).await,
            &instants,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn quantiles_have_the_old_buckets_before_and_the_fine_ones_after() {
    let world =
        World::with(merged([requests("cart", SWITCH_S..END_S), old_latency("cart")]), END_S).await;
    let source = source(&world, Cutover::FirstSpan);
    for matcher in ["", "service_name='cart'"] {
        let query = format!(
            "histogram_quantile(0.5, sum by (le) (rate($latency_bucket{{{matcher}}}[5m])))"
        );
        let found = values(&source, &query, steps(HOUR_S, HOUR_S + 400, 200)).await;
        assert_eq!(found[0], 192.0);
        assert!((200.0..400.0).contains(&found[1]), "{query}: {found:?}");
        assert!((229.0..251.0).contains(&found[2]), "{query}: {found:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_service_has_its_own_cutover() {
    let content = [
        requests("cart", SWITCH_S..END_S),
        requests("mail", SWITCH_S + 1000..END_S),
        requests("new", 0..END_S),
        merged(["cart", "mail", "legacy"].map(|service| old_calls(service, 1.0))),
    ];
    let source = source(&World::with(merged(content), END_S).await, Cutover::FirstSpan);
    for (query, expected) in [
        (format!("sum(rate({CALLS}[5m]))"), 4.0),
        ("count($calls_total)".into(), 4.0),
        ("count({__name__=~'.*calls_total'})".into(), 4.0),
    ] {
        assert_all_near(
            &values(&source, &query, across_the_seam()).await,
            across_the_seam(),
            expected,
            &query,
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_spans_of_a_rollout_are_hidden_with_a_set_time_and_without() {
    // At first, only one of two pods sends its spans here.
    let content =
        [requests("cart", 1200..END_S), requests("cart", HOUR_S..END_S), old_calls("cart", 2.0)];
    let world = World::with(merged(content), END_S).await;
    let query = format!("sum(rate({CALLS}[5m]))");
    let by_default = source(&world, Cutover::FirstSpan);
    let at_time = source(&world, Cutover::At(time_at(SWITCH_S)));
    for source in [&by_default, &at_time, &OtherCores::without_losses(&at_time)] {
        assert_eq!(ask(source, &query, across_the_seam()).await.warnings, []);
        assert_all_near(
            &values(source, &query, across_the_seam()).await,
            across_the_seam(),
            2.0,
            &query,
        );
        let counts = values(source, &format!("count({CALLS})"), across_the_seam()).await;
        assert_all_near(&counts, across_the_seam(), 1.0, "count");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_span_is_noticed_at_once() {
    let mut world = World::with(old_calls("cart", 1.0), SWITCH_S).await;
    let source = world.source_at(SWITCH_S + 200, Options::default(), views(Cutover::FirstSpan));
    let query = "sum(rate($calls_total[5m]))";
    let now = steps(SWITCH_S + 200, SWITCH_S + 200, 1);
    assert_all_near(&values(&source, query, now).await, now, 1.0, "before");
    world.ship(1, requests("cart", SWITCH_S..SWITCH_S + 200), time_at(SWITCH_S + 200)).await;
    assert_all_near(&values(&source, query, now).await, now, 1.0, "after");
}

#[tokio::test(start_paused = true)]
async fn without_a_cutover_a_name_stays_with_its_stored_series() {
    let world =
        World::with(merged([requests("cart", 0..END_S), old_calls("cart", 3.0)]), END_S).await;
    let source = source(&world, Cutover::Disabled);
    let at = steps(HOUR_S, HOUR_S, 1);
    let answer = ask(&source, CALLS, at).await;
    let instances: Vec<_> =
        matrix(&answer).iter().map(|series| series.labels.get("instance")).collect();
    assert_eq!(instances, [Some("a")]);
    let by_pattern = format!("count({{__name__=~'{CALLS}'}})");
    assert_eq!(values(&source, &by_pattern, at).await, [1.0]);
    for name in ["$calls_total", "traces_spanmetrics_calls_total"] {
        assert_eq!(values(&source, &format!("sum(rate({name}[5m]))"), at).await, [1.0]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_server_and_consumer_spans_of_an_old_system_are_requests() {
    let old_counter = |kind, rate| {
        counter(&[("__name__", CALLS), ("job", "shop/cart"), ("span_kind", kind)], rate, 0..END_S)
    };
    let world = World::with(
        merged([old_counter("SPAN_KIND_SERVER", 1.0), old_counter("SPAN_KIND_CLIENT", 5.0)]),
        END_S,
    )
    .await;
    let source = source(&world, Cutover::FirstSpan);
    let query = "sum(rate($calls_total{service_name='cart', span_nested=''}[5m]))";
    assert_all_near(
        &values(&source, query, across_the_seam()).await,
        across_the_seam(),
        1.0,
        query,
    );
    let only_spans = source.query(QueryOptions::only_spans());
    let found = ask_source(&Engine::default(), &only_spans, query, across_the_seam()).await;
    assert_eq!(floats(&found), [0.0; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_web_ui_includes_the_old_time_and_says_so() {
    let world =
        World::with(merged([requests("cart", SWITCH_S..END_S), old_latency("cart")]), END_S).await;
    let grouping = Grouping::By(vec!["service_name".into()]);
    let request = AggregateRequest {
        tenant: Tenant::default(),
        matchers: parse_selector("llm_traces_span_metrics_latency_bucket").unwrap(),
        steps: steps(END_S, END_S, 1),
        offset: Millis::ZERO,
        function: SampleFunction::Increase { range: Millis::from_mins(100) },
        aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
        only_complete: false,
    };
    let source = source(&world, Cutover::FirstSpan);
    let found = source.query(Default::default()).fine_histograms(&request, true).await.unwrap();
    let [series] = &found.series[..] else { panic!("{found:?}") };
    let slow = series.map_total(|histogram| histogram.calls_above(120.0));
    for (found, expected) in
        [(series.calls[0], 6000.0), (slow, 6000.0), (series.sums[0], 1_500_000.0)]
    {
        assert_all_near(&[found], request.steps, expected, "the overview");
    }
    assert!(found.warnings[0].text.contains("comes from the old system"), "{found:?}");

    // No step has two old samples.
    let steps = steps(HOUR_S - 900, HOUR_S + 900, 10);
    let function = SampleFunction::Increase { range: Millis::from_secs(10) };
    let request = AggregateRequest { steps, function, ..request };
    let found = source.query(Default::default()).fine_histograms(&request, true).await.unwrap();
    assert_all_near(&found.series[0].calls, steps, 10.0, "short steps");
}

#[tokio::test(start_paused = true)]
async fn listings_have_the_labels_that_old_series_get_in_a_view() {
    let labels = [
        ("__name__", "traces_spanmetrics_latency_bucket"),
        ("job", "shop/cart"),
        ("operation", "pay"),
        ("le", "0.128"),
    ];
    let world = World::with(counter(&labels, 1.0, 0..END_S), END_S).await;
    let source = source(&world, Cutover::FirstSpan);
    let name = "llm_traces_span_metrics_latency_bucket";
    for selector in [name.to_owned(), format!("{name}{{span_name='pay'}}")] {
        for (label, expected) in [
            ("__name__", &[name][..]),
            ("service_name", &["cart"]),
            ("job", &["shop/cart"]),
            ("span_name", &["pay"]),
            ("operation", &[]),
            ("le", &["128"]),
        ] {
            assert_eq!(listed(&source, &selector, label).await, expected, "{label} of {selector}");
        }
    }
}
