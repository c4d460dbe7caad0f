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
