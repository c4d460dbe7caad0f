//! The evaluator over a real store. The simulator has the changes between several cores.

mod budgets;
mod dead_edges;
mod incidents;
mod lagging;
mod late_data;
mod late_edges;
mod own_alerts;
mod pauses;
mod remote_write;
mod silent_services;
mod teams;
mod world;

use std::time::Duration;

use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tributary_metadata::{MetadataCommand, RuleChange};
use tributary_model::{
    DeltaSet, Labels, Naming, NativeHistogram, RequestSamples, RequestSamplesBuilder, SampleValue,
    Tenant,
};
use tributary_proto::{Ack, ShardId};
use tributary_query::report::{self, Requester, SlowQueries};
use tributary_rules::{Author, Options, slo};
use tributary_store::{RuleWrite, ShardCommand};
use tributary_time::Timestamp;

use self::world::{START, Spans, World, at_second};

/// The seconds since the start of a test.
const ELAPSED: &str = "(vector(time()) % 86400)";
const CALLS: &str = "llm_traces_span_metrics_calls_total";

fn every_ten_seconds(from_s: i64, to_s: i64) -> impl Iterator<Item = i64> {
    (from_s..=to_s).step_by(10)
}

#[tokio::test(start_paused = true)]
async fn alert_is_pending_fires_keeps_firing_and_is_resolved() {
    let world = World::with(&format!(
        "{{ name: g, interval: 10s, rules: [
            {{ record: elapsed, expr: '{ELAPSED}' }},
            {{ alert: A, expr: elapsed >= 20 < 70, for: 20s, keep_firing_for: 20s, annotations: {{ at: '{{{{ $value }}}}' }} }}] }}"
    ))
    .await;
    world.until(125).await;
    assert_eq!(
        world.samples("ALERTS{alertstate='pending'}").await,
        [(20, Some(1.0)), (30, Some(1.0)), (40, None)]
    );
    let firing = every_ten_seconds(40, 80).map(|at| (at, Some(1.0))).chain([(90, None)]);
    assert_eq!(world.samples("ALERTS{alertstate='firing'}").await, firing.collect::<Vec<_>>());
    assert_eq!(world.samples("ALERTS_FOR_STATE").await[0], (20, Some(at_second(20).as_secs_f64())));
    assert_eq!(
        world.notified(),
        [(40, None, r#"{at="40"}"#.into()), (40, Some(90), r#"{at="60"}"#.into())]
    );
    world.until(1000).await;
    assert_eq!(world.notified().len(), 1, "the end is repeated");
    world.until(1200).await;
    assert_eq!(world.notified(), [], "but only for 15 minutes");
}

#[tokio::test(start_paused = true)]
async fn slow_query_of_a_rule_names_its_group_and_its_outcome() {
    let slow_queries = SlowQueries::new(Some(Duration::ZERO), Default::default());
    let options = Options { slow_queries: slow_queries.clone(), ..Options::default() };
    let fails = r#"vector(1) + on () (vector(1) or label_replace(vector(1), "a", "b", "", ""))"#;
    let rules = format!("[{{ record: one, expr: '1' }}, {{ record: two, expr: '{fails}' }}]");
    let group = format!("{{ name: g, interval: 10s, rules: {rules} }}");
    let world = World::with_options(&group, options).await;
    world.until(25).await;
    let latest = slow_queries.latest(&Tenant::default(), Timestamp::EPOCH);
    let logged = |query| latest.iter().find(|slow| slow.description.query == query).unwrap();
    assert_eq!(logged("1").description.origin, "rule group g in rules.yml");
    assert_eq!(logged("1").description.requester, Requester::Evaluator);
    assert_eq!(logged("1").description.end, Some(at_second(20)));
    assert_eq!([logged("1").outcome, logged(fails).outcome], ["success", "execution"]);
}

#[tokio::test(start_paused = true)]
async fn many_rule_groups_that_write_together_store_all_their_results() {
    let group = |n| {
        format!(
            "{{ name: g{n}, interval: 10s, rules: [{{ record: r{n}, expr: '{ELAPSED} + {n}' }}] }}"
        )
    };
    let copy = "{ name: copy, interval: 10s, rules: [{ record: copy, expr: r7 }] }";
    let world =
        World::with(&format!("{copy}, {}", (0..100).map(group).collect::<Vec<_>>().join(", ")))
            .await;
    world.until(39).await;
    let from =
        |n| every_ten_seconds(0, 30).map(|at| (at, Some((at + n) as f64))).collect::<Vec<_>>();
    for n in 0..100 {
        assert_eq!(world.samples(&format!("r{n}")).await, from(n));
    }
    assert_eq!(
        world.samples("copy").await,
        from(7),
        "a rule group waits for the one that it reads"
    );
}

#[tokio::test(start_paused = true)]
async fn the_windows_of_objectives_read_the_spans_once() {
    tracing_subscriber::registry().with(report::layer()).init();
    let slow_queries = SlowQueries::new(Some(Duration::ZERO), Default::default());
    let options = Options { slow_queries: slow_queries.clone(), ..Options::default() };
    let mut world = World::with_options("", options).await;
    let tenant = Tenant::default();
    let objectives = "within: 1s".into();
    world.core.rules.apply_objectives(&tenant, Author::Operator, objectives).await.unwrap();
    let at = |end_s| Spans { service: "cart", end_s, fast: 60, slow: 5, failed: 20 };
    world.deliver(1, [at(-900), at(0)], 100).await;
    world.until(70).await;
    let mut queries = slow_queries.latest(&tenant, Timestamp::EPOCH);
    queries.retain(|query| query.description.end == Some(at_second(60)));
    queries.retain(|query| query.description.origin.contains("short windows"));
    let readers = queries.iter().filter(|query| query.report.counts.windows > 0);
    assert_eq!(readers.count(), 1, "of {} queries", queries.len());
}

#[tokio::test(start_paused = true)]
async fn new_evaluator_catches_up_and_notifies_only_the_end() {
    let mut world = World::with(&format!(
        "{{ name: alerts, interval: 10s, rules: [{{ alert: A, expr: elapsed > 0, for: 2m }}, {{ record: copy, expr: elapsed }}] }},
         {{ name: records, interval: 10s, rules: [{{ record: elapsed, expr: '{ELAPSED}' }}, {{ record: early, expr: elapsed <= 30 }}] }}"
    ))
    .await;
    world.until(35).await;
    world.stop_evaluator().await;
    world.until(600).await;
    world.start_evaluator();
    world.until(615).await;
    assert_eq!(
        world.samples("copy").await,
        every_ten_seconds(0, 610).map(|at| (at, Some(at as f64))).collect::<Vec<_>>()
    );
    assert_eq!(
        world.samples("early").await.last(),
        Some(&(40, None)),
        "the series of the earlier evaluator ends"
    );
    assert_eq!(world.notified(), [(130, None, "{}".into())]);
}

#[tokio::test(start_paused = true)]
async fn hours_without_an_evaluator_are_left_to_a_backfill() {
    let mut world = World::with(&format!(
        "{{ name: g, interval: 5m, rules: [{{ record: elapsed, expr: '{ELAPSED}' }}] }}"
    ))
    .await;
    world.until(10).await;
    world.stop_core_until(36_000).await;
    world.start_evaluator();
    world.until(36_010).await;
    assert_eq!(
        world.samples("elapsed").await,
        (0..=36_000).step_by(300).map(|at| (at, Some(at as f64))).collect::<Vec<_>>()
    );
    assert_eq!(
        (world.core.rules.backfills(&Tenant::default()).len(), world.group("g").state.gaps),
        (1, Vec::new())
    );
}

#[tokio::test(start_paused = true)]
async fn failing_rule_says_why_and_the_others_go_on_until_they_are_deleted() {
    let two = r#"label_replace(vector(1), "a", "1", "", "") or label_replace(vector(2), "a", "2", "", "")"#;
    let world = World::with(&format!(
        "{{ name: g, interval: 10s, rules: [{{ record: same, expr: '{two}', labels: {{ a: x }} }}, {{ record: one, expr: 1 }}] }},
         {{ name: limited, limit: 1, rules: [{{ alert: A, expr: '{two}' }}] }}"
    ))
    .await;
    world.until(15).await;
    for (group, expected) in [("g", "same labels"), ("limited", "the limit is 1")] {
        let group = world.group(group);
        let error = group
            .state
            .for_rule(&group.scheduled.group.rules[0])
            .and_then(|state| state.error.clone());
        assert!(error.as_ref().is_some_and(|error| error.contains(expected)), "{error:?}");
    }
    world
        .core
        .rules
        .delete(&Tenant::default(), Author::Operator, &["rules.yml".into()])
        .await
        .expect("it exists");
    world.until(45).await;
    assert_eq!(world.samples("one").await, [(0, Some(1.0)), (10, Some(1.0)), (15, None)]);
    assert!(!world.core.cluster.rule_states().states.keys().any(|key| key.contains("rules.yml")));
}

#[tokio::test(start_paused = true)]
async fn a_recorded_histogram_that_is_too_large_costs_only_itself() {
    let world = World::with(
        "{ name: g, interval: 10s, rules: [{ record: tenth, expr: h * 0.1 }, { record: one, expr: 1 }] }",
    )
    .await;
    world.until(5).await;
    // A whole count takes 2 bytes, and a fraction 10.
    let mut samples = RequestSamplesBuilder::new(&Tenant::default());
    for (size, buckets) in [("narrow", 10), ("wide", 10_000)] {
        let positive = (0..buckets).map(|index| (index, 1.0)).collect();
        let histogram = NativeHistogram { schema: 8, positive, ..NativeHistogram::default() };
        let labels = Labels::from_pairs([("__name__", "h"), ("size", size)]);
        samples.add(&mut labels.iter().collect(), &[(at_second(1), SampleValue::from(&histogram))]);
    }
    let store = world.core.cluster.store();
    let epoch = world.core.cluster.rule_states().evaluator.epoch;
    for (shard, payloads) in RequestSamples::batches(&[samples.finish()], store.shards()) {
        for payload in payloads {
            let write = RuleWrite::Samples(payload.into());
            let command = ShardCommand::FromEvaluator { epoch, write };
            assert_eq!(store.propose(ShardId(shard), command).await, Ok(Ack::Applied));
        }
    }
    world.until(25).await;
    let group = world.group("g");
    let error =
        |index: usize| group.state.for_rule(&group.scheduled.group.rules[index])?.error.clone();
    let tenth_error = error(0).expect("it says what it has left out");
    assert!(
        tenth_error.contains(r#"size="wide""#) && tenth_error.contains("sample_bytes"),
        "{tenth_error}"
    );
    assert_eq!(error(1), None);
    assert_eq!(world.samples("tenth{size='narrow'}").await.len(), 2);
    assert_eq!(world.samples("tenth{size='wide'}").await, []);
}

#[tokio::test(start_paused = true)]
async fn shards_refuse_the_writes_of_an_earlier_evaluator() {
    let world = World::with("").await;
    world.until(5).await;
    let epoch = world.core.cluster.rule_states().evaluator.epoch;
    for (epoch, expected) in [(epoch - 1, Ack::ProducerClosed), (epoch, Ack::Applied)] {
        let write = RuleWrite::Samples(DeltaSet::default().encode().into());
        assert_eq!(
            world
                .core
                .cluster
                .store()
                .propose(ShardId(0), ShardCommand::FromEvaluator { epoch, write })
                .await,
            Ok(expected)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn budgets_are_exact_counts_and_few_failures_raise_no_alert() {
    let mut world = World::with("").await;
    let tenant = Tenant::default();
    let month_s = 30 * 86_400;
    let objectives =
        "{ notify: true, services: { mail: { notify: false }, pay: { within: 1200ms } } }";
    world
        .core
        .rules
        .apply_objectives(&tenant, Author::Operator, objectives.into())
        .await
        .expect("valid");
    let at = |service, end_s, fast, slow, failed| Spans { service, end_s, fast, slow, failed };
    let history = [
        at("pay", -month_s, 100, 100, 100),
        at("pay", 10 - month_s, 900, 7, 3),
        at("pay", -86_400 * 9, 40, 0, 0),
        at("pay", 0, 30, 0, 20),
        at("mail", 0, 30, 0, 20),
        at("night", 0, 2, 0, 1),
    ];
    world.deliver(1, history, 10).await;
    world.until(10).await;

    let naming = Naming::default();
    let objectives = world.core.rules.objectives(&tenant).unwrap();
    let (budgets, _) = slo::budgets(&world.reads(), &tenant, &naming, &objectives, None, START)
        .await
        .expect("reads");
    let pay_budgets = budgets.iter().filter(|budget| budget.service == "pay");
    assert_eq!(
        pay_budgets
            .map(|budget| (budget.requests, budget.bad, budget.allowed()))
            .collect::<Vec<_>>(),
        [(1000.0, 23.0, 1.0), (1000.0, 7.0, 10.0)]
    );

    let (mail_budgets, _) =
        slo::budgets(&world.reads(), &tenant, &naming, &objectives, Some("mail"), START)
            .await
            .expect("reads");
    assert_eq!(mail_budgets, budgets[..2]);

    let firing = |group| {
        let group = world.group(group);
        let rules =
            group.scheduled.group.rules.iter().filter_map(|rule| group.state.for_rule(rule));
        rules
            .flat_map(|state| &state.alerts)
            .filter_map(|alert| Some(alert.labels.get("service_name")?.to_owned()))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [firing("alerts"), firing("alerts without notifications")],
        [["pay"; 2], ["mail"; 2]]
    );
    let notified = world.notified();
    assert!(
        notified.len() == 2 && notified[0].2.contains("40% of its requests of the last 1h fail"),
        "{notified:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn alerts_name_the_window_that_fires_without_a_query_of_their_own() {
    let mut world = World::with("").await;
    world
        .core
        .rules
        .apply_objectives(&Tenant::default(), Author::Operator, "latency: off".into())
        .await
        .unwrap();
    let at = |service, end_s, failed| Spans { service, end_s, fast: 60, slow: 0, failed };
    // The failures of `earlier` are within the last 30 minutes, but not within the last five.
    world.deliver(1, [at("earlier", -900, 20), at("earlier", 0, 0), at("now", 0, 20)], 10).await;
    world.until(10).await;
    let group = world.group("alerts without notifications");
    let critical = group.state.for_rule(&group.scheduled.group.rules[0]).unwrap();
    let windows = critical.alerts.iter().map(|alert| {
        assert_eq!(alert.labels.get("window"), None);
        [alert.labels.get("service_name").unwrap(), alert.annotations.get("window").unwrap()]
    });
    assert_eq!(windows.collect::<Vec<_>>(), [["earlier", "6h"], ["now", "1h"]]);
}

#[tokio::test(start_paused = true)]
async fn a_file_or_a_state_that_cannot_be_read_is_an_error() {
    let mut world =
        World::with("{ name: g, interval: 10s, rules: [{ alert: A, expr: vector(1) }] }").await;
    world.until(65).await;
    world.stop_evaluator().await;
    let book = world.core.cluster.rule_states();
    let cluster = &world.core.cluster;
    let states = book.states.keys().map(|key| (key.clone(), Some("damaged".into()))).collect();
    cluster.change_rule_states(&RuleChange::PutStates { evaluator: None, states }).await.unwrap();
    let group = world.group("g");
    assert!(group.state.for_rule(&group.scheduled.group.rules[0]).unwrap().error.is_some());

    assert!(world.core.rules.unreadable(&Tenant::default()).is_empty());
    let files = world
        .core
        .cluster
        .metadata()
        .rule_files
        .keys()
        .map(|key| (key.clone(), Some("damaged".into())))
        .collect();
    cluster.change(MetadataCommand::PutRuleFiles { files, expected: [].into() }).await.unwrap();
    let errors = world.core.rules.unreadable(&Tenant::default());
    assert!(errors.iter().any(|error| error.contains("rules.yml cannot be loaded")), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_service_gets_a_threshold_of_its_own_unless_one_is_given() {
    let mut world = World::with("").await;
    let tenant = Tenant::default();
    world
        .core
        .rules
        .apply_objectives(&tenant, Author::Operator, "services: { fixed: { within: 1s } }".into())
        .await
        .unwrap();
    let at = |service, fast, slow| Spans { service, end_s: -10, fast, slow, failed: 0 };
    world.deliver(1, [at("fast", 50, 0), at("fixed", 0, 50), at("model", 0, 50)], 60).await;
    world.until(30).await;
    let objectives = world.core.rules.objectives(&tenant).unwrap();
    let (budgets, _) =
        slo::budgets(&world.reads(), &tenant, &Naming::default(), &objectives, None, START)
            .await
            .unwrap();
    let latency_budgets = budgets.iter().filter_map(|budget| {
        Some((budget.objective.within?.as_ms(), budget.objective.is_derived, budget.bad))
    });
    assert_eq!(
        latency_budgets.collect::<Vec<_>>(),
        [(1000, false, 0.0), (1000, false, 50.0), (5000, true, 0.0)]
    );
    assert_eq!(world.core.rules.unreadable(&tenant), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn default_latency_objectives_alert_only_with_a_threshold_which_every_service_gets() {
    let mut world = World::with("").await;
    let tenant = Tenant::default();
    world
        .core
        .rules
        .apply_objectives(&tenant, Author::Operator, "{ notify: true, availability: off }".into())
        .await
        .unwrap();
    let at = |service, end_s, fast, slow| Spans { service, end_s, fast, slow, failed: 0 };
    let models = (0..300)
        .map(|number| at(format!("assistant-with-a-long-name-{number}").leak(), -10, 0, 12));
    let usually_fast = (1..=8).map(|hours| at("cart", -3600 * hours, 50, 0));
    world.deliver(1, models.chain(usually_fast).chain([at("cart", -10, 0, 50)]), 1000).await;
    world.until(15).await;
    assert_eq!(world.notified(), []);
    world.until(70).await;
    let notified = world.notified();
    // The spans were late, so the long windows are healed, and both severities fire.
    let is_of_cart = |(.., annotations): &(_, _, String)| annotations.contains("cart is using up");
    assert!(notified.len() == 2 && notified.iter().all(is_of_cart), "{notified:?}");
    let objectives = world.core.rules.objectives(&tenant).unwrap();
    let naming = Naming::default();
    let (budgets, _) =
        slo::budgets(&world.reads(), &tenant, &naming, &objectives, None, START).await.unwrap();
    assert_eq!(budgets.iter().filter(|budget| budget.objective.is_derived).count(), 300);
    assert_eq!(world.core.rules.unreadable(&tenant), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_service_that_is_silent_for_too_long_has_an_alert() {
    let mut world = World::with("").await;
    let objectives = "{ notify: true, silent_for: 5m, services: { job: { silent_for: off } } }";
    world
        .core
        .rules
        .apply_objectives(&Tenant::default(), Author::Operator, objectives.into())
        .await
        .unwrap();
    let spans = [("pay", -600), ("job", -600), ("cart", 0)].map(|(service, end_s)| Spans {
        service,
        end_s,
        fast: 30,
        slow: 0,
        failed: 0,
    });
    world.deliver(1, spans, 10).await;
    world.until(10).await;
    let notified = world.notified();
    assert!(
        notified.len() == 1 && notified[0].2.contains("pay has served no request for 5m"),
        "{notified:?}"
    );
}
