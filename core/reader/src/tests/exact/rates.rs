//! The examples of `rate` and `increase` that the guide gives, and ranges of hours and months.

use std::sync::Arc;
use std::time::Duration;

use tributary_model::{Delta, Layout, Tenant, WindowEnd};
use tributary_query::{MAX_DISTANCE, Steps};
use tributary_store::{RetentionCutoffs, TimeRange, WindowRequest, WindowVisitor};
use tributary_time::Timestamp;

use super::{
    DAY_S, HOUR_S, OtherCores, World, ask, ask_engine, assert_close, floats, group,
    like_prometheus, matrix, merged, spans, steps, time_at, time_range, values,
};
use crate::Options;

/// A store with one span in every window after `from_s` and up to `to_s`.
async fn steady(from_s: i64, to_s: i64) -> World {
    let ends_s = (from_s + 10..=to_s).step_by(10);
    World::with(spans(&group("cart", "pay"), ends_s.map(|end_s| (end_s, 3))), to_s).await
}

#[tokio::test(start_paused = true)]
async fn job_that_runs_every_minute_counts_once_whenever_it_ends() {
    let job = |end_s: i64| {
        let runs = (0..10).map(move |minute| (minute * 60 + end_s, 3));
        spans(&group("jobs", &end_s.to_string()), runs)
    };
    let source = World::with(merged([10, 30, 60].map(job)), 600).await.source();
    let query = "increase($calls_total[1m])";
    assert_eq!(values(&source, query, steps(60, 600, 60)).await, [1.0; 30]);

    let guessed = ask_engine(&like_prometheus(), &source, query, steps(300, 300, 60)).await;
    assert_close(&floats(&guessed), &[0.0, 1.2, 1.2]);
}

#[tokio::test(start_paused = true)]
async fn steady_spans_have_a_steady_rate_in_any_range() {
    let source = steady(0, 600).await.source();
    let increases = values(&source, "increase($calls_total[75s])", steps(302, 317, 5)).await;
    assert_eq!(increases, [8.0, 7.0, 8.0, 7.0]);
    for range in ["1s", "10s", "15s", "75s", "4m"] {
        let query = format!("sum(rate($calls_total[{range}]))");
        assert_close(&values(&source, &query, steps(300, 370, 7)).await, &[0.1; 11]);
    }
}

#[tokio::test(start_paused = true)]
async fn rate_includes_the_empty_windows_before_a_series_begins() {
    let source = steady(0, 600).await.source();
    let rates = values(&source, "rate($calls_total[100s])", steps(-20, 20, 10)).await;
    assert_close(&rates, &[0.0, 0.01, 0.02]);
}

#[tokio::test(start_paused = true)]
async fn range_shorter_than_a_window_or_a_rollup_gets_its_share_and_an_info() {
    let world = steady(-2 * HOUR_S, 600).await;
    let source = world.source();
    let at = steps(307, 307, 1);
    let short = ask(&source, "increase($calls_total[5s])", at).await;
    assert_eq!((floats(&short), short.infos.len()), (vec![0.5], 1), "{:?}", short.infos);
    let whole = ask(&source, "increase($calls_total[10s])", at).await;
    assert_eq!((floats(&whole), whole.infos), (vec![1.0], Vec::new()));

    let midnight = time_at(0);
    let cutoffs = RetentionCutoffs { raw: midnight, minutes: midnight, ..Default::default() };
    world.set_retention("default", cutoffs).await;
    let query = "sum(increase($calls_total[5m]))";
    let rollup_answer = ask(&source, query, steps(-1800, -1800, 1)).await;
    assert_close(&floats(&rollup_answer), &[30.0]);
    assert!(
        rollup_answer.infos.iter().any(|info| info.contains("shorter")),
        "{:?}",
        rollup_answer.infos
    );
}

#[tokio::test(start_paused = true)]
async fn last_rollup_has_samples_for_its_width_although_the_idle_time_is_shorter() {
    let world = World::with(spans(&group("cart", "pay"), [(-30, 3)]), 2 * HOUR_S).await;
    let midnight = time_at(0);
    let cutoffs = RetentionCutoffs { raw: midnight, minutes: midnight, ..Default::default() };
    world.set_retention("default", cutoffs).await;
    let source = world.source_with(Options { idle: Duration::from_secs(60), ..Options::default() });
    let query = "sum(increase($calls_total[1m]))";
    assert_eq!(values(&source, query, steps(1800, 5400, 1800)).await, [0.0, 0.0]);
}

#[tokio::test(start_paused = true)]
async fn steps_after_the_completeness_time_are_held_back_by_up_to_a_minute() {
    let source = steady(0, 600).await.source();
    let found = values(&source, "increase($calls_total[30s])", steps(600, 700, 20)).await;
    assert_eq!(found, [3.0, 3.0, 3.0, 3.0, 1.0]);
}

#[tokio::test(start_paused = true)]
async fn deleted_windows_count_in_no_increase_but_stay_in_the_counter() {
    let world = steady(0, 600).await;
    world.delete(1, r#"{span_name="pay"}"#, time_range(Some((100, 200)))).await;
    let source = world.source();
    let end = steps(600, 600, 1);
    assert_eq!(values(&source, "sum(increase($calls_total[10m]))", end).await, [50.0]);
    assert_eq!(values(&source, "sum($calls_total)", end).await, [60.0]);
    let inside = steps(200, 200, 1);
    assert!(values(&source, "sum(increase($calls_total[1m]))", inside).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn increases_of_days_add_up_over_months() {
    let on_days = |service, days: &[i64]| {
        spans(&group(service, "pay"), days.iter().map(|day| (day * DAY_S + 70, 3)))
    };
    let content = merged([on_days("ads", &[0, 1, 31, 32, 33, 64, 80]), on_days("cart", &[33, 34])]);
    let world = World::with(content, 100 * DAY_S).await;
    world.compact().await;
    let source = world.source();
    let query = "sum by (service_name, le) (increase($latency_bucket[1d]))";
    let daily = ask(&source, query, steps(0, 85 * DAY_S, DAY_S)).await;
    assert_eq!(matrix(&daily).len(), 2 * 17);
    assert_eq!(floats(&daily).iter().sum::<f64>(), 9.0 * 16.0, "16 bounds are above 3 ms");
    let end = steps(85 * DAY_S, 85 * DAY_S, 1);
    let query = "sum by (service_name) (increase($calls_total[85d]))";
    assert_eq!(values(&source, query, end).await, [7.0, 2.0]);
}

#[tokio::test(start_paused = true)]
async fn extreme_times_ranges_and_offsets_do_not_overflow() {
    let world = steady(0, 600).await;
    world
        .delete(1, r#"{span_name="pay"}"#, TimeRange { from: Timestamp::MIN, to: time_at(100) })
        .await;
    world.compact().await;
    let source = world.source();
    let earliest = Timestamp::EPOCH - MAX_DISTANCE;
    let latest = Timestamp::EPOCH + MAX_DISTANCE;
    let ends_of_time = Steps { start: earliest, end: latest, step: latest - earliest };
    for source in [OtherCores::losing_requests(&source), source] {
        let all = values(&source, "sum(increase($calls_total[3000y]))", steps(600, 600, 1)).await;
        assert_eq!(all, [50.0]);
        for query in [
            "sum(rate($calls_total[3000y] offset 3000y))",
            "max(increase($latency_sum[1ms] offset -3000y))",
            "sum($calls_total offset -3000y)",
            "histogram_quantile(0.5, rate($latency_bucket[3000y]))",
        ] {
            for at in [ends_of_time, Steps::instant(earliest), Steps::instant(latest)] {
                assert!(values(&source, query, at).await.is_empty(), "{query} at {at:?}");
            }
        }
    }
}

/// Counts the windows and the sums of windows that the store passes to its visitor.
struct CallCounter(usize);

impl WindowVisitor for CallCounter {
    fn begin(&mut self, _: usize, _: &[TimeRange]) {}

    fn window(&mut self, _: &Arc<Layout>, _: WindowEnd, _: WindowEnd, _: &Delta) {
        self.0 += 1;
    }

    fn end(&mut self) {}
}

/// The property test over days relies on this: its histories get summaries in the same way.
#[tokio::test(start_paused = true)]
async fn hourly_steps_read_summaries_with_all_late_spans() {
    let cart = group("cart", "pay");
    let ends_s = (10..=DAY_S).step_by(10).chain([2 * DAY_S]);
    let mut world = World::with(spans(&cart, ends_s.map(|end_s| (end_s, 3))), 2 * DAY_S).await;
    world.compact().await;
    world.ship(1, spans(&cart, [(HOUR_S + 1000, 3)]), time_at(2 * DAY_S)).await;
    world.compact().await;

    let cuts: Vec<_> = (0..=24).map(|hour| time_at(hour * HOUR_S)).collect();
    let request = WindowRequest {
        range: time_range(Some((0, DAY_S))),
        sums: true,
        buckets: true,
        values_after: time_at(0),
        counters: false,
        cuts: Some(&cuts),
    };
    let tenant = Tenant::default();
    let mut passed = CallCounter(0);
    for view in world.store.views() {
        view.read_windows(&tenant, &[cart.id(&tenant)], &request, &mut passed).await.unwrap();
    }
    assert!((24..=100).contains(&passed.0), "{} sums of 8,640 windows", passed.0);

    let mut expected = [360.0; 24];
    expected[1] += 1.0;
    for query in ["increase($calls_total[1h])", "sum(increase($calls_total[1h]))"] {
        assert_eq!(values(&world.source(), query, steps(HOUR_S, DAY_S, HOUR_S)).await, expected);
    }
}
