//! The answers that a user of Prometheus expects where deltas differ from scraped samples.

use super::*;

/// A service with one span in each window that ends from `from_s` to `to_s`.
fn steady(service: &str, from_s: i64, to_s: i64) -> DeltaSet {
    spans(&group(service, "GET /"), (from_s..=to_s).step_by(10).map(|end_s| (end_s, 3)))
}

#[tokio::test(start_paused = true)]
async fn offsets_and_subqueries_do_not_dip_at_the_present() {
    let source = World::with(steady("cart", 10, 600), 600).await.source();
    for source in [OtherCores::without_losses(&source), source] {
        for query in [
            "sum($calls_total) - sum($calls_total offset 1m)",
            "max_over_time($calls_total[1m]) - max_over_time($calls_total[1m] offset 1m)",
            "sum(increase($calls_total[2m])) - sum(increase($calls_total[1m] offset 1m))",
            "increase(sum($calls_total)[1m:10s])",
            "increase(sum($calls_total offset 20s)[1m:10s] offset 10s)",
        ] {
            for at in [steps(580, 660, 20), steps(660, 660, 1)] {
                assert_close(&values(&source, query, at).await, &vec![6.0; at.count()]);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn counter_has_the_value_of_the_last_hour_where_only_hours_are_left() {
    let world = World::with(steady("cart", -6 * HOUR_S + 10, 0), DAY_S).await;
    let midnight = time_at(0);
    world
        .set_retention(
            "default",
            RetentionCutoffs { raw: midnight, minutes: midnight, ..Default::default() },
        )
        .await;
    let source = world.source();
    let half_past = steps(-3 * HOUR_S + 1800, -3 * HOUR_S + 1800, 1);
    for engine in [Engine::default(), like_prometheus()] {
        let ask = async |query| ask_engine(&engine, &source, query, half_past).await;
        for query in ["$calls_total", "sum($calls_total)", "last_over_time($calls_total[5m])"] {
            assert_eq!(floats(&ask(query).await), [1080.0], "{query}");
        }
        for query in ["absent($calls_total)", "absent_over_time($calls_total[5m])"] {
            assert!(floats(&ask(query).await).is_empty(), "{query}");
        }
        assert!(ask("irate($calls_total[5m])").await.infos[0].ends_with("one sample per hour"));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_sum_that_is_tested_for_being_low_outlasts_its_series_by_a_week() {
    let content = merged([steady("cart", 10, 600), steady("pay", 6 * DAY_S, 6 * DAY_S + 600)]);
    let world = World::with(content, 9 * DAY_S).await;
    world.compact().await;
    let source = world.source();
    let after = |seconds: i64| steps(600 + seconds, 600 + seconds, 1);
    let rate = r#"rate($calls_total{service_name="cart"}[5m])"#;
    for source in [OtherCores::without_losses(&source), source] {
        for query in [
            "sum(R) == 0",
            "sum by (service_name, region) (R) * 60 < 1",
            "1 > sum(R * 60)",
            "max_over_time(sum(R)[10m:]) == 0",
        ] {
            let query = &query.replace('R', rate);
            assert_eq!(values(&source, query, after(2 * HOUR_S)).await, [0.0], "{query}");
            assert_eq!(values(&source, query, after(7 * DAY_S)).await, [0.0], "{query}");
            assert!(values(&source, query, after(8 * DAY_S)).await.is_empty(), "{query}");
        }
        for query in ["sum(R)", "R == 0", "sum by (service_version) (R) == 0", "count(sum(R)) < 2"]
        {
            let query = &query.replace('R', rate);
            assert!(values(&source, query, after(2 * HOUR_S)).await.is_empty(), "{query}");
        }
        let absent = &format!("absent(sum({rate})) == 1");
        assert_eq!(values(&source, absent, after(HOUR_S + 300)).await, [1.0]);
    }
}

#[tokio::test(start_paused = true)]
async fn difference_of_counters_warns_only_where_series_have_begun_or_ended() {
    let always = |service| spans(&group(service, "GET /"), (-300..=150).map(|nth| (600 * nth, 3)));
    let nightly = spans(&group("pay", "nightly job"), [(5 * HOUR_S, 3)]);
    let source =
        World::with(merged([always("cart"), always("pay"), nightly]), 2 * DAY_S).await.source();
    for query in [
        "sum(X) - sum(X offset 1d)",
        "sum(X - X offset 1d)",
        r#"sum(X) - sum($latency_count{service_name="cart"} offset 1d)"#,
        "sum(X) - sum(last_over_time(X[5m] offset 1d))",
        "sum(X) - sum(X @ start())",
        "increase(sum(X)[1d:10m])",
    ] {
        for (service, warns) in [("cart", false), ("pay", true)] {
            let query = query.replace('X', &format!("$calls_total{{service_name={service:?}}}"));
            let answer = ask(&source, &query, steps(0, DAY_S, DAY_S)).await;
            let names_increase =
                answer.warnings.iter().any(|warning| warning.text.contains("use increase("));
            assert_eq!(names_increase, warns, "{query}");
        }
    }
}
