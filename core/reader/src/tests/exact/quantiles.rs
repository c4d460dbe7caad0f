//! Which queries get true quantiles, and what happens to buckets whose bounds change.

use tributary_model::NativeHistogram;
use tributary_query::Steps;

use super::{
    HOUR_S, World, ask, ask_engine, assert_close, floats, group, like_prometheus, matrix, spans,
    steps, values,
};
use crate::Options;

/// One service whose spans take 20 s to 40 s in each window of an hour. That is beyond the last
/// bound.
async fn slow_service() -> World {
    let window_spans = |end_s| (0..100).map(move |span| (end_s, 20_100 + 200 * span));
    let all = (10..=HOUR_S).step_by(10).flat_map(window_spans);
    World::with(spans(&group("cart", "pay"), all), HOUR_S).await
}

/// The 301 steps of the last 50 minutes.
fn graph() -> Steps {
    steps(600, HOUR_S, 10)
}

#[tokio::test(start_paused = true)]
async fn usual_queries_get_true_quantiles_and_others_those_of_the_classic_buckets() {
    let source = slow_service().await.source();
    for (query, expected) in [
        ("histogram_quantile(0.5, sum by (le) (rate(B[5m])))", 30_000.0),
        (
            "histogram_quantile(90 / 100, (avg(increase(B[1m] offset 1m)) without (span_name)))",
            38_000.0,
        ),
        ("histogram_quantile(0.9, rate(B[5m])) - histogram_quantile(0.5, rate(B[5m]))", 8_000.0),
        ("max_over_time(histogram_fraction(-Inf, 25000, rate(B[5m]))[2m:1m])", 0.25),
        ("histogram_quantile(0.5, sum(rate($latency_seconds[5m])))", 30.0),
        ("histogram_quantile(0.5, sum by (le) (rate(B{le!=\"2\"}[5m])))", 15_000.0),
        ("histogram_quantile(0.5, sum by (le) (irate(B[5m])))", 15_000.0),
        ("histogram_quantile(0.5, max by (le) (rate(B[5m])))", 15_000.0),
    ] {
        let found = values(&source, &query.replace('B', "$latency_bucket"), graph()).await;
        assert_eq!(found.len(), 301, "{query}");
        let is_near = |value: &f64| (value / expected - 1.0).abs() < 0.02;
        assert!(found.iter().all(is_near), "{query}: {}", found[0]);
    }
    let query = "histogram_quantile(0.5, rate($latency_bucket[5m]))";
    let classic = ask_engine(&like_prometheus(), &source, query, graph()).await;
    assert_eq!(floats(&classic), [15_000.0; 301]);
}

#[tokio::test(start_paused = true)]
async fn quantile_needs_fewer_points_than_its_buckets_have_at_all_steps() {
    let world = slow_service().await;
    let small = world.source_with(Options { max_points: 7000, ..Options::default() });
    let query = "histogram_quantile(0.5, rate($latency_bucket[5m]))";
    assert_eq!(values(&small, query, graph()).await, values(&world.source(), query, graph()).await);
}

#[tokio::test(start_paused = true)]
async fn old_data_gets_the_present_bounds() {
    let world = slow_service().await;
    let changed = world.source_with(Options {
        bounds_ns: Some(vec![25_000_000_000, 32_000_000_000]),
        ..Options::default()
    });
    // 32 s is on the grid. 25 s is not, and the nearest bound is 24.68 s.
    let query = "round(sum by (le) (rate($latency_bucket[5m])) * 10)";
    let rates = values(&changed, query, graph()).await;
    assert_eq!(rates, [[100.0; 301], [23.0; 301], [60.0; 301]].concat());
    let query = "histogram_quantile(0.27, rate($latency_bucket[5m]))";
    let usual = values(&world.source(), query, graph()).await[0];
    let moved = values(&changed, query, graph()).await[0] / usual;
    assert!((moved - 1.0).abs() < 1e-4, "{moved}");
}

#[tokio::test(start_paused = true)]
async fn native_histogram_of_an_increase_has_exactly_the_spans_of_its_windows() {
    let sent = [(10, 8000), (20, 1000), (70, 1000), (70, 2000), (80, 8000)];
    let source = World::with(spans(&group("cart", "pay"), sent), 100).await.source();
    for query in ["increase($latency_seconds[1m])", "sum(increase($latency_seconds[1m]))"] {
        let answer = ask(&source, query, steps(75, 75, 1)).await;
        let [series] = matrix(&answer) else { panic!("{answer:?}") };
        let NativeHistogram { schema, count, sum, positive, .. } = &*series.histograms[0].1;
        assert_eq!((*schema, &positive[..]), (3, &[(0, 2.0), (8, 1.0)][..]), "{query}");
        assert_close(&[*count, *sum], &[3.0, 4.0]);
    }
}
