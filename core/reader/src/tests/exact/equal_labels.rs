//! Groups with the same labels are one series (decision 0118).

use tributary_model::{Group, Labels};

use super::{
    DAY_S, OtherCores, World, ask, floats, group, merged, spans, steps, time_range, values,
};
use crate::Options;

/// A store with three groups that get the same labels. The first has 100 spans long ago, the second
/// has 10 before midnight, and the third has 1 after midnight.
async fn world() -> World {
    let tier = |name: &str| Labels::from_pairs([(name, "gold")]);
    let first = Group { dimensions: tier("customer_tier"), ..group("cart", "pay") };
    let second = Group { dimensions: tier("customer.tier"), ..group("cart", "pay") };
    let third = Group { external: tier("customer_tier"), ..group("cart", "pay") };
    let content = merged([
        spans(&first, [(-20 * DAY_S, 1000); 100]),
        spans(&second, [(-600, 1000); 10]),
        spans(&third, [(60, 1000)]),
    ]);
    World::with(content, DAY_S).await
}

#[tokio::test(start_paused = true)]
async fn counter_includes_the_groups_that_have_ended() {
    let world = world().await;
    let source = world.source();
    for stage in ["in the head", "after a checkpoint"] {
        for source in [&source, &OtherCores::without_losses(&source)] {
            // The second group ends before the last step.
            for (query, expected) in [
                ("$calls_total", [110.0, 111.0, 111.0]),
                ("sum($latency_count)", [110.0, 111.0, 111.0]),
                ("max_over_time($calls_total[1m])", [110.0, 111.0, 111.0]),
                ("histogram_count($latency_seconds)", [110.0, 111.0, 111.0]),
                ("count($calls_total)", [1.0; 3]),
                ("count(rate($calls_total[5m]))", [1.0; 3]),
                ("max(increase($calls_total[2h]))", [10.0, 11.0, 11.0]),
            ] {
                let found = values(source, query, steps(0, 3600, 1800)).await;
                assert_eq!(found, expected, "{query} {stage}");
            }
        }
        world.compact().await;
    }
}

#[tokio::test(start_paused = true)]
async fn deleted_spans_of_an_ended_group_stay_in_the_counter() {
    let world = world().await;
    world.delete(1, r#"{service_name="cart"}"#, time_range(Some((-900, 0)))).await;
    for start_s in [-1800, 1800] {
        let found = values(&world.source(), "$calls_total", steps(start_s, 1800, 3600)).await;
        assert_eq!(found, [111.0], "from {start_s}");
    }
}

#[tokio::test(start_paused = true)]
async fn query_with_too_many_samples_for_that_warns() {
    let source = world().await.source_with(Options { max_points: 200, ..Options::default() });
    let answer = ask(&source, "count($calls_total)", steps(0, 3000, 1500)).await;
    assert_eq!(floats(&answer), [1.0, 2.0, 2.0]);
    assert!(answer.warnings[0].text.contains("have become the label customer_tier"), "{answer:?}");
}
