//! The edge 1 has the services `cart` and `pay`, and dies at 300 s, while `pay` fails. At 600 s `cart`
//! stops, and `pay` recovers.

use std::ops::Range;

use expect_test::expect;
use tributary_model::Tenant;
use tributary_query::{Engine, Params};

use crate::world::{Spans, World, at_second};
use crate::{CALLS, every_ten_seconds};

const DEATH_S: i64 = 300;
const CHANGE_S: i64 = 600;

struct Story {
    /// Whether the edge 2 joins under the name of the dead one. Otherwise it has had half of the
    /// traffic from the start.
    is_replacement: bool,
    /// The services whose clients move to the edge 2.
    moved: &'static [&'static str],
}

impl Story {
    async fn start(&self) -> World {
        let rate = |matcher| format!("sum by (service_name) (rate({CALLS}{matcher}[1m]))");
        let failures = rate("{status_code=\"STATUS_CODE_ERROR\"}");
        let requests = rate("");
        let mut world = World::with(&format!(
            "{{ name: g, interval: 10s, rules: [
                {{ record: requests, expr: '{requests}' }},
                {{ alert: Failing, expr: '{failures} > 0' }},
                {{ alert: Silent, expr: 'requests == 0' }}] }}"
        ))
        .await;
        world.report_feed(1, &["cart", "pay"]).await;
        world.join_as(2, if self.is_replacement { 1 } else { 2 }).await;
        world.report_feed(2, &["cart", "pay"]).await;
        self.go_on(&mut world, 0..900).await;
        world
    }

    async fn go_on(&self, world: &mut World, period_s: Range<i64>) {
        for end_s in every_ten_seconds(period_s.start, period_s.end - 10) {
            world.until(end_s + 3).await;
            if end_s == 700 {
                world.stop_evaluator().await;
                world.start_evaluator();
            }
            let spans = |halves_of: &dyn Fn(&'static str) -> u32| {
                ["cart", "pay"].map(|service| {
                    let is_stopped = service == "cart" && end_s >= CHANGE_S;
                    let fails = service == "pay" && (100..CHANGE_S).contains(&end_s);
                    let halves = if is_stopped { 0 } else { halves_of(service) };
                    let failed = if fails { halves } else { 0 };
                    Spans { service, end_s, fast: 10 * halves, slow: 0, failed }
                })
            };
            let own = u32::from(!self.is_replacement);
            if end_s <= DEATH_S {
                world.deliver(1, spans(&|_| 2 - own), end_s).await;
            }
            let has_moved = |service| end_s > DEATH_S && self.moved.contains(&service);
            if end_s > DEATH_S || !self.is_replacement {
                let own_spans = spans(&|service| if has_moved(service) { 2 } else { own });
                world.deliver(2, own_spans, end_s).await;
            }
        }
    }
}

/// The number of warnings of a query for the rate of a service.
async fn warnings(world: &World, service: &str, time_s: i64) -> usize {
    let query = format!("sum(rate({CALLS}{{service_name='{service}'}}[1m]))");
    let engine = Engine::default();
    let tenant = Tenant::default();
    let time = at_second(time_s);
    let answer = engine.instant(&world.reads(), &tenant, &query, time, &Params::default()).await;
    answer.expect("it is valid").warnings.len()
}

#[tokio::test(start_paused = true)]
async fn edge_with_the_same_name_ends_the_wait_until_the_dead_one_returns() {
    let story = Story { is_replacement: true, moved: &["cart", "pay"] };
    let mut world = story.start().await;
    expect![[r#"
        113 firing Failing pay
        663 resolved Failing pay
        663 firing Silent cart
    "#]]
    .assert_eq(&world.pages());
    assert_eq!([warnings(&world, "pay", 330).await, warnings(&world, "pay", 800).await], [1, 0]);
    assert_eq!(world.core.rules.replaced_edges().len(), 1);

    // The dead edge had counts in its journal.
    let last = Spans { service: "cart", end_s: 310, fast: 60, slow: 0, failed: 0 };
    world.deliver(1, [last], 900).await;
    for start_s in every_ten_seconds(900, 990) {
        story.go_on(&mut world, start_s..start_s + 10).await;
        world.deliver(1, [], start_s).await;
    }
    let recorded = world.samples("requests{service_name='cart'}").await;
    assert!(recorded.contains(&(330, Some(3.0))), "{recorded:?}");
    assert_eq!(world.core.rules.replaced_edges().len(), 0);
    assert!(!world.pages().contains("resolved Silent"), "{}", world.pages());
}

#[tokio::test(start_paused = true)]
async fn sibling_ends_the_wait_only_for_the_services_that_it_has_taken_over() {
    let world = Story { is_replacement: false, moved: &["cart"] }.start().await;
    expect![[r#"
        113 firing Failing pay
        422 firing TributarySiteCutOff warning
        663 firing Silent cart
    "#]]
    .assert_eq(&world.pages());
    assert_eq!([warnings(&world, "cart", 800).await, warnings(&world, "pay", 800).await], [0, 1]);
    let group = world.group("g");
    let held = group.state.for_rule(&group.scheduled.group.rules[1]).expect("it was evaluated");
    let expected = "the data of the edge edge-1 is missing since 2024-10-04T00:05:00Z";
    assert!(matches!(&held.warnings[..], [only] if only.starts_with(expected)), "{held:?}");
}

#[tokio::test(start_paused = true)]
async fn sibling_that_takes_over_all_services_leaves_nothing_held() {
    let world = Story { is_replacement: false, moved: &["cart", "pay"] }.start().await;
    expect![[r#"
        113 firing Failing pay
        663 resolved Failing pay
        663 firing Silent cart
    "#]]
    .assert_eq(&world.pages());
}
