//! Data that is late although its edge is on time, and rules that change while data is missing.

use std::ops::Range;

use expect_test::expect;
use tributary_model::Tenant;
use tributary_rules::{Options, RuleFilter};
use tributary_time::Millis;

use crate::world::{Spans, World, at_second, seconds};
use crate::{CALLS, every_ten_seconds};

const RESULTS: &str = "{__name__=~'ALERTS.*|requests|failures|down'}";
const HEALINGS: &str = "tributary_rule_healings_total";

fn rules(factor: u32, threshold: f64, more: &str) -> String {
    let rate = |matcher| format!("sum by (service_name) (rate({CALLS}{matcher}[30s]))");
    let failures = rate("{status_code=\"STATUS_CODE_ERROR\"}");
    format!(
        "{{ name: g, interval: 10s, rules: [
            {{ record: requests, expr: '{factor} * {}' }},
            {{ record: failures, expr: '{failures} > 0' }},
            {{ alert: Failing, expr: 'failures > {threshold}', {more} }}] }}",
        rate("")
    )
}

fn spans(service: &'static str, end_s: i64, failures: &[Range<i64>]) -> Spans {
    let failed = failures.iter().any(|failure| failure.contains(&end_s)).into();
    Spans { service, end_s, fast: 10, slow: 0, failed }
}

/// The edge 1 has the service `cart`. `arrival_s` returns when the spans of a window reach it.
async fn run(
    world: &mut World,
    period: Range<i64>,
    failures: &[Range<i64>],
    arrival_s: impl Fn(i64) -> i64,
) {
    for now_s in period.step_by(10) {
        world.until(now_s + 3).await;
        let due = every_ten_seconds(0, now_s).filter(|end_s| arrival_s(*end_s) == now_s);
        world.deliver(1, due.map(|end_s| spans("cart", end_s, failures)), now_s).await;
    }
}

fn queued(period: Range<i64>) -> impl Fn(i64) -> i64 {
    move |end_s| if period.contains(&end_s) { period.end } else { end_s }
}

async fn assert_same_results(world: &World, expected: &World, until_s: i64) {
    let expected = expected.values(RESULTS, until_s).await;
    let found = world.values(RESULTS, until_s).await;
    let differences: Vec<_> = found.symmetric_difference(&expected).take(9).collect();
    assert!(differences.is_empty(), "{differences:?}");
}

fn pages_of(world: &World, word: &str) -> String {
    world.pages().split_inclusive('\n').filter(|line| line.contains(word)).collect()
}

#[tokio::test(start_paused = true)]
async fn failure_in_the_queue_of_a_collector_is_notified_although_the_core_restarts() {
    let failures = [320..360, 1000..1010];
    let mut on_time = World::with(&rules(1, 0.0, "")).await;
    run(&mut on_time, 0..600, &failures, |end_s| end_s).await;
    let mut world = World::with(&rules(1, 0.0, "")).await;
    run(&mut world, 0..430, &failures, queued(300..420)).await;
    // The late period is then only in the shard's checkpoint.
    world.core.cluster.store().checkpoint().await.expect("the disk is well");
    world.stop_evaluator().await;
    world.start_evaluator();
    run(&mut world, 430..600, &failures, queued(300..420)).await;
    assert_same_results(&world, &on_time, 570).await;
    expect![[r#"
        455 firing Failing 2024-10-04T00:05:20Z cart
    "#]]
    .assert_eq(&world.pages());

    // The next evaluator does not heal it again.
    let healings = world.core.rules.backfills(&Tenant::default());
    world.stop_evaluator().await;
    world.start_evaluator();
    run(&mut world, 600..700, &failures, |end_s| end_s).await;
    assert_eq!(world.core.rules.backfills(&Tenant::default()), healings);
}

#[tokio::test(start_paused = true)]
async fn single_failure_among_the_usual_stragglers_is_notified_and_healings_are_rare() {
    let mut world = World::with(&rules(1, 0.0, "keep_firing_for: 15m")).await;
    for now_s in every_ten_seconds(100, 3700) {
        world.until(now_s + 3).await;
        let failed = (now_s == 1000).into();
        let straggler = Spans { service: "cart", end_s: now_s - 60, fast: 1, slow: 0, failed };
        world.deliver(1, [spans("cart", now_s, &[]), straggler], now_s).await;
    }
    expect![[r#"
        1472 firing Failing cart
        1883 resolved Failing cart
    "#]]
    .assert_eq(&world.pages());
    assert_eq!(world.counter(HEALINGS), 8);
    // The stored series show the alert from the failure until `keep_firing_for` has passed.
    let firing = world.samples("ALERTS").await;
    let firing: Vec<_> = firing.iter().filter(|(_, value)| value.is_some()).collect();
    assert_eq!((firing[0].0, firing[firing.len() - 1].0), (940, 1860));
}

#[tokio::test(start_paused = true)]
async fn late_samples_do_not_let_a_later_page_stand_for_a_failure_in_spans() {
    let failures = [120..140, 200..400];
    let mut world = World::with(&rules(1, 0.0, "")).await;
    run(&mut world, 0..210, &failures, queued(100..200)).await;
    world.deliver_samples(1, "up", [(100, 1.0)], 200).await;
    run(&mut world, 210..300, &failures, |end_s| end_s).await;
    expect![[r#"
        213 firing Failing cart
        224 firing Failing 2024-10-04T00:02:00Z cart
    "#]]
    .assert_eq(&world.pages());
}

const ON_SAMPLES: &str = "{ name: g, interval: 10s, rules: [
    { record: down, expr: 'count(up == 0)' }, { alert: Down, expr: 'up == 0' }] }";

/// The sample of each tenth second is 0 at the `failures`, and otherwise 1.
async fn scrape(
    world: &mut World,
    period: Range<i64>,
    failures: &[i64],
    arrival_s: impl Fn(i64) -> i64,
) {
    for now_s in period.step_by(10) {
        world.until(now_s).await;
        let due = every_ten_seconds(0, now_s).filter(|time_s| arrival_s(*time_s) == now_s);
        let samples = due.map(|time_s| (time_s, f64::from(!failures.contains(&time_s))));
        world.deliver_samples(1, "up", samples, now_s).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failed_scrape_is_notified_once_whether_prometheus_lags_or_stalls() {
    let failures = [100, 330];
    let mut on_time = World::with(ON_SAMPLES).await;
    scrape(&mut on_time, 0..600, &failures, |time_s| time_s).await;
    let mut world = World::with(ON_SAMPLES).await;
    scrape(&mut world, 0..600, &failures, |time_s| queued(300..400)(time_s + 10)).await;
    assert_same_results(&world, &on_time, 380).await;
    expect![[r#"
        112 firing Down
        122 resolved Down
        464 firing Down 2024-10-04T00:05:30Z
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn import_heals_the_results_and_pages_no_one() {
    let world = World::with(ON_SAMPLES).await;
    world.until(300).await;
    world.core.rules.note_import(&Tenant::default(), at_second(200)).await.expect("it is saved");
    world.import_samples("up", [(100, 0.0), (130, 1.0)]).await;
    world.until(400).await;
    let down: Vec<_> = world.values("down", 400).await.into_iter().map(|found| found.1).collect();
    assert_eq!(down, [100, 110, 120]);
    // Later healings find nothing that was missed either.
    world.import_samples("other", [(50, 1.0)]).await;
    world.until(1200).await;
    assert_eq!(world.pages(), "");
}

#[tokio::test(start_paused = true)]
async fn failure_that_arrives_late_during_an_import_is_notified() {
    let world = World::with(ON_SAMPLES).await;
    world.until(600).await;
    world.core.rules.note_import(&Tenant::default(), at_second(200)).await.expect("it is saved");
    world.import_samples("up", [(100, 0.0), (130, 1.0), (400, 0.0), (430, 1.0)]).await;
    world.until(700).await;
    expect![[r#"
        624 firing Down 2024-10-04T00:06:40Z
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn data_that_is_older_than_the_limit_is_listed_as_a_gap_until_it_is_backfilled() {
    let options = Options { max_healing_age: Millis::from_mins(5), ..Options::default() };
    let mut world = World::with_options(&rules(1, 0.0, ""), options).await;
    let failures = [120..140, 520..540];
    run(&mut world, 0..700, &failures, queued(100..600)).await;
    expect![[r#"
        624 firing Failing 2024-10-04T00:08:40Z cart
    "#]]
    .assert_eq(&world.pages());
    let gaps = world.group("g").state.gaps;
    let gaps: Vec<_> = gaps.iter().map(|gap| (seconds(gap.from), seconds(gap.to))).collect();
    assert!(matches!(gaps[..], [(100, 300..=320)]), "{gaps:?}");

    let rules = &world.core.rules;
    let [from, to] = [0, 400].map(at_second);
    rules.backfill(&Tenant::default(), RuleFilter::default(), from, to).await.expect("valid");
    run(&mut world, 700..730, &failures, |end_s| end_s).await;
    assert_eq!(world.group("g").state.gaps, []);

    // A single window is missing in all results whose range includes it.
    world.deliver(1, [spans("pay", 50, &[])], 720).await;
    run(&mut world, 730..900, &failures, |end_s| end_s).await;
    let gaps = world.group("g").state.gaps;
    assert_eq!(
        gaps.iter().map(|gap| [gap.from, gap.to].map(seconds)).collect::<Vec<_>>(),
        [[50, 80]]
    );
}

/// The edge 2 with the service `pay` is cut off in a period. Both services fail three times. The rules
/// are replaced at these times.
async fn with_edits(cut: Range<i64>, edits: &[(i64, String)]) -> World {
    let mut world = World::with(&edits[0].1).await;
    world.report_feed(1, &["cart"]).await;
    world.report_feed(2, &["pay"]).await;
    let failures = [220..250, 420..450, 620..650];
    let mut waiting = Vec::new();
    for end_s in every_ten_seconds(0, 900) {
        world.until(end_s + 3).await;
        world.deliver(1, [spans("cart", end_s, &failures)], end_s).await;
        waiting.push(spans("pay", end_s, &failures));
        if !cut.contains(&end_s) {
            world.deliver(2, std::mem::take(&mut waiting), end_s).await;
        }
        if let Some((_, groups)) = edits.iter().find(|(time_s, _)| *time_s == end_s) {
            world.until(end_s + 8).await;
            // The evaluator does not see this edit happen.
            let is_down = end_s == 500;
            if is_down {
                world.stop_evaluator().await;
            }
            world.apply(groups).await;
            if is_down {
                world.start_evaluator();
            }
        }
    }
    world
}

#[tokio::test(start_paused = true)]
async fn outage_is_healed_with_the_rules_of_its_time() {
    let edits = [
        (0, rules(1, 0.0, "labels: { severity: low }")),
        (300, rules(2, 100.0, "labels: { severity: low }")),
        (500, rules(3, 0.0, "labels: { severity: high }")),
    ];
    let expected = Box::pin(with_edits(0..0, &edits)).await;
    let world = Box::pin(with_edits(150..800, &edits)).await;
    assert_same_results(&world, &expected, 480).await;
    let recorded = world.values("requests{service_name='pay'}", 800).await;
    assert_eq!(recorded.last().map(|found| &*found.2), Some("3.000000000"));
    expect![[r#"
        233 firing Failing cart low
        633 firing Failing cart high
        823 firing Failing 2024-10-04T00:10:20Z pay high
        823 firing Failing 2024-10-04T00:03:40Z pay low
    "#]]
    .assert_eq(&pages_of(&world, "firing Failing"));
}

#[tokio::test(start_paused = true)]
async fn failure_that_lasted_when_its_rule_got_other_labels_is_notified_with_both() {
    let [low, high] = ["low", "high"].map(|own| format!("labels: {{ severity: {own} }}"));
    let edits = [(0, rules(1, 0.0, &low)), (230, rules(1, 0.0, &high))];
    let world = Box::pin(with_edits(150..300, &edits)).await;
    expect![[r#"
        324 firing Failing 2024-10-04T00:03:50Z pay high
        324 firing Failing 2024-10-04T00:03:40Z pay low
    "#]]
    .assert_eq(&pages_of(&world, "Z pay"));
}

#[tokio::test(start_paused = true)]
async fn healing_that_begins_just_after_an_edit_does_not_prolong_keep_firing_for() {
    let edits = [0.0, 100.0].map(|threshold| rules(1, threshold, "keep_firing_for: 1m"));
    let edits: Vec<_> = [0, 290].into_iter().zip(edits).collect();
    let expected = Box::pin(with_edits(0..0, &edits)).await;
    let world = Box::pin(with_edits(350..450, &edits)).await;
    assert_same_results(&world, &expected, 480).await;
}

#[tokio::test(start_paused = true)]
async fn healing_keeps_what_a_backfill_has_made_of_an_edited_rule() {
    let mut world = World::with(&rules(1, 0.0, "")).await;
    run(&mut world, 0..200, &[], |end_s| end_s).await;
    world.apply(&rules(2, 0.0, "")).await;
    let [from, to] = [0, 200].map(at_second);
    let backfill =
        world.core.rules.backfill(&Tenant::default(), RuleFilter::default(), from, to).await;
    backfill.expect("valid");
    run(&mut world, 200..300, &[], |end_s| end_s).await;
    world.deliver(1, [spans("pay", 50, &[])], 290).await;
    run(&mut world, 300..400, &[], |end_s| end_s).await;
    assert!(!world.values("requests{service_name='pay'}", 100).await.is_empty());
    let cart = world.samples("requests{service_name='cart'}").await;
    assert!(cart[4..].iter().all(|(_, value)| *value == Some(2.0)), "{cart:?}");
}

#[tokio::test(start_paused = true)]
async fn healing_brings_back_no_deleted_series_and_repeats_no_page() {
    let failures = [120..150, 900..910];
    let mut world = World::with(&rules(1, 0.0, "")).await;
    run(&mut world, 0..300, &failures, |end_s| end_s).await;
    world.delete("{__name__=~'requests|ALERTS.*'}").await;
    world.deliver(1, [spans("pay", 100, &[100..110, 0..0])], 290).await;
    run(&mut world, 300..400, &failures, |end_s| end_s).await;
    let deleted = "{__name__=~'requests|ALERTS.*', service_name='cart'}";
    assert_eq!(world.values(deleted, 270).await, [].into());
    expect![[r#"
        133 firing Failing cart
        320 firing Failing 2024-10-04T00:01:40Z pay
    "#]]
    .assert_eq(&pages_of(&world, "firing"));

    // The delete had no end, but does not concern what comes after it.
    run(&mut world, 400..700, &[120..150, 520..540], queued(500..600)).await;
    assert_eq!(pages_of(&world, "00:08:40Z cart").lines().count(), 1, "{}", world.pages());
    assert!(world.samples("ALERTS{service_name='cart'}").await.contains(&(530, Some(1.0))));
}

#[tokio::test(start_paused = true)]
async fn healing_that_has_failed_stays_listed_after_the_next_one() {
    // The rule fails while there are two services.
    let one =
        format!("sum by (service_name) (rate({CALLS}[30s]) > 0) * on () group_right vector(1)");
    let mut world = World::with(&format!(
        "{{ name: g, interval: 10s, rules: [{{ record: r, expr: '{one}' }}] }}"
    ))
    .await;
    run(&mut world, 0..200, &[], |end_s| end_s).await;
    world.deliver(1, [spans("pay", 100, &[])], 190).await;
    run(&mut world, 200..700, &[], queued(400..500)).await;
    let healings = world.core.rules.backfills(&Tenant::default());
    let listed: Vec<_> = healings.iter().map(|own| (seconds(own.from), own.errors.len())).collect();
    assert_eq!(listed, [(100, 1), (400, 0)]);
}

#[tokio::test(start_paused = true)]
async fn late_data_of_paused_rules_is_healed_when_they_are_resumed() {
    let failures = [120..150, 900..910];
    let mut world = World::with(&rules(1, 0.0, "")).await;
    run(&mut world, 0..250, &failures, queued(100..300)).await;
    world.core.rules.pause(&Tenant::default(), false).await.expect("it has rules");
    run(&mut world, 250..450, &failures, queued(100..300)).await;
    world.core.rules.resume(&Tenant::default()).await.expect("it is saved");
    run(&mut world, 450..600, &failures, |end_s| end_s).await;
    expect![[r#"
        475 firing Failing 2024-10-04T00:02:00Z cart
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn kafka_source_that_is_down_holds_only_the_alerts_of_its_own_services() {
    let silent = format!("sum by (service_name) (rate({CALLS}[30s])) < 0.5");
    let silent =
        format!("{{ name: s, interval: 10s, rules: [{{ alert: Silent, expr: '{silent}' }}] }}");
    let mut world = World::with("").await;
    world.report_feed(1, &["cart", "pay"]).await;
    world.report_source(1, &["pay"], None).await;
    let mut waiting = Vec::new();
    for end_s in every_ten_seconds(0, 700) {
        world.until(end_s + 3).await;
        match end_s {
            60 => world.apply(&format!("{}, {silent}", rules(1, 0.0, ""))).await,
            310 => world.report_source(1, &["pay"], Some(295)).await,
            540 => world.report_source(1, &["pay"], None).await,
            _ => {}
        }
        waiting.push(spans("pay", end_s, &[350..380, 0..0]));
        let mut due =
            if (300..480).contains(&end_s) { Vec::new() } else { std::mem::take(&mut waiting) };
        // The service that does not use Kafka stops meanwhile.
        due.extend((end_s < 350).then(|| spans("cart", end_s, &[])));
        world.deliver(1, due, end_s).await;
        if end_s == 400 {
            let group = world.group("s");
            let state = group.state.for_rule(&group.scheduled.group.rules[0]).expect("it runs");
            assert_eq!(state.late_edges, ["edge-1/kafka"]);
        }
    }
    expect![[r#"
        373 firing Silent cart
        501 firing Failing 2024-10-04T00:05:50Z pay
    "#]]
    .assert_eq(&world.pages());
}

/// The variable `TRIBUTARY_HEALINGS` sets their number. `.ci/full` runs 2,000, which take a quarter of an hour.
#[tokio::test(start_paused = true)]
async fn healings_leave_nothing_that_grows_and_deletes_still_work() {
    let count =
        std::env::var("TRIBUTARY_HEALINGS").map_or(40, |text| text.parse().expect("a number"));
    let rule = format!("{{ record: requests, expr: 'sum(increase({CALLS}[1m]))' }}");
    let mut world = World::with(&format!("{{ name: g, interval: 30s, rules: [{rule}] }}")).await;
    let tenant = Tenant::default();
    let mut kept = Vec::new();
    for round in 0..count {
        for now_s in (90 * round..90 * (round + 1)).step_by(10) {
            world.until(now_s + 3).await;
            let late = (now_s % 90 == 0).then(|| spans("cart", now_s - 60, &[]));
            world.deliver(1, late.into_iter().chain([spans("cart", now_s, &[])]), now_s).await;
        }
        let view = &world.core.cluster.store().views()[0];
        let has_deletes = view.month_revisions(&tenant).iter().any(|(_, (_, delete))| *delete > 0);
        let states = &world.core.cluster.rule_states().states;
        kept.push((view.late_periods(&tenant).len(), states.len(), has_deletes));
    }
    assert!(world.counter(HEALINGS) >= count - 1, "{}", world.counter(HEALINGS));
    assert_eq!(kept[kept.len() - 1], kept[35]);
    world.delete("requests").await;
    assert_eq!(world.samples("requests").await, []);
}
