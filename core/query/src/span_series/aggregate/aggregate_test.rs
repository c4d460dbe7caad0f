//! Compares aggregations that are computed from deltas with those that the engine computes from
//! series.

use std::fmt::Write;

use proptest::prelude::*;
use tributary_model::{DeltaSet, GroupContent, StatusCode, WindowEnd};

use super::*;
use crate::{Engine, Params, QueryResult, Steps, Value};

/// Midnight, at which retention may cut.
const MIDNIGHT: i64 = T + 16 * 3_600_000;
const WIDTH: i64 = 10_000;
/// How many windows a group's series continue after its last delta.
const IDLE_WINDOWS: i64 = 6;

/// A source that returns series only.
struct OnlySeries(SpanSeries);

#[async_trait]
impl SeriesSource for OnlySeries {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        self.0.select(selection).await
    }
}

/// Some spans of a group that are sent together.
#[derive(Clone, Debug)]
struct Burst {
    service: u8,
    operation: u8,
    has_errors: bool,
    layout: u8,
    weight: u64,
    /// The windows after midnight in which the spans end, with their durations in milliseconds.
    spans: Vec<(i64, u64)>,
    checkpoint_after: bool,
}

impl Burst {
    /// Successful spans of the first group, which are not sampled.
    fn of(spans: Vec<(i64, u64)>) -> Self {
        Burst {
            service: 0,
            operation: 0,
            has_errors: false,
            layout: 0,
            weight: 1024,
            spans,
            checkpoint_after: true,
        }
    }
}

#[derive(Clone, Debug)]
struct History {
    bursts: Vec<Burst>,
    /// The service and the windows that are deleted.
    deleted: Option<(u8, i64, i64)>,
    is_cut_at_midnight: bool,
    /// The last window that is known to be complete.
    complete_to: i64,
}

#[derive(Clone, Debug)]
struct Question {
    query: String,
    steps: Steps,
}

fn histories() -> impl Strategy<Value = History> {
    let spans = (-30..60i64, prop::collection::vec((0..14i64, 0..30u64), 1..12)).prop_map(
        |(first, spans)| {
            let mut window = first;
            let next = |(pause, ms): (i64, u64)| {
                // Mostly the same window or the next one, and now and then a gap near the idle
                // time.
                window += if pause < 8 { pause / 4 } else { pause - 4 };
                (window, ms * ms * ms)
            };
            spans.into_iter().map(next).collect::<Vec<_>>()
        },
    );
    let burst = (
        0..2u8,
        0..3u8,
        prop::bool::weighted(0.2),
        prop::sample::select(vec![0, 0, 0, 0, 0, 0, 1, 2]),
        prop::sample::select(vec![1024, 1024, 1024, 10_239]),
        spans,
        any::<bool>(),
    );
    let burst = burst.prop_map(
        |(service, operation, has_errors, layout, weight, spans, checkpoint_after)| Burst {
            service,
            operation,
            has_errors,
            layout,
            weight,
            spans,
            checkpoint_after,
        },
    );
    let deleted = prop::option::weighted(0.15, (0..2u8, -20..60i64, 1..30i64));
    (prop::collection::vec(burst, 1..8), deleted, prop::bool::weighted(0.15), 20..110i64).prop_map(
        |(bursts, deleted, is_cut_at_midnight, complete_to)| History {
            bursts,
            deleted,
            is_cut_at_midnight,
            complete_to,
        },
    )
}

fn questions() -> impl Strategy<Value = Question> {
    let metrics = [
        "calls_total",
        "latency_bucket",
        "latency_sum",
        "latency_count",
        "seen_spans_total",
        "instance_calls_total",
        "instance_latency_bucket",
        "tokens_total",
    ];
    let metric = prop::sample::select(metrics.to_vec());
    let matchers = ["", r#"{service_name="s0"}"#, r#"{le="10"}"#, r#"{le=~"2|10|.*Inf"}"#];
    let matchers = prop::sample::select(matchers.to_vec());
    let aggregations = [
        "",
        "sum",
        "sum by (service_name)",
        "sum by (service_name, le)",
        "sum without (span_name)",
        "avg by (le)",
        "count by (service_name)",
        "min by (service_name, le)",
        "max",
        "avg",
    ];
    let aggregation = prop::sample::select(aggregations.to_vec());
    let function = prop::sample::select(vec!["", "rate", "increase"]);
    // Ranges and steps in seconds, also such that are no multiples of the window width.
    let times = (-200..600i64, 1..40i64, prop::sample::select(vec![5, 10, 15, 37, 60]), 15..200i64);
    (metric, matchers, aggregation, function, times).prop_map(
        |(metric, matchers, aggregation, function, (start, count, step, range))| {
            let mut query = format!("llm_traces_span_metrics_{metric}{matchers}");
            if !function.is_empty() {
                query = format!("{function}({query}[{range}s])");
            }
            if !aggregation.is_empty() {
                query = format!("{aggregation} ({query})");
            }
            let start = MIDNIGHT + start * 1000;
            let steps = Steps { start, end: start + count * step * 1000, step: step * 1000 };
            Question { query, steps }
        },
    )
}

async fn world(history: &History) -> World {
    let mut world = World::new().await;
    let bounds = vec![3_000_000, 10_000_000];
    let other_widths = [WIDTH, 2 * WIDTH].map(|width| Layout::new(width as u32, bounds.clone()));
    let [other_bounds, wider] = other_widths.map(|layout| layout.expect("ascends"));
    let layouts = [Layout::default(), other_bounds, wider];
    let tenant = Tenant::default();
    for burst in &history.bursts {
        let layout = &layouts[usize::from(burst.layout)];
        let group = Group {
            service: format!("s{}", burst.service),
            span_name: format!("o{}", burst.operation),
            status: if burst.has_errors { StatusCode::Error } else { StatusCode::Unset },
            ..Group::default()
        };
        let mut windows = std::collections::BTreeMap::<_, Delta>::new();
        for (window, ms) in &burst.spans {
            let width = i64::from(layout.window_ms());
            let end = WindowEnd((MIDNIGHT + window * WIDTH).div_euclid(width) * width);
            let delta = windows.entry(end).or_default();
            delta.observe_weighted(layout, ms * 1_000_000, burst.weight);
        }
        let mut content = DeltaSet::default();
        let of_layout = content.tenant(&tenant).layout(layout.id(), layout);
        // The same spans count for an instance, and their durations for a sum.
        let dimensions = tributary_model::Labels::from_pairs([("instance", &*group.span_name)]);
        let unnamed = Group { span_name: String::new(), dimensions, ..group.clone() };
        let of_instance = Group { family: Family::Instances, ..unnamed.clone() };
        let of_sum = Group {
            family: Family::Sum("tokens".into()),
            status: StatusCode::default(),
            ..unnamed
        };
        for group in [group, of_instance, of_sum] {
            let mut windows = windows.clone();
            if !group.family.has_histogram() {
                windows.values_mut().for_each(|delta| delta.buckets.clear());
            }
            of_layout.groups.insert(group.id(&tenant), GroupContent { group, windows });
        }
        world.ship(1, content, MIDNIGHT + history.complete_to * WIDTH).await;
        if burst.checkpoint_after {
            world.store.checkpoint().await.expect("the disk is well");
            // An idle shard compacts its rows. The clock of these tests is paused, so this takes no
            // time.
            tokio::time::sleep(Duration::from_secs(10)).await;
        }
    }
    if let Some((service, from, windows)) = history.deleted {
        let service = Matcher::new("service_name", MatchOp::Equal, format!("s{service}"));
        let from_ms = MIDNIGHT + from * WIDTH;
        let deletion = DeleteRequest {
            id: DeleteId(1),
            tenant,
            groups: Some(vec![service.expect("valid")]),
            naming: Naming::default(),
            series: vec![Matcher::new("", MatchOp::Equal, "none").expect("valid")],
            range: TimeRange { from_ms, to_ms: from_ms + windows * WIDTH },
        };
        world.store.delete(deletion).await.expect("every shard answers");
    }
    if history.is_cut_at_midnight {
        let cutoffs = RetentionCutoffs {
            raw_ms: MIDNIGHT,
            minutes_ms: MIDNIGHT - 86_400_000,
            ..RetentionCutoffs::default()
        };
        world.set_retention("default", cutoffs).await;
    }
    world
}

fn source(world: &World) -> SpanSeries {
    let options = Options {
        idle: Duration::from_millis((IDLE_WINDOWS * WIDTH) as u64),
        parallel_tasks: 3,
        ..Options::default()
    };
    let clock = Arc::new(ManualClock::at_ms(MIDNIGHT + 120 * WIDTH));
    SpanSeries::new(world.store.clone(), options, clock)
}

async fn ask(source: &dyn SeriesSource, question: &Question) -> QueryResult {
    let engine = Engine::default();
    let tenant = Tenant::default();
    let params = Params::default();
    let answer = engine.range(source, &tenant, &question.query, question.steps, &params).await;
    answer.expect("answers")
}

/// Describes the first difference, if there is any beyond rounding.
fn difference(fast: &QueryResult, general: &QueryResult) -> Option<String> {
    let (Value::Matrix(fast_series), Value::Matrix(general_series)) = (&fast.value, &general.value)
    else {
        return Some("not matrices".into());
    };
    let labels = |series: &[crate::RangeSeries]| -> Vec<_> {
        series.iter().map(|series| series.labels.clone()).collect()
    };
    if labels(fast_series) != labels(general_series) {
        return Some(format!("{:?}\n{:?}", labels(fast_series), labels(general_series)));
    }
    let mut differences = String::new();
    for (fast, general) in fast_series.iter().zip(general_series) {
        let times = |series: &crate::RangeSeries| -> Vec<_> {
            series.points.iter().map(|(time, _)| time - MIDNIGHT).collect()
        };
        if times(fast) != times(general) {
            let _ = write!(differences, "{}: {:?} {:?}", fast.labels, times(fast), times(general));
        }
        for ((time, fast_value), (_, value)) in fast.points.iter().zip(&general.points) {
            // The general way subtracts counters as floats, which loses digits where they are much
            // larger than their increase.
            let is_close = (fast_value - value).abs() <= 1e-9 * value.abs().max(fast_value.abs());
            if !is_close {
                let time = time - MIDNIGHT;
                let _ = write!(differences, "{} at {time}: {fast_value} {value}; ", fast.labels);
            }
        }
    }
    let infos = (&fast.warnings, &fast.infos) != (&general.warnings, &general.infos);
    if infos {
        let _ = write!(differences, "{fast:?}\n{general:?}");
    }
    (!differences.is_empty()).then_some(differences)
}

#[tokio::test(start_paused = true)]
async fn long_ranges_are_read_in_portions() {
    const DAY: i64 = 86_400_000 / WIDTH;
    let spans = |service, days: &[i64]| Burst {
        service,
        ..Burst::of(days.iter().map(|day| (day * DAY + 7, 3)).collect())
    };
    let bursts = vec![spans(0, &[0, 1, 31, 32, 33, 64, 80]), spans(1, &[33, 34])];
    let complete_to = 100 * DAY;
    let history = History { bursts, deleted: None, is_cut_at_midnight: false, complete_to };
    let source = source(&world(&history).await);
    let query = "sum by (service_name, le) (increase(llm_traces_span_metrics_latency_bucket[1d]))";
    let start = MIDNIGHT;
    let step = 86_400_000;
    let steps = Steps { start, end: start + 85 * step, step };
    let question = Question { query: query.into(), steps };
    let fast = ask(&source, &question).await;
    let slow = ask(&OnlySeries(source), &question).await;
    let Value::Matrix(series) = &fast.value else { panic!("not a matrix") };
    assert_eq!(series.len(), 2 * 17);
    assert_eq!(difference(&fast, &slow), None);
}

#[path = "quantiles_test.rs"]
mod quantiles;
#[path = "summaries_test.rs"]
mod summaries;

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(24), ..ProptestConfig::default() })]

    #[test]
    fn aggregations_from_deltas_equal_those_from_series(
        history in histories(),
        questions in prop::collection::vec(questions(), 12),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            let world = world(&history).await;
            let source = source(&world);
            let general = OnlySeries(source.clone());
            let split = HalfElsewhere::of(&source);
            for question in &questions {
                let fast = ask(&source, question).await;
                let slow = ask(&general, question).await;
                let of_others = ask(&split, question).await;
                let differences = [difference(&fast, &slow), difference(&fast, &of_others)];
                if let Some(difference) = differences.into_iter().flatten().next() {
                    return Err(TestCaseError::fail(format!("{question:?}: {difference}")));
                }
            }
            Ok(())
        })?;
    }
}
