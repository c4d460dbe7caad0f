//! `cart` stops after five minutes. `pay` goes on, but its failures end at the same time, like a
//! version that was replaced. The series of both end an hour later.

use std::ops::Range;

use expect_test::expect;

use crate::world::{Spans, World};
use crate::{CALLS, ELAPSED};

const STOP_S: i64 = 300;
const WEEK_S: i64 = 7 * 86_400;

async fn start(alerts: &str) -> World {
    let requests = format!("sum by (service_name) (rate({CALLS}[2m]))");
    let rules = format!("{{ record: requests, expr: '{requests}' }}, {alerts}");
    let mut world = World::with(&format!("{{ name: g, interval: 1m, rules: [{rules}] }}")).await;
    world.report_feed(1, &["cart", "pay"]).await;
    deliver(&mut world, 0..STOP_S, true).await;
    world
}

async fn deliver(world: &mut World, period_s: Range<i64>, has_cart: bool) {
    for end_s in period_s.step_by(20) {
        world.until(end_s + 3).await;
        let pay =
            Spans { service: "pay", end_s, fast: 1, slow: 0, failed: (end_s < STOP_S).into() };
        let cart = Spans { service: "cart", end_s, fast: has_cart.into(), slow: 0, failed: 0 };
        world.deliver(1, [pay, cart], end_s).await;
    }
}

#[tokio::test(start_paused = true)]
async fn alert_on_low_traffic_goes_on_until_its_service_is_back() {
    let mut world = start(&format!(
        "{{ alert: Recorded, expr: 'requests == 0' }},
         {{ alert: Long, expr: 'requests == 0', for: 70m }},
         {{ alert: Each, expr: 'rate({CALLS}[2m]) == 0' }},
         {{ alert: All, expr: 'max(rate({CALLS}{{service_name=\"cart\"}}[2m])) < 0.01' }},
         {{ alert: Absent, expr: 'absent(requests{{service_name=\"cart\"}})', for: 2m }}"
    ))
    .await;
    deliver(&mut world, STOP_S..4400, false).await;
    world.stop_evaluator().await;
    world.start_evaluator();
    deliver(&mut world, 4400..4800, false).await;
    let group = world.group("g");
    let recorded = group.state.for_rule(&group.scheduled.group.rules[1]).expect("it was evaluated");
    let expected = "alerts that go on without a result of the query: 1.";
    assert!(matches!(&recorded.warnings[..], [only] if only.starts_with(expected)), "{recorded:?}");
    deliver(&mut world, 4800..5000, true).await;
    expect![[r#"
        443 firing All
        443 firing Each cart cart SPAN_KIND_SERVER STATUS_CODE_OK
        443 firing Each pay pay SPAN_KIND_SERVER STATUS_CODE_ERROR
        443 firing Recorded cart
        4043 resolved Each pay pay SPAN_KIND_SERVER STATUS_CODE_ERROR
        4163 firing Absent cart
        4643 firing Long cart
        4823 resolved Absent cart
        4823 resolved Each cart cart SPAN_KIND_SERVER STATUS_CODE_OK
        4823 resolved Long cart
        4823 resolved Recorded cart
        4883 resolved All
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn other_conditions_of_the_alert_still_end_it() {
    let sum = |offset| format!("sum(rate({CALLS}{{service_name=\"cart\"}}[2m] {offset}))");
    let mut world = start(&format!(
        "{{ alert: Unless, expr: 'requests == 0 unless on () {ELAPSED} >= 4500' }},
         {{ alert: LessThanBefore, expr: '{} < {}' }}",
        sum(""),
        sum("offset 65m"),
    ))
    .await;
    deliver(&mut world, STOP_S..4600, false).await;
    expect![[r#"
        443 firing Unless cart
        3923 firing LessThanBefore
        4343 resolved LessThanBefore
        4523 resolved Unless cart
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn alert_ends_a_week_after_the_last_span() {
    let mut world = start("{ alert: A, expr: 'requests{service_name=\"cart\"} == 0' }").await;
    deliver(&mut world, STOP_S..600, false).await;
    world.stop_core_until(WEEK_S).await;
    deliver(&mut world, WEEK_S..WEEK_S + 20, false).await;
    world.start_evaluator();
    deliver(&mut world, WEEK_S + 20..WEEK_S + 600, false).await;
    expect![[r#"
        443 firing A cart
        605123 resolved A cart
    "#]]
    .assert_eq(&world.pages());
}
