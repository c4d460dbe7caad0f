//! Scans that share one read give the same answers as if each was read alone (decision 0128).

use std::sync::atomic::{AtomicUsize, Ordering};

use tributary_model::StatusCode;
use tributary_selection::{MatchOp, Matcher};
use tributary_time::Millis;

use super::*;
use crate::source::{AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction};

const NOW_S: i64 = 5 * HOUR_S;
/// The first is shorter than a window.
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
    let of = |service, span_name, status, until_s: i64| {
        let windows = (10..=until_s).step_by(70).map(|end_s| (end_s, end_s as u64 % 700 + 1));
        spans(&Group { status, ..group(service, span_name) }, windows)
    };
    merged([
        of("cart", "a", StatusCode::Unset, NOW_S),
        of("cart", "b", StatusCode::Unset, NOW_S),
        of("cart", "a", StatusCode::Error, NOW_S - 600),
        of("mail", "a", StatusCode::Unset, NOW_S - 2 * HOUR_S),
        of("pay", "a", StatusCode::Error, NOW_S),
    ])
}

fn sharing(source: SpanSeries) -> SpanSeries {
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
    source.sharing_ranges(request, RANGES_S.map(Millis::from_secs).into())
}

/// Compares the answers of both sources, and returns how often the sharing one has opened the shards.
async fn compare(world: &World, queries: &[&str], is_elsewhere: bool) -> usize {
    let opened = Arc::new(AtomicUsize::new(0));
    let counter = opened.clone();
    let charge = Arc::new(move |_: &Tenant| _ = counter.fetch_add(1, Ordering::Relaxed));
    let mut source = world.source_with(Options { charge, ..Options::default() });
    if is_elsewhere {
        source = HalfElsewhere::without_losses(&source);
    }
    let source = sharing(source);
    for (query, range_s) in queries.iter().flat_map(|query| RANGES_S.map(|range| (query, range))) {
        let query = query.replace("RANGE", &format!("{range_s}s"));
        let alone = ask(&world.source(), &query, steps(NOW_S, NOW_S, 1)).await;
        let shared = ask(&source, &query, steps(NOW_S, NOW_S, 1)).await;
        assert!(!matrix(&alone).is_empty(), "{query}");
        assert_eq!(format!("{:?}", shared.value), format!("{:?}", alone.value), "{query}");
    }
    opened.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn one_read_gives_the_answers_of_all_ranges() {
    let world = World::with(content(), NOW_S).await;
    assert_eq!(compare(&world, &SHARED, false).await, 4, "three are for stored series");
    compare(&world, &SHARED, true).await;
    compare(&world, &NOT_SHARED, false).await;
    world.delete(1, "{span_name='b'}", time_range(Some((NOW_S - HOUR_S, NOW_S - 100)))).await;
    world.compact().await;
    assert_eq!(compare(&world, &SHARED, false).await, 4);
}

#[tokio::test(start_paused = true)]
async fn incomplete_data_is_read_for_each_scan() {
    let world = World::with(content(), NOW_S - 20).await;
    assert!(compare(&world, &SHARED, false).await > 16);
}
