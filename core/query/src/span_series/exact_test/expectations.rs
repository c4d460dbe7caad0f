//! The answers that a user of Prometheus expects where deltas differ from scraped samples.

use super::*;

/// A service with one span in each window of these seconds.
fn steady(service: &str, from_s: i64, to_s: i64) -> DeltaSet {
    spans(&group(service, "GET /"), (from_s..=to_s).step_by(10).map(|end_s| (end_s, 3)))
}

#[tokio::test(start_paused = true)]
async fn offsets_and_subqueries_do_not_dip_at_the_present() {
    let source = World::with(steady("cart", 10, 600), 600).await.source();
    for source in [HalfElsewhere::without_losses(&source), source] {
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
    let [raw_ms, minutes_ms] = [time_ms(0); 2];
    world
        .set_retention("default", RetentionCutoffs { raw_ms, minutes_ms, ..Default::default() })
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
