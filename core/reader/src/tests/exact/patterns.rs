//! A pattern selects the same series as the metric names that it matches, or the response says
//! which names were left out.

use tributary_model::{Cutover, METRIC_NAME, MetricNames, MetricViews};

use super::cutover::{CALLS, counter, requests, views};
use super::{HOUR_S, OtherCores, World, ask, floats, group, matrix, merged, spans, steps};

async fn world() -> World {
    World::with(spans(&group("cart", "pay"), [(60, 250); 3]), 600).await
}

#[tokio::test(start_paused = true)]
async fn a_pattern_of_one_name_finds_that_name_in_any_view() {
    let names = MetricNames { bare: true, namespaces: vec!["shop".into()], ..Default::default() };
    let source = world().await.source_with_views(MetricViews { names, ..Default::default() });
    for name in [
        "$calls_total",
        "$seen_spans_total",
        "traces_spanmetrics_latency_count",
        "traces_span_metrics_duration_seconds_count",
        "calls_total",
        "shop_calls_total",
    ] {
        let by_name = ask(&source, name, steps(300, 300, 1)).await;
        assert_eq!(floats(&by_name), [3.0], "{name}");
        for pattern in [format!("{name}|up"), format!("({name})+")] {
            let query = format!("{{__name__=~'{pattern}'}}");
            let by_pattern = ask(&source, &query, steps(300, 300, 1)).await;
            assert_eq!(matrix(&by_pattern), matrix(&by_name), "{pattern}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_pattern_reads_the_same_spans_under_one_name_and_names_the_other() {
    let source = world().await.source();
    let query = "{__name__=~'traces_span_?metrics_calls_total'}";
    let answer = ask(&source, query, steps(300, 300, 1)).await;
    assert_eq!(floats(&answer), [3.0]);
    assert!(answer.infos[0].ends_with("span metrics traces_spanmetrics_calls_total"), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_for_all_names_has_the_old_series_once_under_their_own_name() {
    let old = counter(&[(METRIC_NAME, CALLS), ("service_name", "cart")], 1.0, 0..HOUR_S);
    let world = World::with(merged([old, spans(&group("mail", "send"), [(60, 1)])]), HOUR_S).await;
    let source = world.source_with_views(views(Cutover::FirstSpan));
    for source in [&source, &OtherCores::without_losses(&source)] {
        let answer = ask(source, "{service_name='cart'}", steps(300, 300, 1)).await;
        let names: Vec<_> =
            matrix(&answer).iter().map(|series| series.labels.get(METRIC_NAME)).collect();
        assert_eq!(names, [Some(CALLS)]);
    }
}

#[tokio::test(start_paused = true)]
async fn old_series_count_once_if_their_name_and_their_labels_are_of_different_views() {
    let labels = [(METRIC_NAME, "traces_spanmetrics_calls_total"), ("service_name", "cart")];
    let content = [counter(&labels, 1.0, 0..2 * HOUR_S), requests("cart", HOUR_S..2 * HOUR_S)];
    let world = World::with(merged(content), 2 * HOUR_S).await;
    let source = world.source_with_views(views(Cutover::FirstSpan));
    let query = "round(sum(rate({__name__=~'.*calls_total', service_name='cart'}[5m])))";
    assert_eq!(floats(&ask(&source, query, steps(1800, 5400, 3600)).await), [1.0, 1.0]);
}
