//! Runs a core with a bucket in memory, and reads the files that it writes.

mod world;

use tributary_model::{Delta, Family, Group, Layout, SPAN_WEIGHT, StatusCode};
use tributary_time::Millis;

use crate::world::{World, calls, group, midnight, span};

#[tokio::test(start_paused = true)]
async fn a_row_has_the_weighted_spans_of_one_group_and_minute() {
    let mut world = World::start().await;
    let mut cart = Group { status: StatusCode::Error, span_name: "GET /".into(), ..group("cart") };
    cart.dimensions.set("error.type", "timeout");
    cart.external.set("region", "eu");
    let mut sampled = Delta::default();
    sampled.observe_weighted(&Layout::default(), 1_000_000_000, 5 * SPAN_WEIGHT / 2);
    let tokens = Group { family: Family::Sum("input_tokens".into()), ..group("chat") };
    let token_delta = Delta {
        sum: tributary_model::Amount::from_whole(700).0 * u128::from(SPAN_WEIGHT),
        buckets: Vec::new(),
        ..span(0)
    };
    let instance = Group { family: Family::Instances, ..group("cart") };
    world
        .send([
            (cart.clone(), midnight(1) - Millis::from_secs(50), span(1_000_000_000)),
            (cart.clone(), midnight(1) - Millis::from_secs(10), span(200_000_000_000_000)),
            // The window that ends at midnight belongs to the last minute of the day before.
            (cart.clone(), midnight(1), sampled),
            (cart, midnight(1) + Millis::from_secs(10), span(0)),
            (tokens, midnight(0) + Millis::MINUTE, token_delta),
            (instance, midnight(0) + Millis::MINUTE, span(1)),
        ])
        .await;
    world.update().await;
    let rows: Vec<_> = world.rows("1970-01-01").await.iter().map(ToString::to_string).collect();
    expect_test::expect![[r#"
        {minute: 1970-01-01 23:59:00.000 +00:00, service_name: "cart", span_name: "GET /", span_kind: "SPAN_KIND_UNSPECIFIED", status_code: "STATUS_CODE_ERROR", labels: {"error_type" -> "timeout", "region" -> "eu"}, calls: 4.5, errors: 4.5, seen_spans: 3, duration_seconds: 200003.5, input_tokens: 0E0, output_tokens: 0E0, sum_name: "", sum_value: 0E0, buckets: [{lower_seconds: 0.917004043, upper_seconds: 1.0, calls: 3.5}, {lower_seconds: 131072.0, upper_seconds: inf, calls: 1.0}]}
        {minute: 1970-01-01 00:00:00.000 +00:00, service_name: "chat", span_name: "", span_kind: "", status_code: "", labels: {}, calls: 0E0, errors: 0E0, seen_spans: 0, duration_seconds: 0E0, input_tokens: 700.0, output_tokens: 0E0, sum_name: "input_tokens", sum_value: 700.0, buckets: []}"#]].assert_eq(&rows.join("\n"));
    assert_eq!(world.calls_by_day().await, calls([("1970-01-01", 4.5), ("1970-01-02", 1.0)]));
}

#[tokio::test(start_paused = true)]
async fn only_a_day_with_late_spans_is_written_again_even_after_a_restart() {
    let mut world = World::start().await;
    world.send_at_noon("cart", [0, 1, 35]).await;
    assert_eq!(world.update().await, 3);
    world = world.restart().await;
    assert_eq!(world.update().await, 0);
    world.send_at_noon("cart", [1]).await;
    assert_eq!(world.update().await, 1);
    let expected = [("1970-01-01", 1.0), ("1970-01-02", 2.0), ("1970-02-05", 1.0)];
    assert_eq!(world.calls_by_day().await, calls(expected));
}

#[tokio::test(start_paused = true)]
async fn a_delete_changes_or_removes_the_file_of_a_day() {
    let mut world = World::start().await;
    world.send_at_noon("cart", [0, 1, 2]).await;
    world.send_at_noon("shop", [1]).await;
    world.update().await;
    world.delete("cart", midnight(0), midnight(2)).await;
    assert_eq!(world.update().await, 1);
    assert_eq!(world.calls_by_day().await, calls([("1970-01-02", 1.0), ("1970-01-03", 1.0)]));
    // A checkpoint moves the deleted spans, and changes nothing.
    world = world.restart().await;
    world.send_at_noon("cart", [3]).await;
    assert_eq!(world.update().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_day_is_written_again_when_as_many_spans_arrive_as_were_deleted() {
    let mut world = World::start().await;
    world.send_at_noon("cart", [0]).await;
    world.update().await;
    world.delete("cart", midnight(0), midnight(1)).await;
    world.send_at_noon("shop", [0]).await;
    world.update().await;
    assert!(world.rows("1970-01-01").await[0].to_string().contains("shop"));
}

#[tokio::test(start_paused = true)]
async fn days_that_have_expired_or_have_become_hours_keep_their_files() {
    let mut world = World::start().await;
    world.send_at_noon("cart", [0, 1, 2, 3]).await;
    world.update().await;
    world.retain_days(3, 2, 1).await;
    world.send_at_noon("cart", [0, 1, 2, 3]).await;
    assert_eq!(world.update().await, 2);
    let expected =
        [("1970-01-01", 1.0), ("1970-01-02", 1.0), ("1970-01-03", 2.0), ("1970-01-04", 2.0)];
    assert_eq!(world.calls_by_day().await, calls(expected));
}

#[tokio::test(start_paused = true)]
async fn a_day_with_several_row_groups_has_each_row_once() {
    let mut world = World::start().await;
    let services = (0..20).map(|number| group(&format!("{number:01000}")));
    for group in services {
        let ends = (1..=1440).map(|minute| midnight(0) + Millis::from_mins(minute));
        world.send(ends.map(|end| (group.clone(), end, span(1)))).await;
    }
    world.update().await;
    assert_eq!(world.row_groups("1970-01-01").await, 2);
    assert_eq!(world.calls_by_day().await, calls([("1970-01-01", 20.0 * 1440.0)]));
}
