//! A service cuts over when its spans have taken over (decision 0135).

use std::ops::Range;

use tracing::Instrument;
use tributary_model::{
    Cutover, DeltaSet, Family, Group, HistogramPart, Labels, MetricViews, PEER, SpanKind,
};
use tributary_query::{Steps, WarningKind};
use tributary_store::RetentionCutoffs;

use super::cutover::{CALLS, assert_all_near, counter, old_latency, requests, views};
use super::other_metrics::export;
use super::samples::stored;
use super::{
    DAY_S, HOUR_S, OtherCores, World, ask, floats, group, merged, spans, steps, time_at,
    time_range, values,
};
use crate::Reader;
use crate::tests::{recording, with_service_graph};

const END_S: i64 = 8 * HOUR_S;
const RATE: &str = "sum(rate($calls_total[5m]))";

fn old_calls(per_second: f64, period: Range<i64>) -> DeltaSet {
    counter(&[("__name__", CALLS), ("service_name", "cart")], per_second, period)
}

fn source(world: &World) -> Reader {
    world.source_at(END_S, Default::default(), views(Cutover::FirstSpan))
}

fn all_day() -> Steps {
    steps(600, END_S - 60, 290)
}

#[tokio::test(start_paused = true)]
async fn a_stray_span_hides_nothing_and_the_response_says_that_it_is_not_shown() {
    let content = [requests("cart", HOUR_S..HOUR_S + 1), old_calls(1.0, 0..END_S)];
    let answer = ask(&source(&World::with(merged(content), END_S).await), RATE, all_day()).await;
    assert_all_near(&floats(&answer), all_day(), 1.0, RATE);
    assert_eq!(answer.warnings, []);
    assert!(answer.infos[0].starts_with("the spans of cart are not shown yet"), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn hidden_old_calls_cause_a_warning_wherever_they_are_until_the_spans_are_deleted() {
    // A trial of two hours is long enough to be final.
    let content = [
        requests("cart", HOUR_S..3 * HOUR_S),
        requests("cart", 6 * HOUR_S..END_S),
        old_calls(1.0, 0..END_S),
    ];
    let world = World::with(merged(content), END_S).await;
    let source = source(&world);
    let answer = ask(&source, RATE, all_day()).await;
    let [warning] = &answer.warnings[..] else { panic!("{:?}", answer.warnings) };
    assert_eq!(warning.kind, WarningKind::Advice);
    assert!(warning.text.contains("series of cart are hidden since its cutover"), "{warning}");
    assert_eq!(ask(&source, RATE, steps(7 * HOUR_S, END_S, 60)).await.warnings, []);

    let other_job = ask(&source, "sum(rate($calls_total{job='mail'}[5m]))", all_day()).await;
    assert_eq!(other_job.warnings, []);

    world.delete(1, "{span_name='pay'}", time_range(Some((0, 4 * HOUR_S)))).await;
    let answer = ask(&source, RATE, all_day()).await;
    assert_all_near(&floats(&answer), all_day(), 1.0, "after the delete");
    assert_eq!(answer.warnings, []);
}

#[tokio::test(start_paused = true)]
async fn a_set_time_is_binding_and_a_query_warns_if_it_is_too_early() {
    let content =
        [requests("cart", 0..END_S), requests("cart", 4 * HOUR_S..END_S), old_calls(2.0, 0..END_S)];
    let world = World::with(merged(content), END_S).await;
    let source = world.source_at(END_S, Default::default(), views(Cutover::At(time_at(HOUR_S))));
    let answer = ask(&source, RATE, steps(1800, 5 * HOUR_S + 1800, 9000)).await;
    assert_eq!(floats(&answer), [2.0, 1.0, 2.0]);
    assert!(answer.warnings[0].text.contains("set a later metrics.cutover"), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn an_old_quantile_is_the_same_alone_and_beside_services_that_have_cut_over() {
    let content = [old_latency("cart"), old_latency("mail"), requests("mail", 600..END_S)];
    let source = source(&World::with(merged(content), END_S).await);
    let at = steps(HOUR_S, HOUR_S, 1);
    let p95 = |matcher| {
        let rates = format!("rate($latency_bucket{{{matcher}}}[5m])");
        format!("histogram_quantile(0.95, sum by (service_name, le) ({rates}))")
    };
    let alone = values(&source, &p95("service_name='cart'"), at).await;
    assert_eq!(alone, values(&source, &p95(""), at).await[..1]);
}

#[tokio::test(start_paused = true)]
async fn the_service_graph_counts_each_call_once() {
    const NAME: &str = "traces_service_graph_request_total";
    let dimensions = Labels::from_pairs([(PEER, "db"), ("peer_kind", "database")]);
    let calls = Group {
        family: Family::Dependencies,
        kind: SpanKind::Client,
        dimensions,
        ..group("cart", "query")
    };
    let content = [
        spans(&calls, (4 * HOUR_S..END_S).map(|second| ((second / 10 + 1) * 10, 5))),
        counter(&[("__name__", NAME), ("client", "cart"), ("server", "db")], 1.0, 0..END_S),
    ];
    let world = World::with(merged(content), END_S).await;
    let views = MetricViews { cutover: Cutover::FirstSpan, ..with_service_graph() };
    let source = world.source_at(END_S, Default::default(), views);
    for source in [&source, &OtherCores::without_losses(&source)] {
        let query = format!("sum by (client, server) (rate({NAME}[5m]))");
        assert_all_near(&values(source, &query, all_day()).await, all_day(), 1.0, &query);
    }
}

#[tokio::test(start_paused = true)]
async fn old_series_that_came_as_otlp_deltas_count_once() {
    let labels = [("__name__", CALLS), ("service_name", "cart")];
    let ends_s = (10..=END_S).step_by(10);
    let old = merged(ends_s.map(|end_s| export(&labels, end_s, HistogramPart::Total(10.0))));
    let world = World::with(merged([old, requests("cart", 4 * HOUR_S..END_S)]), END_S).await;
    let source = source(&world);
    for source in [&source, &OtherCores::without_losses(&source)] {
        for query in [RATE, &format!("sum(rate({CALLS}[5m]))")] {
            assert_all_near(&values(source, query, all_day()).await, all_day(), 1.0, query);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cutover_long_ago_is_searched_only_once() {
    let old = old_calls(1.0, -400 * DAY_S - HOUR_S..-400 * DAY_S + 2 * HOUR_S);
    let content = [
        old,
        old_calls(1.0, END_S - HOUR_S..END_S),
        requests("cart", -300 * DAY_S..-300 * DAY_S + 2 * HOUR_S),
        requests("cart", END_S - HOUR_S..END_S),
    ];
    let source = source(&World::with(merged(content), END_S).await);
    let windows_read = async || {
        let recording = recording();
        let now = steps(END_S - 120, END_S - 120, 1);
        assert_eq!(values(&source, RATE, now).instrument(recording.span()).await, [1.0]);
        recording.report().counts.windows
    };
    let with_search = windows_read().await;
    for pause_s in [1, 60, 600] {
        tokio::time::sleep(std::time::Duration::from_secs(pause_s)).await;
        let windows = windows_read().await;
        assert!(2 * windows < with_search, "{windows} of {with_search} after {pause_s} s");
    }
}

#[tokio::test(start_paused = true)]
async fn hourly_rollups_give_the_same_cutover_and_the_same_warning() {
    // A job runs for one hour, and a tenth of its spans are sent here.
    let job = 2 * HOUR_S..3 * HOUR_S;
    let old = (0..END_S).step_by(15).map(|time_s| {
        (time_s, (10.0 * (time_s.clamp(job.start, job.end) - job.start) as f64).into())
    });
    let old = stored(&[("__name__", CALLS), ("service_name", "cart")], old);
    let world = World::with(merged([old, requests("cart", job.clone())]), 2 * DAY_S).await;
    let query = "round(sum(increase($calls_total[7h])), 1000)";
    let at = steps(7 * HOUR_S, 7 * HOUR_S, 1);
    for (stage, cutoff) in [("in windows", time_at(0)), ("in hours", time_at(DAY_S))] {
        let cutoffs = RetentionCutoffs { raw: cutoff, minutes: cutoff, ..Default::default() };
        world.set_retention("default", cutoffs).await;
        let source = |cutover| world.source_at(2 * DAY_S, Default::default(), views(cutover));
        let answer = ask(&source(Cutover::FirstSpan), query, at).await;
        assert_eq!((floats(&answer), answer.warnings), (vec![36_000.0], vec![]), "{stage}");
        let during = steps(job.start + 1200, job.start + 2400, 60);
        let answer = ask(&source(Cutover::At(time_at(0))), RATE, during).await;
        assert_eq!(answer.warnings.len(), 1, "{stage}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_without_overlap_shows_its_spans_from_the_first_minute_on() {
    let switch_s = END_S - 60;
    // By chance, the first minute has fewer calls than those before it.
    let content = [old_calls(1.2, 0..switch_s), requests("cart", switch_s..END_S)];
    let source = source(&World::with(merged(content), END_S).await);
    let last_minute = values(&source, "sum(increase($calls_total[1m]))", steps(END_S, END_S, 1));
    assert_eq!(last_minute.await, [60.0]);
}
