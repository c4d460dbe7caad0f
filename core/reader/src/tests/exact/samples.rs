//! Tests that functions and aggregations of stored samples are the same when the shards compute
//! them as when the engine does (decision 0081).

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use tributary_model::{
    DeltaSet, Labels, METRIC_NAME, NativeHistogram, SampleValue, SeriesContent, SeriesId, Tenant,
};
use tributary_query::{Engine, Optimization, Params, Steps};

use super::properties::{config, run};
use super::{
    HOUR_S, OtherCores, World, ask, assert_close, group, merged, spans, steps, time_at, values,
};
use crate::{Options, Reader};

/// A stored series whose samples are given with their times in seconds.
pub(super) fn stored(
    labels: &[(&str, &str)],
    samples: impl IntoIterator<Item = (i64, SampleValue)>,
) -> DeltaSet {
    let tenant = Tenant::default();
    let labels = Labels::from_pairs(labels.iter().copied());
    let points = samples.into_iter().map(|(time_s, value)| (time_at(time_s), value)).collect();
    let mut content = DeltaSet::default();
    let id = SeriesId::from_labels(&tenant, &labels);
    content.tenant(&tenant).samples.insert(id, SeriesContent { labels, points });
    content
}

fn histogram() -> SampleValue {
    SampleValue::from(&"{{count:1 buckets:[1]}}".parse::<NativeHistogram>().unwrap())
}

/// Sample values. Most of them are floats whose sums have to be rounded.
fn value() -> impl Strategy<Value = SampleValue> {
    let extreme = vec![0.0, -0.0, 1e100, -1e100, 1e-300, f64::MAX, f64::INFINITY, f64::NAN];
    prop_oneof![
        40 => (0.0..1000.0f64).prop_map(SampleValue::from),
        2 => select(extreme).prop_map(SampleValue::from),
        3 => Just(SampleValue::STALE),
    ]
}

/// Series of two metrics, and a few that keep the shards from computing some queries.
fn content() -> impl Strategy<Value = DeltaSet> {
    let labels = (select(vec!["work_total", "level"]), 0..4u8, 0..8u8);
    btree_map(labels, btree_map(0..600i64, value(), 1..25), 1..50).prop_map(|all| {
        let series = all.into_iter().map(|((name, job, pod), samples)| {
            let [job, pod] = [job, pod].map(|number| number.to_string());
            stored(&[(METRIC_NAME, name), ("job", &job), ("pod", &pod)], samples)
        });
        let counter = || [(100, SampleValue::from(1.0)), (200, SampleValue::from(5.0))];
        let histograms = [(100, histogram()), (200, histogram())];
        merged(series.chain([
            stored(&[(METRIC_NAME, "work_total"), ("job", "native")], histograms),
            stored(&[(METRIC_NAME, "level"), ("job", "typed"), ("__type__", "gauge")], counter()),
            stored(&[(METRIC_NAME, "level"), ("job", "typed")], counter()),
            stored(&[(METRIC_NAME, "level"), ("service_name", "cart")], counter()),
            spans(&group("cart", "pay"), [(150, 3)]),
        ]))
    })
}

fn query() -> impl Strategy<Value = String> {
    let selector = select(vec![
        r#"work_total{job!="native"}"#,
        r#"work_total{job=~"[01]"}"#,
        r#"level{job!="typed"}"#,
        r#"level{pod="3"}"#,
        "work_total",
        "level",
        r#"{job="1"}"#,
        r#"{service_name="cart"}"#,
        "missing",
    ]);
    let function = select(vec![
        "S M",
        "timestamp(S M)",
        "rate(S[2m] M)",
        "rate(S[45s] M)",
        "increase(S[5m] M)",
        "delta(S[3m] M)",
        "irate(S[3m] M)",
        "resets(S[3m] M)",
        "deriv(S[3m] M)",
        "avg_over_time(S[1m] M)",
        "last_over_time(S[1m] M)",
        "count_over_time(S[1h] M)",
    ]);
    let modifier =
        select(vec!["", "", "offset 70s", "offset -1m", "@ end()", "@ start() offset 9s"]);
    let operator = select(vec!["", "sum", "sum", "avg", "min", "max", "count", "group"]);
    let grouping =
        select(vec!["", "by (job)", "by (__name__, pod)", "without (pod)", "without ()"]);
    (selector, function, modifier, operator, grouping).prop_map(
        |(selector, function, modifier, operator, grouping)| {
            let operand = function.replace('M', modifier).replace('S', selector);
            if operator.is_empty() { operand } else { format!("{operator} {grouping} ({operand})") }
        },
    )
}

fn times() -> impl Strategy<Value = Steps> {
    (0..700i64, 0..12i64, 1..90i64)
        .prop_map(|(start_s, more, step_s)| steps(start_s, start_s + more * step_s, step_s))
}

/// The result with its annotations, or the error. The text has all digits of each float.
async fn outcome(source: &Reader, query: &str, steps: Steps) -> String {
    outcome_without(&[], source, query, steps).await
}

async fn outcome_without(
    disabled: &[Optimization],
    source: &Reader,
    query: &str,
    steps: Steps,
) -> String {
    let disabled_optimizations = disabled.to_vec();
    let engine =
        Engine::new(tributary_query::Options { disabled_optimizations, ..Default::default() });
    let source = source.query(Default::default());
    let answer = engine.range(&source, &Tenant::default(), query, steps, &Params::default()).await;
    match answer {
        Ok(answer) => format!("{:?}", (answer.value, answer.warnings, answer.infos)),
        Err(error) => error.to_string(),
    }
}

async fn check_every_way(content: DeltaSet, queries: &[(String, Steps)]) -> Result<(), String> {
    let world = World::with(content, HOUR_S).await;
    let with_tasks =
        |parallel_tasks| world.source_with(Options { parallel_tasks, ..Options::default() });
    // With this limit, a page has one series or a few.
    let small_pages = Options { parallel_tasks: 8, max_points: 20_000, ..Options::default() };
    let ways = [
        ("with one task", with_tasks(1)),
        ("with small pages", world.source_with(small_pages)),
        ("with other nodes", OtherCores::without_losses(&with_tasks(3))),
    ];
    for stage in ["in the head", "in the tables"] {
        for (query, steps) in queries {
            let expected =
                outcome_without(&Optimization::ALL, &world.source(), query, *steps).await;
            for (way, source) in &ways {
                let found = outcome(source, query, *steps).await;
                if found != expected {
                    return Err(format!("{query} at {steps:?} {way}, {stage}: {found} {expected}"));
                }
            }
        }
        world.compact().await;
    }
    Ok(())
}

proptest! {
    #![proptest_config(config(8))]

    #[test]
    fn shards_and_engine_agree_bit_for_bit(
        content in content(),
        queries in vec((query(), times()), 30),
    ) {
        run(check_every_way(content, &queries))?;
    }
}

/// Counters of three jobs, which rise by one a second and have a sample every 10 s for an hour.
fn counters(series: usize) -> DeltaSet {
    merged((0..series).map(|number| {
        let [job, pod] = [number % 3, number].map(|number| number.to_string());
        let samples = (0..=360).map(|nth| (nth * 10, SampleValue::from(nth as f64 * 10.0)));
        stored(&[(METRIC_NAME, "work_total"), ("job", &job), ("pod", &pod)], samples)
    }))
}

#[tokio::test(start_paused = true)]
async fn limit_applies_to_the_result_and_not_to_all_samples_that_were_read() {
    let world = World::with(counters(150), HOUR_S).await;
    // The series have 54,150 samples.
    let source = world.source_with(Options { max_points: 5000, ..Options::default() });
    let at = steps(120, HOUR_S, 60);
    let query = "sum by (job) (rate(work_total[1m]))";
    let refusal = outcome_without(&[Optimization::PushFunction], &source, query, at).await;
    assert!(refusal.contains("reads too much"), "{refusal}");
    for source in [OtherCores::losing_requests(&source), source] {
        assert_close(&values(&source, query, at).await, &[50.0; 3 * 59]);
        let refusal = outcome(&source, "sum by (pod) (rate(work_total[1m]))", at).await;
        assert!(refusal.contains("reads too much"), "{refusal}");
    }
}

#[tokio::test(start_paused = true)]
async fn metrics_whose_series_collide_without_their_names_are_an_error_in_any_shards() {
    let metric_series = |name: &str| {
        let samples = [(10, SampleValue::from(1.0)), (20, SampleValue::from(2.0))];
        stored(&[(METRIC_NAME, name), ("job", "a")], samples)
    };
    let names: Vec<_> = (0..8).map(|number| format!("m{number}")).collect();
    let source =
        World::with(merged(names.iter().map(|name| metric_series(name))), 60).await.source();
    for source in [OtherCores::losing_requests(&source), source] {
        for other in &names[1..] {
            let query = format!(r#"sum(rate({{__name__=~"m0|{other}"}}[1m]))"#);
            let error = outcome(&source, &query, steps(30, 30, 1)).await;
            assert_eq!(error, "vector cannot contain metrics with the same labelset");
        }
        let answer = ask(&source, "sum(rate(m1[1m]))", steps(30, 30, 1)).await;
        assert!(matches!(&answer.infos[..], [info] if info.contains("not be a counter")));
    }
}
