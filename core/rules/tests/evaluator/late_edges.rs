//! The edge 1 has the service `cart`. The edge 2 has `pay` and `mail`, and is cut off for a while.

use std::ops::Range;
use std::time::Duration;

use expect_test::expect;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_query::{Engine, Params};
use tributary_rules::{Author, Options};

use crate::world::{Spans, World};
use crate::{CALLS, every_ten_seconds};

const ALL_RESULTS: &str = "{__name__=~'ALERTS.*|failures|requests.*'}";
const NEVER: Range<i64> = 0..0;

/// All times are those of the ends of windows.
#[derive(Clone, Default)]
struct Story {
    cut: Range<i64>,
    failures: Vec<(&'static str, Range<i64>)>,
    /// When the edge 2 is back for a moment during the cut, and the watermark that it reaches then.
    partial_s: Option<(i64, i64)>,
    /// When `pay` fails at the edge 1 too.
    sibling_failure: Range<i64>,
    /// By how many seconds the edge 2 is always behind.
    lag_s: i64,
    /// When the core restarts.
    restarts_s: Vec<i64>,
    /// Further rule groups, after a comma.
    more_groups: &'static str,
    /// When an operator pauses the rules, and when they are resumed.
    pause_s: Option<(i64, i64)>,
    /// When the rule `Added` is created.
    added_s: Option<i64>,
    /// The format level of the cluster, if it is not the newest.
    level: Option<u32>,
}

impl Story {
    async fn run(&self, until_s: i64) -> World {
        let rate = |matcher| format!("sum by (service_name) (rate({CALLS}{matcher}[1m]))");
        let failures = rate("{status_code=\"STATUS_CODE_ERROR\"}");
        let requests = rate("");
        let groups = format!(
            "{{ name: records, interval: 10s, rules: [
                {{ record: failures, expr: '{failures} > 0' }},
                {{ record: requests, expr: '{requests}' }},
                {{ record: 'requests:mean', expr: 'avg_over_time(requests[2m])' }}] }},
             {{ name: alerts, interval: 10s, rules: [
                {{ alert: Failing, expr: failures, for: 2m }},
                {{ alert: Quiet, expr: 'requests:mean < 0.9 and on () vector(time()) % 86400 > 300 < 9000' }}] }}{}",
            self.more_groups
        );
        let level = self.level.unwrap_or(Levels::SUPPORTED.newest);
        let mut world = World::at_level(level, &groups, Options::default()).await;
        world.report_feed(1, &["cart"]).await;
        world.report_feed(2, &["pay", "mail"]).await;
        let mut waiting = Vec::new();
        for end_s in every_ten_seconds(0, until_s) {
            world.until(end_s + 3).await;
            if self.restarts_s.contains(&end_s) {
                world.stop_evaluator().await;
                world.start_evaluator();
            }
            if let Some((from_s, to_s)) = self.pause_s {
                if end_s == from_s {
                    world.core.rules.pause(&Tenant::default(), false).await.expect("it has rules");
                } else if end_s == to_s {
                    world.core.rules.resume(&Tenant::default()).await.expect("it is saved");
                }
            }
            if self.added_s == Some(end_s) {
                let added =
                    "{ name: added, interval: 10s, rules: [{ alert: Added, expr: failures }] }";
                world.apply(&format!("{groups}, {added}")).await;
            }
            let spans = |service| {
                let fails = self
                    .failures
                    .iter()
                    .any(|(failing, at)| *failing == service && at.contains(&end_s));
                Spans { service, end_s, fast: 10, slow: 0, failed: fails.into() }
            };
            let failed = self.sibling_failure.contains(&end_s).into();
            let sibling = Spans { service: "pay", end_s, fast: 0, slow: 0, failed };
            world.deliver(1, [spans("cart"), sibling], end_s).await;
            waiting.extend(["pay", "mail"].map(spans));
            let watermark_s = match self.partial_s {
                Some((at_s, watermark_s)) if at_s == end_s => Some(watermark_s),
                _ => (!self.cut.contains(&end_s)).then_some(end_s - self.lag_s),
            };
            if let Some(watermark_s) = watermark_s {
                let due: Vec<_> =
                    waiting.extract_if(.., |spans| spans.end_s <= watermark_s).collect();
                world.deliver(2, due, watermark_s).await;
            }
        }
        world
    }

    /// Returns the pages, after it has compared all results with those of the same story without
    /// the network partition.
    async fn heals(&self, until_s: i64) -> String {
        let Story { failures, sibling_failure, more_groups, .. } = self.clone();
        let undisturbed = Story { failures, sibling_failure, more_groups, ..Story::default() };
        let expected =
            Box::pin(undisturbed.run(until_s)).await.values(ALL_RESULTS, until_s - 30).await;
        let world = Box::pin(self.run(until_s)).await;
        let found = world.values(ALL_RESULTS, until_s - 30).await;
        let differences: Vec<_> = found.symmetric_difference(&expected).take(9).collect();
        assert!(differences.is_empty(), "{differences:?}");
        let backfills = world.core.rules.backfills(&Tenant::default());
        assert!(backfills.iter().all(|backfill| backfill.errors.is_empty()), "{backfills:?}");
        let months = world.core.cluster.store().views()[0].month_revisions(&Tenant::default());
        let has_deletes = months.iter().any(|(_, (_, last_delete))| *last_delete > 0);
        assert_eq!(has_deletes, self.level.is_some_and(|level| level < Levels::CORRECTIONS));
        world.pages()
    }
}

#[tokio::test(start_paused = true)]
async fn alerts_of_another_site_fire_and_resolve_at_their_usual_times() {
    let failures = vec![("cart", 500..700), ("cart", 900..910), ("cart", 1000..1010)];
    let usual = Story { failures, cut: NEVER, ..Story::default() };
    let cut = Story { cut: 400..1300, ..usual.clone() };
    let pages = cut.heals(1400).await;
    let cart_pages: Vec<_> = pages.lines().filter(|line| !line.contains("CutOff")).collect();
    assert_eq!(cart_pages, usual.run(1400).await.pages().lines().collect::<Vec<_>>());
    expect![[r#"
        510 firing TributarySiteCutOff warning
        633 firing Failing cart
        763 resolved Failing cart
        1304 resolved TributarySiteCutOff warning
    "#]]
    .assert_eq(&pages);
}

#[tokio::test(start_paused = true)]
async fn alert_of_a_site_is_held_while_it_is_cut_off() {
    let failures = vec![("pay", 100..600), ("mail", 100..1400)];
    let story = Story { failures, cut: 400..1300, ..Story::default() };
    expect![[r#"
        233 firing Failing mail
        233 firing Failing pay
        510 firing TributarySiteCutOff warning
        1304 resolved TributarySiteCutOff warning
        1324 resolved Failing pay
        1463 resolved Failing mail
    "#]]
    .assert_eq(&story.heals(1600).await);
}

#[tokio::test(start_paused = true)]
async fn failure_during_the_cut_is_notified_once_as_past_and_one_that_lasts_fires_at_once() {
    let failures = vec![("pay", 500..700), ("pay", 900..910), ("mail", 1100..1500)];
    let story = Story { failures, cut: 400..1300, ..Story::default() };
    expect![[r#"
        510 firing TributarySiteCutOff warning
        1304 resolved TributarySiteCutOff warning
        1324 firing Failing 2024-10-04T00:10:20Z pay
        1324 firing Failing mail
        1563 resolved Failing mail
        1983 resolved Failing 2024-10-04T00:10:20Z pay
    "#]]
    .assert_eq(&story.heals(2000).await);
}

#[tokio::test(start_paused = true)]
async fn alert_that_a_partial_backlog_has_raised_hides_no_later_failure() {
    let failures = vec![("pay", 550..820), ("pay", 950..1150)];
    let story =
        Story { failures, cut: 400..1300, partial_s: Some((1000, 800)), ..Story::default() };
    expect![[r#"
        510 firing TributarySiteCutOff warning
        1024 firing Failing pay
        1304 resolved TributarySiteCutOff warning
        1324 firing Failing 2024-10-04T00:17:50Z pay
        1324 resolved Failing pay
    "#]]
    .assert_eq(&story.heals(1400).await);
}

#[tokio::test(start_paused = true)]
async fn failure_at_the_end_of_a_partial_backlog_is_notified_although_a_later_one_has_paged() {
    let story = Story {
        failures: vec![("pay", 550..820)],
        sibling_failure: 950..1300,
        cut: 400..1300,
        partial_s: Some((1150, 800)),
        ..Story::default()
    };
    expect![[r#"
        510 firing TributarySiteCutOff warning
        1083 firing Failing pay
        1174 firing Failing 2024-10-04T00:11:10Z pay
        1304 resolved TributarySiteCutOff warning
        1363 resolved Failing pay
    "#]]
    .assert_eq(&story.heals(1500).await);
}

#[tokio::test(start_paused = true)]
async fn failure_that_lasts_is_not_sent_as_past_if_its_backlog_overtakes_the_healing() {
    let story = Story {
        failures: vec![("pay", 550..2000)],
        sibling_failure: 950..2000,
        cut: 400..2000,
        partial_s: Some((1150, 800)),
        ..Story::default()
    };
    let mut world = story.run(1170).await;
    while world.samples("failures").await[0].0 >= 950 {
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    // The recording rule is healed with a part of the backlog, and the alerting rule is not yet.
    let spans = |end_s| Spans { service: "pay", end_s, fast: 10, slow: 0, failed: 1 };
    world.deliver(2, every_ten_seconds(810, 1170).map(spans), 1170).await;
    world.until(1180).await;
    let pages = world.pages();
    let failing: Vec<_> = pages.lines().filter(|line| line.contains("Failing")).collect();
    assert_eq!(failing, ["1083 firing Failing pay"]);
}

#[tokio::test(start_paused = true)]
async fn outage_is_healed_before_the_upgrade_is_finished() {
    let failures = vec![("pay", 300..700)];
    let story = Story { failures, cut: 400..900, level: Some(2), ..Story::default() };
    let pages = story.heals(1000).await;
    assert!(pages.contains("resolved Failing pay"), "{pages}");
}

#[tokio::test(start_paused = true)]
async fn failure_that_spans_two_chunks_of_the_healing_is_notified() {
    // The first chunk ends at 1030.
    let story = Story { failures: vec![("pay", 850..1100)], cut: 400..1300, ..Story::default() };
    expect![[r#"
        510 firing TributarySiteCutOff warning
        1304 resolved TributarySiteCutOff warning
        1324 firing Failing 2024-10-04T00:16:10Z pay
    "#]]
    .assert_eq(&story.run(1400).await.pages());
}

#[tokio::test(start_paused = true)]
async fn failure_is_notified_although_the_evaluator_stops_between_two_of_its_chunks() {
    let story = Story { failures: vec![("pay", 850..1100)], cut: 400..1300, ..Story::default() };
    let mut world = story.run(1320).await;
    while world.samples("ALERTS{alertname='Failing', alertstate='firing'}").await.is_empty() {
        // A sleep would let the whole healing run, since that takes no time.
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    world.stop_evaluator().await;
    assert!(!world.pages().contains("Failing"), "its end is not known yet");
    world.start_evaluator();
    world.until(1450).await;
    let pages = world.pages();
    assert_eq!(pages.matches("firing Failing 2024-10-04T00:16:10Z pay").count(), 1, "{pages}");
}

#[tokio::test(start_paused = true)]
async fn rule_that_is_created_during_the_cut_notifies_only_of_failures_since_then() {
    let failures = vec![("pay", 500..550), ("mail", 1000..1050)];
    let story = Story {
        failures,
        cut: 400..1300,
        added_s: Some(800),
        restarts_s: vec![900],
        ..Story::default()
    };
    let pages = story.run(1400).await.pages();
    let firing: Vec<_> = pages.lines().filter(|line| line.contains("firing Added")).collect();
    assert!(matches!(firing[..], [only] if only.ends_with("mail")), "{pages}");
}

#[tokio::test(start_paused = true)]
async fn slo_alerts_read_the_healed_results_until_the_long_windows_run_again() {
    let mut world = World::with("").await;
    let objectives = "{ notify: true, latency: off }".into();
    let rules = &world.core.rules;
    rules.apply_objectives(&Tenant::default(), Author::Operator, objectives).await.expect("valid");
    world.report_feed(1, &["pay"]).await;
    let mut waiting = Vec::new();
    // The long windows are evaluated at 900 without the failures, and next at 1200.
    for end_s in every_ten_seconds(0, 1260) {
        world.until(end_s + 3).await;
        let failed = if (500..600).contains(&end_s) { 5 } else { 0 };
        waiting.push(Spans { service: "pay", end_s, fast: 10, slow: 0, failed });
        if !(400..930).contains(&end_s) {
            world.deliver(1, std::mem::take(&mut waiting), end_s).await;
        }
    }
    expect![[r#"
        510 firing TributarySiteCutOff warning
        934 resolved TributarySiteCutOff warning
        953 firing ErrorBudgetBurn pay critical availability
        953 firing ErrorBudgetBurn pay warning availability
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn past_alert_of_an_slo_is_notified_although_another_objective_has_moved_its_rule() {
    let objectives = |others| {
        let services = format!("{{ {others} pay: {{ silent_for: 2m }} }}");
        format!("{{ notify: true, availability: off, latency: off, services: {services} }}")
    };
    let mut world = World::with("").await;
    let tenant = Tenant::default();
    world.report_feed(1, &["pay"]).await;
    let mut waiting = Vec::new();
    for end_s in every_ten_seconds(0, 1500) {
        if let 0 | 1100 = end_s {
            let text = objectives(if end_s == 0 { "" } else { "cart: { silent_for: 5m }," });
            let rules = &world.core.rules;
            rules.apply_objectives(&tenant, Author::Operator, text).await.expect("valid");
        }
        world.until(end_s + 3).await;
        if !(500..900).contains(&end_s) {
            waiting.push(Spans { service: "pay", end_s, fast: 10, slow: 0, failed: 0 });
        }
        if !(400..1300).contains(&end_s) {
            world.deliver(1, std::mem::take(&mut waiting), end_s).await;
        }
    }
    expect![[r#"
        510 firing TributarySiteCutOff warning
        1304 resolved TributarySiteCutOff warning
        1323 firing ServiceSilent 2024-10-04T00:11:00Z pay critical
    "#]]
    .assert_eq(&world.pages());
}

#[tokio::test(start_paused = true)]
async fn outage_is_healed_although_the_core_restarts_during_and_after_it() {
    let restarts_s = vec![420, 800, 1310, 1340, 1350];
    let failures = vec![("pay", 500..700)];
    let story = Story { failures, cut: 400..1300, restarts_s, ..Story::default() };
    let pages = story.heals(1500).await;
    let firing = pages.lines().filter(|line| line.contains("firing") && !line.contains("CutOff"));
    expect![[r#"
        [
            "1334 firing Failing 2024-10-04T00:10:20Z pay",
        ]
    "#]]
    .assert_debug_eq(&firing.collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn outage_that_ends_during_a_pause_is_healed_when_the_rules_are_resumed() {
    let story = Story {
        failures: vec![("pay", 450..650)],
        cut: 400..900,
        pause_s: Some((800, 1100)),
        restarts_s: vec![1000],
        ..Story::default()
    };
    let pages = story.heals(1300).await;
    assert_eq!(pages.matches("firing Failing").count(), 1, "{pages}");
}

#[tokio::test(start_paused = true)]
async fn rules_that_read_their_own_results_are_healed() {
    let more_groups = r#", { name: cycles, interval: 10s, rules: [
        { record: 'requests:total', expr: 'requests + requests:total or requests' },
        { record: 'requests:doubled', expr: '2 * requests:total' },
        { record: 'requests:low_limit', expr: 'failures and on (service_name) ALERTS{alertname="High"}' },
        { alert: High, expr: 'failures > 0.09 or requests:low_limit > 0.02' }] }"#;
    let failures = vec![("pay", 500..700), ("mail", 800..1250)];
    let story = Story { failures, more_groups, cut: 400..1200, ..Story::default() };
    let pages = story.heals(1400).await;
    let high: Vec<_> = pages.lines().filter(|line| line.contains("High")).collect();
    expect![[r#"
        [
            "1203 firing High mail",
            "1223 firing High 2024-10-04T00:09:10Z pay",
            "1303 resolved High mail",
        ]
    "#]]
    .assert_debug_eq(&high);
}

#[tokio::test(start_paused = true)]
async fn edge_that_always_lags_has_its_alerts_within_minutes() {
    let story = Story { failures: vec![("pay", 500..1100)], lag_s: 90, ..Story::default() };
    expect![[r#"
        903 firing Failing pay
        1503 resolved Failing pay
    "#]]
    .assert_eq(&story.run(1700).await.pages());
}

#[tokio::test(start_paused = true)]
async fn edge_that_stays_away_holds_its_alerts_until_it_is_removed() {
    let story = Story { failures: vec![("pay", 100..600)], cut: 400..i64::MAX, ..Story::default() };
    let world = story.run(2000).await;
    let notified = world.notified();
    let site_alert = notified.iter().find(|(.., annotations)| annotations.contains("No data"));
    expect![[r#"{description="The cores see no new failure of its services and jobs, and no recovery. When the data arrives, the rules are evaluated again for this period.",edges="edge-2",services="mail, pay",summary="No data has arrived from edge-2 since 2024-10-04T00:06:30Z."}"#]].assert_eq(&site_alert.unwrap().2);
    assert_eq!(notified.iter().filter(|(_, ended, _)| ended.is_some()).count(), 0);

    let engine = Engine::default();
    let tenant = Tenant::default();
    for (query, warnings) in [("failures", 1), ("requests:mean{service_name='cart'}", 0)] {
        let now = tributary_runtime::Clock::now(&*world.clock);
        let answer = engine.instant(&world.reads(), &tenant, query, now, &Params::default()).await;
        assert_eq!(answer.unwrap().warnings.len(), warnings, "{query}");
    }

    world.remove_edge(2).await;
    world.until(2100).await;
    assert!(world.pages().contains("resolved Failing pay"), "{}", world.pages());
    assert_eq!(world.core.rules.backfills(&tenant), []);
}
