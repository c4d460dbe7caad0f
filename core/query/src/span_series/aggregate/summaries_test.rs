//! Compares the answers from summaries of blocks with those from series, over more than a day.

use tributary_store::{GroupHistory, Precision, Projection};

use super::*;

const HOUR: i64 = 360;
const HOUR_MS: i64 = HOUR * WIDTH;

/// Spans in most windows of some hours, with pauses of which some are about as long as the idle
/// time.
fn bursts() -> impl Strategy<Value = Burst> {
    let pause = prop_oneof![0..40i64, HOUR - 2..HOUR + 6, 0..3 * HOUR];
    let runs = prop::collection::vec(
        (pause, 1..3 * HOUR, prop::sample::select(vec![1, 1, 1, 2, 50])),
        1..5,
    );
    (
        0..2u8,
        0..2u8,
        prop::bool::weighted(0.1),
        -6 * HOUR..16 * HOUR,
        runs,
        prop::bool::weighted(0.8),
    )
        .prop_map(
            |(service, operation, has_other_bounds, mut window, runs, checkpoint_after)| {
                let mut spans = Vec::new();
                for (pause, length, distance) in runs {
                    spans.extend(
                        (window + pause..window + pause + length)
                            .step_by(distance)
                            .map(|at| (at, (at * at % 13).pow(2) as u64)),
                    );
                    window += pause + length - 1;
                }
                Burst {
                    service,
                    operation,
                    has_errors: false,
                    layout: has_other_bounds.into(),
                    weight: 1024 + u64::from(operation),
                    spans,
                    checkpoint_after,
                }
            },
        )
}

fn long_histories() -> impl Strategy<Value = History> {
    let deleted = prop::option::weighted(0.15, (0..2u8, 0..16 * HOUR, 1..4 * HOUR));
    (
        prop::collection::vec(bursts(), 1..5),
        deleted,
        prop::bool::weighted(0.15),
        prop_oneof![Just(50 * HOUR), 0..30 * HOUR],
    )
        .prop_map(|(bursts, deleted, is_cut_at_midnight, complete_to)| History {
            bursts: with_ended_partitions(bursts),
            deleted,
            is_cut_at_midnight,
            complete_to,
        })
}

/// A partition moves to blocks once its shard has a later one. So each group gets a much later span
/// first.
fn with_ended_partitions(bursts: Vec<Burst>) -> Vec<Burst> {
    let later = bursts.iter().map(|burst| Burst {
        spans: vec![(48 * HOUR, 1)],
        checkpoint_after: false,
        ..burst.clone()
    });
    later.chain(bursts.clone()).collect()
}

/// Mostly what Grafana asks: round steps, with ranges that depend on them.
fn dashboard_questions() -> impl Strategy<Value = Question> {
    let step = prop::sample::select(vec![300, 900, 3600, 3600, 7200, 43_200]);
    let shift = prop::sample::select(vec![0, 0, 0, 0, 0, 0, 10, 47, 300]);
    let metric = prop::sample::select(vec!["calls_total", "latency_bucket", "latency_sum"]);
    let aggregation = prop::sample::select(vec!["sum by (service_name, le)", "count", "max"]);
    (metric, aggregation, 0..7usize, step, -4..20i64, 0..30i64, shift).prop_map(
        |(metric, aggregation, kind, step, start, count, shift)| {
            let selector = format!("llm_traces_span_metrics_{metric}");
            let query = match [step + 10, step + 15, step, 300, 86_400, 3700].get(kind) {
                Some(range) => format!("{aggregation} (increase({selector}[{range}s]))"),
                None => format!("{aggregation} ({selector})"),
            };
            let start = MIDNIGHT + start * HOUR_MS + shift * 1000;
            let step = step * 1000;
            Question { query, steps: Steps { start, end: start + count * step, step } }
        },
    )
}

fn usual_source(world: &World) -> SpanSeries {
    SpanSeries::new(
        world.store.clone(),
        Options::default(),
        Arc::new(ManualClock::at_ms(MIDNIGHT + 60 * HOUR_MS)),
    )
}

#[derive(Default)]
struct WindowCounter {
    decoded: usize,
    kept: usize,
}

impl tributary_store::HistoryVisitor for WindowCounter {
    fn window(&mut self, _: usize, _: &Arc<Layout>, _: WindowEnd, _: &Delta) {
        self.decoded += 1;
    }

    fn history(&mut self, _: usize, history: &mut GroupHistory) {
        self.kept += history.layouts.values().map(|of| of.windows.len()).sum::<usize>();
    }
}

#[tokio::test(start_paused = true)]
async fn hourly_steps_read_few_windows_with_all_late_spans() {
    let every_window = (1..=24 * HOUR).map(|window| (window, 3)).collect();
    let bursts =
        with_ended_partitions(vec![Burst::of(every_window), Burst::of(vec![(HOUR + 100, 3)])]);
    let world = world(&History {
        bursts,
        deleted: None,
        is_cut_at_midnight: false,
        complete_to: 50 * HOUR,
    })
    .await;

    let tenant = Tenant::default();
    let group =
        Group { service: "s0".into(), span_name: "o0".into(), ..Group::default() }.id(&tenant);
    let precision = Precision {
        cuts_ms: (0..=24).map(|hour| MIDNIGHT + hour * HOUR_MS).collect(),
        pause_ms: HOUR_MS,
    };
    let range = (MIDNIGHT, MIDNIGHT + 24 * HOUR_MS);
    let mut counter = WindowCounter::default();
    let projection = Projection { fine_after_ms: Some(MIDNIGHT), ..Projection::default() };
    for view in world.store.views() {
        view.read_histories(&tenant, &[group], range, &projection, Some(&precision), &mut counter)
            .await
            .expect("reads");
    }
    assert_eq!(counter.decoded, 4 * 24 + 1, "the late span is in a block of its own");
    assert_eq!(counter.kept, 27, "the windows between two cuts are merged");

    let at = MIDNIGHT + 2 * HOUR_MS;
    let question = Question {
        query: "sum(llm_traces_span_metrics_calls_total)".into(),
        steps: Steps { start: at, end: at, step: HOUR_MS },
    };
    let Value::Matrix(series) = ask(&usual_source(&world), &question).await.value else {
        panic!("not a matrix")
    };
    assert_eq!(series[0].points, [(at, 2.0 * HOUR as f64 + 1.0)]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tributary_oracle::cases(8), max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn answers_from_summaries_equal_those_from_series(
        history in long_histories(),
        questions in prop::collection::vec(dashboard_questions(), 12),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            let source = usual_source(&world(&history).await);
            let general = OnlySeries(source.clone());
            for question in &questions {
                if let Some(difference) = difference(&ask(&source, question).await, &ask(&general, question).await) {
                    return Err(TestCaseError::fail(format!("{question:?}: {difference}")));
                }
                if history.deleted.is_none()
                    && let Some((_, range)) = question.query.split_once('[')
                {
                    let range_s = range.trim_end_matches(['s', ']', ')']).parse().expect("a number");
                    super::quantiles::compare(&source, &history, question.steps, range_s).await?;
                }
            }
            Ok(())
        })?;
    }
}
