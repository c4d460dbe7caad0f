//! `cart` stops after five minutes. `pay` goes on, but its failures end at the same time, like a
//! version that was replaced. The series of both end an hour later.

use std::ops::Range;

use expect_test::expect;
use tributary_model::Tenant;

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
async fn alert_that_any_service_can_cause_goes_on_while_one_is_silent() {
    let mut world = start(&format!(
        "{{ alert: Min, expr: 'min(requests) == 0' }},
         {{ alert: Count, expr: 'count(requests == 0) > 0' }},
         {{ alert: Sum, expr: 'sum(requests) < 0.07 and on () {ELAPSED} > 300 < 4200' }},
         {{ alert: Versions, expr: 'count(rate({CALLS}{{service_name=\"pay\"}}[2m]) == 0)' }}"
    ))
    .await;
    deliver(&mut world, STOP_S..4400, false).await;
    deliver(&mut world, 4400..4600, true).await;
    expect![[r#"
        443 firing Count
        443 firing Min
        443 firing Sum
        443 firing Versions
        4043 resolved Versions
        4223 resolved Sum
        4523 resolved Count
        4523 resolved Min
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn alert_on_a_number_of_silent_services_goes_on_while_enough_are_silent() {
    let each = ["cart", "mail"].map(|service| {
        let rate = format!("sum(rate({CALLS}{{service_name=\"{service}\"}}[2m]))");
        format!("{{ record: each, expr: '{rate}', labels: {{ team: {service} }} }}")
    });
    let mut world = start(&format!(
        "{}, {{ alert: Two, expr: 'count(requests == 0) > 1' }},
         {{ alert: TwoRules, expr: 'count(each == 0) > 1' }},
         {{ alert: Percent, expr: '100 * count(each == 0) > 50' }}",
        each.join(", ")
    ))
    .await;
    for end_s in (STOP_S..5200).step_by(20) {
        world.until(end_s + 3).await;
        let has_mail = !(900..4800).contains(&end_s);
        let spans = |service, fast| Spans { service, end_s, fast, slow: 0, failed: 0 };
        world.deliver(1, [spans("pay", 1), spans("mail", has_mail.into())], end_s).await;
    }
    expect![[r#"
        443 firing Percent
        1043 firing Two
        1043 firing TwoRules
        4823 resolved Percent
        4823 resolved Two
        4823 resolved TwoRules
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn alert_on_the_results_of_hundreds_of_rules_goes_on() {
    let recording = |service: &str| {
        let rate = format!("sum(rate({CALLS}{{service_name=\"{service}\"}}[2m]))");
        format!("{{ record: each, expr: '{rate}', labels: {{ team: {service} }} }}")
    };
    let others: Vec<_> = (0..1000).map(|number| recording(&format!("other-{number}"))).collect();
    let own = format!("{}, {{ alert: A, expr: 'each == 0' }}", recording("cart"));
    // The other rules run only once.
    let groups = format!(
        "{{ name: a, interval: 1d, rules: [{}] }}, {{ name: b, interval: 1m, rules: [{own}] }}",
        others.join(", ")
    );
    let mut world = World::with(&groups).await;
    world.report_feed(1, &["cart", "pay"]).await;
    deliver(&mut world, 0..STOP_S, true).await;
    deliver(&mut world, STOP_S..4200, false).await;
    assert_eq!(world.pages(), "443 firing A cart\n");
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

#[tokio::test(start_paused = true)]
async fn silent_service_does_not_hold_the_alert_of_another_recording_rule() {
    let recording = |service: &str| {
        let rate = format!("sum(rate({CALLS}{{service_name=\"{service}\"}}[2m]))");
        format!("{{ record: each, expr: '{rate}', labels: {{ team: {service} }} }}")
    };
    let mut rules: Vec<_> = (0..8).map(|number| recording(&format!("other-{number}"))).collect();
    rules.extend([recording("cart"), recording("pay"), "{ alert: A, expr: 'each == 0' }".into()]);
    let mut world = start(&rules.join(", ")).await;
    deliver(&mut world, STOP_S..4100, false).await;
    // Now `pay` has a short outage too.
    for end_s in (4100..4300).step_by(20) {
        world.until(end_s + 3).await;
        world.deliver(1, [], end_s).await;
    }
    deliver(&mut world, 4300..4400, false).await;
    expect![[r#"
        443 firing A cart
        4223 firing A pay
        4343 resolved A pay
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn healing_keeps_the_alert_of_a_silent_service() {
    let copied = "labels: { service_name: '{{ $labels.service_name }}' }";
    let mut world = start(&format!("{{ alert: A, expr: 'requests == 0', {copied} }}")).await;
    deliver(&mut world, STOP_S..4200, false).await;
    // The edge is cut off, and then delivers its backlog.
    world.until(4500).await;
    let pay = |end_s| Spans { service: "pay", end_s, fast: 1, slow: 0, failed: 0 };
    world.deliver(1, (4200..4500).step_by(20).map(pay), 4480).await;
    deliver(&mut world, 4500..4700, false).await;
    let healings = world.core.rules.backfills(&Tenant::default());
    assert!(
        matches!(&healings[..], [only] if only.is_finished && only.errors.is_empty()),
        "{healings:?}"
    );
    let firing: Vec<_> = (420..=4620).step_by(60).map(|time_s| (time_s, Some(1.0))).collect();
    assert_eq!(world.samples("ALERTS{service_name='cart'}").await[..firing.len()], firing);
    assert!(!world.pages().contains("resolved A"), "{}", world.pages());
}
