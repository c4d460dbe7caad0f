//! Scans that share one read give the same answers as if each was read alone (decision 0128).

use tracing::Instrument;
use tributary_model::StatusCode;
use tributary_query::source::{AggregateOp, Aggregation, Grouping};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

use super::*;
use crate::QueryReads;
use crate::span_source::{AggregateRequest, SampleFunction};
use crate::tests::recording;

const NOW_S: i64 = 5 * HOUR_S;
/// The ranges of the queries. The first is shorter than a window.
const RANGES_S: [i64; 4] = [5, 300, HOUR_S, 4 * HOUR_S];
const SHARED: [&str; 4] = [
    "sum by (service_name, status_code) (rate($calls_total{span_kind!='x'}[RANGE]))",
    "sum by (service_name, status_code) (increase($seen_spans_total{span_kind!='x'}[RANGE]))",
    "histogram_fraction(0.1, +Inf, sum by (service_name, le) (rate($latency_bucket{span_kind!='x'}[RANGE])))",
    "histogram_quantile(0.9, sum by (le) (rate($latency_bucket{span_kind!='x', service_name!='cart'}[RANGE])))",
];
const NOT_SHARED: [&str; 4] = [
    "sum by (service_name) (rate($calls_total{span_kind!='x'}[RANGE]))",
    "sum by (service_name, status_code) (increase($calls_total{span_kind!='x'}[RANGE]))",
    "sum by (service_name, status_code) (rate($calls_total{span_kind!='x', span_name='a'}[RANGE]))",
    "sum by (service_name, status_code) (rate($calls_total{span_kind!='x'}[RANGE] offset 1m))",
];

/// Services that are busy, that have just ended, and that ended hours ago.
fn content() -> DeltaSet {
    let every_70_s = |service, span_name, status, until_s: i64| {
        let windows = (10..=until_s).step_by(70).map(|end_s| (end_s, end_s as u64 % 700 + 1));
        spans(&Group { status, ..group(service, span_name) }, windows)
    };
    merged([
        every_70_s("cart", "a", StatusCode::Unset, NOW_S),
        every_70_s("cart", "b", StatusCode::Unset, NOW_S),
        every_70_s("cart", "a", StatusCode::Error, NOW_S - 600),
        every_70_s("mail", "a", StatusCode::Unset, NOW_S - 2 * HOUR_S),
        every_70_s("pay", "a", StatusCode::Error, NOW_S),
    ])
}

fn sharing(source: &Reader) -> QueryReads {
    let by = Grouping::By(vec!["service_name".into(), "status_code".into()]);
    let request = AggregateRequest {
        tenant: Tenant::default(),
        matchers: vec![Matcher::new("span_kind", MatchOp::NotEqual, "x").expect("valid")],
        steps: steps(NOW_S, NOW_S, 1),
        offset: Millis::ZERO,
        function: SampleFunction::Increase { range: Millis::ZERO },
        aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping: by }),
        only_complete: true,
    };
    let reads = source.query(Default::default());
    reads.share_ranges(request, RANGES_S.map(Millis::from_secs).into());
    reads
}

/// Compares the answers from shared reads with those from separate reads. Returns how many of the
/// queries with shared reads have decoded windows.
async fn compare(world: &World, queries: &[&str], is_elsewhere: bool) -> usize {
    let mut source = world.source();
    if is_elsewhere {
        source = OtherCores::without_losses(&source);
    }
    let source = sharing(&source);
    let mut reads = 0;
    for (query, range_s) in queries.iter().flat_map(|query| RANGES_S.map(|range| (query, range))) {
        let query = query.replace("RANGE", &format!("{range_s}s"));
        let alone = ask(&world.source(), &query, steps(NOW_S, NOW_S, 1)).await;
        let recording = recording();
        let engine = Engine::default();
        let shared = ask_source(&engine, &source, &query, steps(NOW_S, NOW_S, 1));
        let shared = shared.instrument(recording.span()).await;
        reads += usize::from(recording.report().counts.windows > 0);
        assert!(!matrix(&alone).is_empty(), "{query}");
        assert_eq!(format!("{:?}", shared.value), format!("{:?}", alone.value), "{query}");
    }
    reads
}

#[tokio::test(start_paused = true)]
async fn one_read_gives_the_answers_of_all_ranges() {
    let world = World::with(content(), NOW_S).await;
    assert_eq!(compare(&world, &SHARED, false).await, 1);
    compare(&world, &SHARED, true).await;
    compare(&world, &NOT_SHARED, false).await;
    world.delete(1, "{span_name='b'}", time_range(Some((NOW_S - HOUR_S, NOW_S - 100)))).await;
    world.compact().await;
    assert_eq!(compare(&world, &SHARED, false).await, 1);
}

#[tokio::test(start_paused = true)]
async fn incomplete_data_gives_the_answers_of_separate_reads() {
    let world = World::with(content(), NOW_S - 20).await;
    compare(&world, &SHARED, false).await;
}
