//! Compares the fine histograms, and the quantiles from them, with the spans that were sent.

use std::collections::BTreeMap;

use tributary_model::{GRID_NS, SPAN_WEIGHT};

use super::*;
use crate::source::{AggregateOp, Aggregation, Grouping, MAX_HOLD_MS, SampleFunction};

const BUCKETS: &str = "llm_traces_span_metrics_latency_bucket";

/// The durations in milliseconds and the weights of a service's spans that `rate` covers at a time.
fn covered(history: &History, service: &str, time_ms: i64, range_ms: i64) -> Vec<(u64, u64)> {
    let end_ms = time_ms.min((MIDNIGHT + history.complete_to * WIDTH).max(time_ms - MAX_HOLD_MS));
    let retained = |ms: i64| {
        if history.is_cut_at_midnight && ms <= MIDNIGHT {
            (ms + 59_999).div_euclid(60_000) * 60_000
        } else {
            ms
        }
    };
    let mut spans = Vec::new();
    for burst in history.bursts.iter().filter(|burst| format!("s{}", burst.service) == service) {
        let width = if burst.layout == 2 { 2 * WIDTH } else { WIDTH };
        let first_sample = retained((end_ms - range_ms).div_euclid(width) * width + width);
        let deleted = history.deleted.filter(|(service, ..)| *service == burst.service);
        for (window, ms) in &burst.spans {
            let window_ms = (MIDNIGHT + window * WIDTH).div_euclid(width) * width;
            let is_deleted = deleted.is_some_and(|(_, from, windows)| {
                (from + 1..=from + windows).contains(&((window_ms - MIDNIGHT) / WIDTH))
            });
            if first_sample < retained(window_ms) && retained(window_ms) <= end_ms && !is_deleted {
                spans.push((*ms, burst.weight));
            }
        }
    }
    spans
}

/// Checks the numbers of calls up to some bounds of the grid, which are exact in every layout.
pub(super) async fn compare(
    source: &SpanSeries,
    history: &History,
    steps: Steps,
    range_s: i64,
) -> Result<(), TestCaseError> {
    let request = AggregateRequest {
        tenant: Tenant::default(),
        matchers: vec![Matcher::new(METRIC_NAME, MatchOp::Equal, BUCKETS).expect("valid")],
        steps,
        offset: 0,
        function: SampleFunction::Rate { range_ms: range_s * 1000 },
        aggregation: Some(Aggregation {
            op: AggregateOp::Sum,
            grouping: Grouping::By(vec!["service_name".into()]),
        }),
        only_complete: true,
    };
    let bounds_ms = Vec::from_iter(GRID_NS.iter().step_by(13).map(|ns| *ns as f64 / 1e6));
    for series in
        source.fine_histograms(&request).await.expect("answers").expect("a span metric").series
    {
        let found = series.map_steps(|histogram| {
            Vec::from_iter(bounds_ms.iter().map(|ms| histogram.calls_up_to(*ms)))
        });
        for (time_ms, found) in steps.iter().zip(found) {
            let mut by_duration = BTreeMap::<u64, u64>::new();
            for (ms, weight) in covered(
                history,
                series.labels.get("service_name").expect("kept"),
                time_ms,
                range_s * 1000,
            ) {
                *by_duration.entry(ms).or_default() += weight;
            }
            let up_to = |bound: &f64| {
                by_duration.range(..=*bound as u64).map(|(_, units)| units).sum::<u64>() as f64
                    / SPAN_WEIGHT as f64
            };
            prop_assert_eq!(
                found,
                Vec::from_iter(bounds_ms.iter().map(up_to)),
                "{} at {}",
                series.labels,
                time_ms - MIDNIGHT
            );
        }
    }
    Ok(())
}

/// One service whose spans take 20 s to 40 s in each window of an hour. That is beyond the last
/// bound.
async fn slow_service() -> World {
    let spans = (1..=360)
        .flat_map(|window| (0..100).map(move |span| (window, 20_100 + 200 * span)))
        .collect();
    let burst = Burst { checkpoint_after: false, ..Burst::of(spans) };
    world(&History {
        bursts: vec![burst],
        deleted: None,
        is_cut_at_midnight: false,
        complete_to: 360,
    })
    .await
}

async fn values(engine: &Engine, source: &SpanSeries, query: &str) -> Vec<f64> {
    let steps = Steps { start: MIDNIGHT + 60 * WIDTH, end: MIDNIGHT + 360 * WIDTH, step: WIDTH };
    let answer = engine
        .range(source, &Tenant::default(), &query.replace('B', BUCKETS), steps, &Params::default())
        .await;
    let Value::Matrix(series) = answer.expect("answers").value else { panic!("not a matrix") };
    series.iter().flat_map(|series| &series.points).map(|(_, value)| *value).collect()
}

#[tokio::test(start_paused = true)]
async fn usual_queries_get_true_quantiles_and_others_those_of_prometheus() {
    let source = source(&slow_service().await);
    let engine = Engine::default();
    for (query, expected) in [
        ("histogram_quantile(0.5, sum by (le) (rate(B[5m])))", 30_000.0),
        (
            "histogram_quantile(90 / 100, (avg(increase(B[1m] offset 1m)) without (span_name)))",
            38_000.0,
        ),
        ("histogram_quantile(0.9, rate(B[5m])) - histogram_quantile(0.5, rate(B[5m]))", 8_000.0),
        ("max_over_time(histogram_fraction(-Inf, 25000, rate(B[5m]))[2m:1m])", 0.25),
        ("histogram_quantile(0.5, sum by (le) (rate(B{le!=\"2\"}[5m])))", 15_000.0),
        ("histogram_quantile(0.5, sum by (le) (irate(B[5m])))", 15_000.0),
        ("histogram_quantile(0.5, max by (le) (rate(B[5m])))", 15_000.0),
    ] {
        let values = values(&engine, &source, query).await;
        assert_eq!(values.len(), 301, "{query}");
        assert!(
            values.iter().all(|value| (value / expected - 1.0).abs() < 0.02),
            "{query}: {}",
            values[0]
        );
    }
    let classic =
        Engine::new(crate::Options { fine_quantiles: false, ..crate::Options::default() });
    assert_eq!(
        values(&classic, &source, "histogram_quantile(0.5, rate(B[5m]))").await,
        [15_000.0; 301]
    );
}

#[tokio::test(start_paused = true)]
async fn steps_are_read_in_parts_if_their_buckets_exceed_the_memory() {
    let whole = source(&slow_service().await);
    let engine = Engine::default();
    let small = SpanSeries {
        options: Options { max_points: 7000, parallel_tasks: 1, ..whole.options.clone() },
        ..whole.clone()
    };
    let query = "histogram_quantile(0.5, rate(B[5m]))";
    assert_eq!(values(&engine, &small, query).await, values(&engine, &whole, query).await);
}

#[tokio::test(start_paused = true)]
async fn old_data_gets_the_present_bounds() {
    let usual = source(&slow_service().await);
    let bounds_ns: ConfiguredBounds = Arc::new(|_| Some(vec![25_000_000_000, 32_000_000_000]));
    let changed =
        SpanSeries { options: Options { bounds_ns, ..usual.options.clone() }, ..usual.clone() };
    let engine = Engine::default();
    // 32 s is on the grid. 25 s is not, and the nearest bound is 24.68 s.
    let rates = values(&engine, &changed, "round(sum by (le) (rate(B[5m])) * 10)").await;
    assert_eq!(rates, [[100.0; 301], [23.0; 301], [60.0; 301]].concat());
    let query = "histogram_quantile(0.27, rate(B[5m]))";
    let moved = values(&engine, &changed, query).await[0] / values(&engine, &usual, query).await[0];
    assert!((moved - 1.0).abs() < 1e-4, "{moved}");
}

/// The classic way samples such a series at the narrower width, so its ranges begin up to one
/// window earlier.
fn has_series_of_two_widths(history: &History) -> bool {
    let series_of = |is_wide: bool| {
        let bursts = history.bursts.iter().filter(|burst| (burst.layout == 2) == is_wide);
        Vec::from_iter(bursts.map(|burst| (burst.service, burst.operation)))
    };
    let narrow = series_of(false);
    series_of(true).iter().any(|series| narrow.contains(series))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(16), ..ProptestConfig::default() })]

    #[test]
    fn fine_histograms_have_the_spans_that_rate_covers(history in histories(), questions in prop::collection::vec((questions(), 15..200i64), 6)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            let source = source(&world(&history).await);
            let general = OnlySeries(source.clone());
            let split = HalfElsewhere::of(&source);
            for (Question { steps, .. }, range_s) in questions {
                compare(&source, &history, steps, range_s).await?;
                compare(&split, &history, steps, range_s).await?;
                // Both ways have values for the same series at the same times.
                if has_series_of_two_widths(&history) {
                    continue;
                }
                let query = format!("histogram_quantile(0.9, sum by (le, span_name) (rate({BUCKETS}[{range_s}s]))) > bool 1e99");
                let question = Question { query, steps };
                let [fine, classic] = [ask(&source, &question).await, ask(&general, &question).await];
                prop_assert_eq!(fine.value, classic.value);
            }
            Ok::<_, TestCaseError>(())
        })?;
    }
}
