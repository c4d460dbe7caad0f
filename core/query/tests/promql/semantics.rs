//! Tests of query semantics: times, staleness, completeness, extrapolation, matching and limits.

use std::time::Duration;

use crate::support::MemorySource;
use tributary_model::{Labels, NativeHistogram, SampleValue, Tenant};
use tributary_query::source::Series;
use tributary_query::{Engine, Error, MemoryCheck, Options, Params, QueryResult, Steps, Value};
use tributary_runtime::Budget;
use tributary_time::{Millis, Timestamp};

const STALE: f64 = f64::from_bits(SampleValue::STALE_BITS);

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_secs(seconds)
}

/// Series written as `name{label="value"}`, with samples at `(seconds, value)`.
fn source_with(series: &[(&str, &[(i64, f64)])]) -> MemorySource {
    complete(series, None)
}

fn complete(series: &[(&str, &[(i64, f64)])], complete_to: Option<i64>) -> MemorySource {
    let source = MemorySource::default();
    for (text, samples) in series {
        let samples = samples.iter().map(|&(seconds, value)| (at(seconds), value));
        source.add(labels(text), samples.collect(), complete_to.map(at));
    }
    source
}

fn labels(text: &str) -> Labels {
    let selector = tributary_query::parse_selector(text).expect("a selector");
    Labels::from_pairs(selector.iter().map(|matcher| (matcher.name(), matcher.value())))
}

async fn instant(source: &MemorySource, query: &str, seconds: i64) -> Result<QueryResult, Error> {
    let tenant = Tenant::default();
    let params = Params::default();
    Engine::default().instant(source, &tenant, query, at(seconds), &params).await
}

async fn range(
    source: &MemorySource,
    query: &str,
    seconds: (i64, i64, i64),
) -> Result<QueryResult, Error> {
    let (start, end, step) = seconds;
    let steps = Steps { start: at(start), end: at(end), step: Millis::from_secs(step) };
    Engine::default().range(source, &Tenant::default(), query, steps, &Params::default()).await
}

/// The value of the only series, if there is one.
async fn value(source: &MemorySource, query: &str, seconds: i64) -> Option<f64> {
    match instant(source, query, seconds).await.expect(query).value {
        Value::Scalar(_, value) => Some(value),
        Value::Vector(samples) => {
            assert!(samples.len() <= 1, "{query}: {samples:?}");
            samples.first().map(|sample| sample.value)
        }
        other => panic!("{query}: {other:?}"),
    }
}

/// Each series as `labels value value …`, with `-` where it has none.
async fn rows(source: &MemorySource, query: &str, seconds: (i64, i64, i64)) -> Vec<String> {
    let Value::Matrix(matrix) = range(source, query, seconds).await.expect(query).value else {
        panic!("not a matrix");
    };
    let (start, end, step) = seconds;
    matrix
        .iter()
        .map(|series| {
            let times = (start..=end).step_by(step as usize);
            let cells = times.map(|t| {
                let point = series.points.iter().find(|(time, _)| *time == at(t));
                point.map_or("-".to_owned(), |(_, value)| value.to_string())
            });
            format!("{} {}", series.labels, cells.collect::<Vec<_>>().join(" "))
        })
        .collect()
}

async fn error(source: &MemorySource, query: &str) -> String {
    instant(source, query, 60).await.expect_err(query).to_string()
}

#[tokio::test]
async fn lookback_excludes_its_left_end() {
    let source = source_with(&[("a", &[(100, 7.0)])]);
    assert_eq!(value(&source, "a", 99).await, None);
    assert_eq!(value(&source, "a", 100).await, Some(7.0));
    assert_eq!(value(&source, "a", 399).await, Some(7.0));
    assert_eq!(value(&source, "a", 400).await, None);
}

#[tokio::test]
async fn ranges_exclude_their_left_end() {
    let source = source_with(&[("a", &[(0, 1.0), (60, 2.0), (120, 4.0)])]);
    assert_eq!(value(&source, "delta(a[1m])", 120).await, None);
    assert_eq!(value(&source, "delta(a[61s])", 120).await, Some(2.0 * 61.0 / 60.0));
}

#[tokio::test]
async fn offsets_move_the_evaluation_time_back_and_ahead() {
    let source = source_with(&[("a", &[(0, 1.0), (60, 2.0), (120, 3.0)])]);
    assert_eq!(value(&source, "a offset 1m", 120).await, Some(2.0));
    assert_eq!(value(&source, "a offset -1m", 60).await, Some(3.0));
    assert_eq!(value(&source, "increase(a[90s] offset 1m)", 120).await, Some(1.5));
}

#[tokio::test]
async fn a_stale_marker_ends_a_series_until_its_next_sample() {
    let source = source_with(&[("a", &[(0, 1.0), (10, STALE), (20, 3.0)])]);
    assert_eq!(rows(&source, "a", (0, 30, 10)).await, [r#"{__name__="a"} 1 - 3 3"#]);
    // Within a range it is no sample at all.
    assert_eq!(value(&source, "delta(a[25s])", 20).await, Some(2.0 * 25.0 / 20.0));
}

#[tokio::test]
async fn a_series_is_taken_as_of_its_completeness() {
    // The completeness time is 100 s, so the data after it is still growing.
    let samples: &[(i64, f64)] = &[(80, 8.0), (90, 9.0), (100, 10.0), (110, 10.5)];
    let incomplete = complete(&[("a", samples)], Some(100));
    let expected = [r#"{__name__="a"} 9 10 10 10"#];
    assert_eq!(rows(&incomplete, "a", (90, 120, 10)).await, expected);
    // The whole window of a range shifts with it.
    let query = "increase(a[30s])";
    let at_completeness = value(&incomplete, query, 100).await;
    assert_eq!(at_completeness, Some(3.0));
    assert_eq!(value(&incomplete, query, 130).await, at_completeness);
    // An offset is taken first.
    assert_eq!(value(&incomplete, "a offset 20s", 110).await, Some(9.0));
    // The result's time stays the evaluation time.
    let answer = instant(&incomplete, "a", 120).await.expect("answers");
    let Value::Vector(vector) = answer.value else { panic!("not a vector") };
    assert_eq!(vector[0].time, at(120));
}

#[tokio::test]
async fn a_series_is_held_for_a_minute_at_most() {
    let incomplete = complete(&[("a", &[(100, 1.0), (130, 2.0)])], Some(100));
    assert_eq!(value(&incomplete, "a", 160).await, Some(1.0));
    assert_eq!(value(&incomplete, "a", 189).await, Some(1.0));
    assert_eq!(value(&incomplete, "a", 190).await, Some(2.0));
    // Lookback counts from where the evaluation stepped back to.
    assert_eq!(value(&incomplete, "a", 489).await, Some(2.0));
    assert_eq!(value(&incomplete, "a", 490).await, None);
}

#[tokio::test]
async fn the_raw_edge_can_be_asked_for() {
    let incomplete = complete(&[("a", &[(100, 1.0), (110, 1.5)])], Some(100));
    let params = Params { latency_offset_zero: true };
    let engine = Engine::default();
    let tenant = Tenant::default();
    let answer = engine.instant(&incomplete, &tenant, "a", at(110), &params).await;
    let Value::Vector(vector) = answer.expect("answers").value else { panic!("not a vector") };
    assert_eq!(vector[0].value, 1.5);
}

#[tokio::test]
async fn complete_and_plain_series_stand_side_by_side() {
    let source = complete(&[("a", &[(100, 1.0), (110, 2.0)])], Some(100));
    source.add(labels("b"), vec![(at(100), 10.0), (at(110), 20.0)], None);
    assert_eq!(value(&source, "a + ignoring() b", 110).await, Some(21.0));
}

#[tokio::test]
async fn a_burst_at_the_birth_of_a_series_counts_exactly() {
    let source = source_with(&[("calls_total", &[(590, 0.0), (600, 10.0)])]);
    assert_eq!(value(&source, "increase(calls_total[5m])", 600).await, Some(10.0));
    assert_eq!(value(&source, "rate(calls_total[5m])", 600).await, Some(10.0 / 300.0));
}

#[tokio::test]
async fn counters_that_begin_anew_lose_nothing() {
    let samples = [(0, 10.0), (60, 20.0), (120, 5.0), (180, 15.0), (240, 3.0)];
    let source = source_with(&[("a_total", &samples)]);
    // 10 up, 5 after the first fall, 10 up, 3 after the second: 28 in 240 s; the window reaches 1 s
    // further back.
    let expected = 28.0 * (241.0 / 240.0);
    assert_eq!(value(&source, "increase(a_total[241s])", 240).await, Some(expected));
    assert_eq!(value(&source, "delta(a_total[241s])", 240).await, Some(-7.0 * (241.0 / 240.0)));
}

#[tokio::test]
async fn a_counter_is_not_stretched_to_before_zero() {
    // The counter would have been zero 5 s before its first sample, which lies 10 s into the
    // window.
    let source = source_with(&[("a_total", &[(10, 5.0), (20, 15.0), (30, 25.0)])]);
    assert_eq!(value(&source, "increase(a_total[30s])", 30).await, Some(25.0));
}

#[tokio::test]
async fn names_go_where_the_value_is_no_longer_the_metric() {
    let source = source_with(&[(r#"a{x="1"}"#, &[(0, 2.0)])]);
    let first = async |query: &str| rows(&source, query, (0, 0, 1)).await.join(";");
    assert_eq!(first("a > 1").await, r#"{__name__="a",x="1"} 2"#);
    assert_eq!(first("1 < a").await, r#"{__name__="a",x="1"} 2"#);
    assert_eq!(first("a >bool 1").await, r#"{x="1"} 1"#);
    assert_eq!(first("a * 2").await, r#"{x="1"} 4"#);
    assert_eq!(first("-a").await, r#"{x="1"} -2"#);
    assert_eq!(first("a + a").await, r#"{x="1"} 4"#);
    assert_eq!(first("a == a").await, r#"{__name__="a",x="1"} 2"#);
    assert_eq!(first("a == on(x) a").await, r#"{x="1"} 2"#);
    assert_eq!(first("sum by (__name__) (a)").await, r#"{__name__="a"} 2"#);
    assert_eq!(first("sum without (x) (a)").await, "{} 2");
    assert_eq!(first("vector(3) - 2 ^ 2 % 3").await, "{} 2");
}

#[tokio::test]
async fn rows_that_lose_what_tells_them_apart_are_an_error() {
    let both = source_with(&[("a", &[(0, 1.0), (60, 1.0)]), ("b", &[(60, 1.0)])]);
    let query = r#"{__name__=~"a|b"} + 1"#;
    assert_eq!(error(&both, query).await, "vector cannot contain metrics with the same labelset");
    // Where they never meet, they are one.
    let taking_turns = source_with(&[("a", &[(0, 1.0), (10, STALE)]), ("b", &[(20, 5.0)])]);
    assert_eq!(rows(&taking_turns, query, (0, 20, 10)).await, ["{} 2 - 6"]);
    assert_eq!(rows(&taking_turns, "-(a or b)", (0, 20, 10)).await, ["{} -1 - -5"]);
}

#[tokio::test]
async fn matching_is_one_to_one_or_an_error() {
    let source = source_with(&[
        (r#"a{x="1"}"#, &[(60, 6.0)]),
        (r#"b{x="1",y="1"}"#, &[(60, 2.0)]),
        (r#"b{x="1",y="2"}"#, &[(60, 3.0)]),
    ]);
    assert_eq!(
        error(&source, "a / on(x) b").await,
        "found duplicate series for the match group {x=\"1\"} on the right hand-side of the \
         operation: [{__name__=\"b\", x=\"1\", y=\"2\"}, {__name__=\"b\", x=\"1\", y=\"1\"}];\
         many-to-many matching not allowed: matching labels must be unique on one side"
    );
    assert_eq!(
        error(&source, "b / on(x) a").await,
        "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)"
    );
    assert_eq!(value(&source, r#"a / ignoring(y) b{y="1"}"#, 60).await, Some(3.0));
    assert_eq!(value(&source, "a / b", 60).await, None);
    // Nothing on the left: nothing to be ambiguous about.
    assert_eq!(value(&source, "missing / on(x) b", 60).await, None);
    // Only one of the two passes the filter.
    assert_eq!(value(&source, "b > on(x) (a - 4)", 60).await, Some(3.0));
}

#[tokio::test]
async fn matching_goes_on_after_duplicates_that_had_nothing_on_the_left() {
    let source = source_with(&[
        ("total", &[(60, 20.0)]),
        (r#"part{pod="old"}"#, &[(0, 1.0), (30, STALE)]),
        (r#"part{pod="new"}"#, &[(0, 2.0), (60, 4.0)]),
    ]);
    assert_eq!(rows(&source, "total / ignoring(pod) part", (0, 60, 60)).await, ["{} - 5"]);
}

#[tokio::test]
async fn series_that_take_turns_match_one_to_one() {
    let source = source_with(&[
        ("total", &[(0, 10.0), (60, 20.0)]),
        (r#"part{pod="old"}"#, &[(0, 1.0), (30, STALE)]),
        (r#"part{pod="new"}"#, &[(60, 4.0)]),
    ]);
    assert_eq!(rows(&source, "part / ignoring(pod) total", (0, 60, 60)).await, ["{} 0.1 0.2"]);
    assert_eq!(rows(&source, "total / ignoring(pod) part", (0, 60, 60)).await, ["{} 10 5"]);
}

#[tokio::test]
async fn vectors_are_sets_of_what_they_match_on() {
    let source = source_with(&[
        (r#"a{x="1"}"#, &[(0, 1.0)]),
        (r#"a{x="2"}"#, &[(0, 2.0)]),
        (r#"b{x="2"}"#, &[(0, 3.0), (60, 3.0)]),
        (r#"b{x="3"}"#, &[(0, 4.0)]),
    ]);
    let first = async |query: &str| rows(&source, query, (0, 0, 1)).await.join(";");
    assert_eq!(first("a and b").await, r#"{__name__="a",x="2"} 2"#);
    assert_eq!(first("a unless b").await, r#"{__name__="a",x="1"} 1"#);
    let union = r#"{__name__="a",x="1"} 1;{__name__="a",x="2"} 2;{__name__="b",x="3"} 4"#;
    assert_eq!(first("a or b").await, union);
    assert_eq!(first("missing or vector(0)").await, "{} 0");
    assert_eq!(first("sum(a) or vector(0)").await, "{} 3");
}

#[tokio::test]
async fn quantiles_come_of_grouped_rates() {
    let bucket = |le: &str| format!(r#"x_bucket{{le="{le}",pod="p"}}"#);
    let low = bucket("1");
    let high = bucket("2.0");
    let infinite = bucket("+Inf");
    let source = source_with(&[
        (&low, &[(0, 0.0), (60, 10.0)]),
        (&high, &[(0, 0.0), (60, 20.0)]),
        (&infinite, &[(0, 0.0), (60, 20.0)]),
    ]);
    let query = "histogram_quantile(0.75, sum by (le) (rate(x_bucket[2m])))";
    assert_eq!(value(&source, query, 60).await, Some(1.5));
    let answer = instant(&source, "histogram_quantile(2, x_bucket)", 60).await.expect("answers");
    assert_eq!(
        answer.warnings,
        [tributary_query::Warning::advice(
            "PromQL warning: quantile value should be between 0 and 1, got 2"
        )]
    );
}

#[tokio::test]
async fn rates_of_what_may_be_no_counter_are_told() {
    let source = source_with(&[("temperature", &[(0, 1.0), (60, 2.0)])]);
    let answer = instant(&source, "rate(temperature[2m])", 60).await.expect("answers");
    assert_eq!(
        answer.infos,
        ["PromQL info: metric might not be a counter, name does not end in \
          _total/_sum/_count/_bucket: \"temperature\""]
    );
}

#[tokio::test]
async fn instant_queries_answer_every_type() {
    let source = source_with(&[("a", &[(0, 1.0), (30, STALE), (60, 2.0)])]);
    let answer = async |query: &str| instant(&source, query, 60).await.expect(query).value;
    assert_eq!(answer("1 + time()").await, Value::Scalar(at(60), 61.0));
    assert_eq!(answer("2 >bool 1").await, Value::Scalar(at(60), 1.0));
    assert_eq!(answer("('text')").await, Value::String(at(60), "text".into()));
    let Value::Matrix(matrix) = answer("a[2m]").await else { panic!("not a matrix") };
    assert_eq!(matrix[0].points, [(at(0), 1.0), (at(60), 2.0)]);
}

#[tokio::test]
async fn range_queries_answer_numbers_only() {
    let source = source_with(&[]);
    for (query, name) in [("a[5m]", "range vector"), ("'text'", "string")] {
        let e = range(&source, query, (0, 60, 10)).await.expect_err(query);
        let text = format!(
            "invalid expression type \"{name}\" for range query, must be Scalar or instant Vector"
        );
        assert_eq!((e.to_string(), e.error_type().as_str()), (text, "bad_data"));
    }
    let e = range(&source, "1", (0, 11_001, 1)).await.expect_err("too many points");
    assert!(e.to_string().starts_with("exceeded maximum resolution of 11,000 points"));
}

#[tokio::test]
async fn large_queries_are_cut_short() {
    let source = source_with(&[("a", &[(0, 1.0)])]);
    let options = Options { max_samples: 100, ..Options::default() };
    let steps = Steps { start: at(0), end: at(200), step: Millis::SECOND };
    let tenant = Tenant::default();
    let params = Params::default();
    let answer = Engine::new(options).range(&source, &tenant, "a", steps, &params).await;
    let e = answer.expect_err("too many samples");
    assert_eq!(e.error_type().as_str(), "execution");
    assert!(e.to_string().contains("exceed the limit of 100"), "{e}");
}

#[tokio::test]
async fn sorted_results_stay_sorted_when_their_values_are_scaled() {
    let series: [(&str, &[(i64, f64)]); 3] = [
        (r#"x{i="a"}"#, &[(60, 2.0)]),
        (r#"x{i="b"}"#, &[(60, 3.0)]),
        (r#"x{i="c"}"#, &[(60, 1.0)]),
    ];
    let source = source_with(&series);
    for (query, order) in [
        ("sort_desc(x) * 10 > 0", "bac"),
        ("round(topk(2, x))", "ba"),
        ("-sort(x)", "cab"),
        ("sort(x) / -2", "cab"),
        (r#"label_replace(sort(x), "j", "$1", "i", "(.*)")"#, "cab"),
        ("sort(x) + x", "abc"),
    ] {
        let Value::Vector(samples) = instant(&source, query, 60).await.expect(query).value else {
            panic!("{query}: no vector");
        };
        let found: String = samples.iter().filter_map(|sample| sample.labels.get("i")).collect();
        assert_eq!(found, order, "{query}");
    }
}

#[tokio::test]
async fn subqueries_with_very_many_steps_are_refused_before_they_take_memory() {
    let source = source_with(&[("a", &[(0, 1.0)])]);
    for query in ["count_over_time(vector(1)[100y:1ms])", "max_over_time(a[30d:1ms])"] {
        assert!(error(&source, query).await.contains("exceed the limit"), "{query}");
    }
}

#[tokio::test]
async fn the_side_with_one_series_is_only_checked_where_the_other_has_values() {
    let source = source_with(&[("a", &[(0, 1.0)])]);
    let twice = r#"(label_replace(a, "b", "1", "", "") or label_replace(a, "b", "2", "", ""))"#;
    let rows = rows(&source, &format!("nope * on() group_left(b) {twice}"), (0, 10, 10)).await;
    assert!(rows.is_empty(), "{rows:?}");
    let found = error(&source, &format!("a * on() group_left(b) {twice}")).await;
    assert!(found.contains("found duplicate series"), "{found}");
}

#[tokio::test]
async fn the_limit_covers_all_subqueries_of_a_query() {
    let options = Options { max_samples: 3_000, ..Options::default() };
    let engine = Engine::new(options);
    let source = source_with(&[]);
    let tenant = Tenant::default();
    let params = Params::default();
    let subquery = "sum_over_time(vector(1)[200s:1s])";
    let ask = async |query: &str| engine.instant(&source, &tenant, query, at(60), &params).await;
    assert!(ask(subquery).await.is_ok());
    let e = ask(&[subquery; 5].join(" + ")).await.expect_err("too many samples");
    assert!(e.to_string().contains("exceed the limit of 3000"), "{e}");
}

#[tokio::test]
async fn a_large_allocation_is_checked_before_it_is_made() {
    let memory =
        MemoryCheck::new(|bytes| if bytes > 1 << 20 { Err("no memory".into()) } else { Ok(()) });
    let options = Options { memory, ..Options::default() };
    let engine = Engine::new(options);
    let source = source_with(&[]);
    let tenant = Tenant::default();
    let params = Params::default();
    let ask = async |query: &str| engine.instant(&source, &tenant, query, at(60), &params).await;
    assert!(ask("sum_over_time(vector(1)[200s:1s])").await.is_ok());
    let e = ask("sum_over_time(vector(1)[1000000s:1s])").await.expect_err("memory is short");
    assert!(e.to_string().contains("no memory"), "{e}");
}

#[tokio::test]
async fn a_repeated_histogram_counts_once_unless_each_repetition_is_returned() {
    let positive = (0..100).map(|index| (index, 1.0)).collect();
    let histogram = NativeHistogram { count: 100.0, positive, ..NativeHistogram::default() };
    let value = SampleValue::from(&histogram);
    let points: Vec<_> = (1..=1000).map(|second| (at(second), value.clone())).collect();
    let source = MemorySource::default();
    source.add_series(Series::from_points(labels("h"), &points, &MemoryCheck::default()).unwrap());
    let engine = Engine::new(Options { max_samples: 10_000, ..Options::default() });
    let tenant = Tenant::default();
    let params = Params::default();
    let ask = async |query: &str| engine.instant(&source, &tenant, query, at(3600), &params).await;
    for (function, count) in [("sum", 100_000.0), ("avg", 100.0)] {
        let answer = ask(&format!("histogram_count({function}_over_time(h[1h]))")).await.unwrap();
        assert!(matches!(answer.value, Value::Vector(samples) if samples[0].value == count));
    }
    assert!(matches!(ask("h[1h]").await, Err(Error::TooManySamples { .. })));
}

#[tokio::test]
async fn a_query_that_takes_too_long_is_cut_short_at_a_yield() {
    let options = Options { timeout: Duration::ZERO, ..Options::default() };
    let steps = Steps { start: at(0), end: at(10_000), step: Millis::SECOND };
    let tenant = Tenant::default();
    let params = Params::default();
    let query = "1 + 1".to_owned() + &" + vector(1)".repeat(400);
    let answer =
        Engine::new(options).range(&source_with(&[]), &tenant, &query, steps, &params).await;
    assert_eq!(answer.expect_err("too long").error_type().as_str(), "timeout");
}

#[tokio::test]
async fn topk_and_bottomk_keep_some_series_of_each_group() {
    let series: [(&str, &[(i64, f64)]); 4] = [
        (r#"x{g="1",i="a"}"#, &[(50, 1.0), (60, 4.0)]),
        (r#"x{g="1",i="b"}"#, &[(50, 2.0), (60, 3.0)]),
        (r#"x{g="2",i="c"}"#, &[(50, 5.0), (60, 9.0)]),
        (r#"x{g="2",i="d"}"#, &[(50, 6.0), (60, f64::NAN)]),
    ];
    let source = source_with(&series);
    let found = async |query: &str| match instant(&source, query, 60).await.expect(query).value {
        Value::Vector(samples) => {
            samples.iter().filter_map(|sample| sample.labels.get("i")).collect::<String>()
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(found("topk(3, x)").await, "cab");
    assert_eq!(found("bottomk(2, x)").await, "ba");
    assert_eq!(found("topk by (g) (1, x)").await, "ac");
    assert_eq!(found("topk by (g) (5, x)").await, "abcd");
    assert_eq!(found("topk(0, x)").await, "");
    assert_eq!(error(&source, "topk(NaN, x)").await, "Parameter value is NaN");
    let over_time = rows(&source, "topk(1, x{g=\"1\"})", (50, 60, 10)).await;
    let name = r#"{__name__="x",g="1",i="#;
    assert_eq!(over_time, [format!("{name}\"a\"}} - 4"), format!("{name}\"b\"}} 2 -")]);
}

#[tokio::test]
async fn computed_labels_are_limited_and_count_as_memory() {
    let source = source_with(&[]);
    let first = r#"label_replace(vector(1), "a", "xxxxxxxxxx", "", "")"#.to_owned();
    let join = |inner, _| format!(r#"label_join({inner}, "a", ""{})"#, r#", "a""#.repeat(10));
    let replace =
        |inner, _| format!(r#"label_replace({inner}, "a", "{}", "a", "(.*)")"#, "$1".repeat(10));
    for query in [(0..6).fold(first.clone(), join), (0..6).fold(first.clone(), replace)] {
        let expected =
            "100000 bytes in a computed label value exceed the limit result_label_length of 16384";
        assert!(error(&source, &query).await.contains(expected), "{query}");
    }
    let engine = Engine::new(Options { max_samples: 500, ..Options::default() });
    let query = (0..3).fold(first, join);
    let tenant = Tenant::default();
    let answer = engine.instant(&source, &tenant, &query, at(0), &Params::default()).await;
    assert!(matches!(answer, Err(Error::TooManySamples { .. })), "{answer:?}");
}

#[tokio::test]
async fn large_queries_of_two_tenants_take_turns() {
    let options = Options { large_queries: Budget::new(1), ..Options::default() };
    let engine = Engine::new(options);
    let source = source_with(&[]);
    let params = Params::default();
    let ask = async |tenant, query: &str| {
        engine.instant(&source, &Tenant::new(tenant).unwrap(), query, at(0), &params).await
    };
    // Each query is large from its start. The first has a billion values to compare.
    let endless = "max_over_time(max_over_time(vector(time())[1h:1s])[25d:1s])";
    tokio::select! {
        biased;
        _ = ask("noisy", endless) => panic!("the other tenant has waited for the whole query"),
        answer = ask("quiet", "max_over_time(vector(1)[25d:1s])") => assert!(answer.is_ok()),
    }
}
