//! What a tenant's rules may cost, and what happens beyond that.

use tributary_access::{Limits, TenantSpec};
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange, RuleState};

use crate::world::World;

async fn set_limits(world: &World, limits: Limits) {
    let spec = |revision| TenantSpec { revision, limits, ..TenantSpec::default() };
    world.core.control.tenants.apply(Tenant::default(), spec, false).await.expect("valid");
}

async fn apply(world: &World, name: &str, groups: &str) -> Result<(), String> {
    let files = vec![FileChange { name: name.into(), text: format!("groups: [{groups}]") }];
    let applied = world.core.rules.apply(&Tenant::default(), Author::Team, files).await;
    applied.map_err(|error| error.to_string())
}

fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(", ")
}

fn states(world: &World, group: &str) -> Vec<RuleState> {
    let status = world.group(group);
    let rules = status.scheduled.group.rules.iter();
    rules.map(|rule| status.state.for_rule(rule).expect("it was evaluated").clone()).collect()
}

fn fails_for(state: &RuleState, limit: &str) -> bool {
    state.error.as_ref().is_some_and(|error| error.contains(limit))
}

#[tokio::test(start_paused = true)]
async fn small_files_that_multiply_their_size_are_refused_with_a_short_error() {
    let world = World::with("").await;
    let labels = list(500, |n| format!("l{n}: '{{{{{n}}}}}'"));
    let alerts = list(1900, |_| "{ alert: a, expr: a }".into());
    let readers = list(1900, |_| "{ record: a, expr: a+a+a+a }".into());
    let mistakes = list(10_000, |_| "{}".into());
    for (group, reason) in [
        (format!("{{ name: g, labels: {{ {labels} }}, rules: [{alerts}] }}"), "rule_memory"),
        (format!("{{ name: g, rules: [{readers}] }}"), "rule_dependencies"),
        (format!("{{ name: {}, rules: [{mistakes}] }}", "g".repeat(100_000)), "was not checked"),
    ] {
        let error = apply(&world, "a", &group).await.unwrap_err();
        assert!(error.contains(reason) && error.len() < 50_000, "{error:.500}");
    }
    let services = list(5000, |n| format!("s{n}: {{ within: {}ms }}", n + 1));
    let text = format!("services: {{ {services} }}");
    let applied = world.core.rules.apply_objectives(&Tenant::default(), Author::Team, text).await;
    assert!(applied.unwrap_err().to_string().contains("fewer different objectives"));
}

#[tokio::test(start_paused = true)]
async fn a_stored_file_beyond_a_limit_fails_alone_until_the_limit_is_raised() {
    let world = World::with("{ name: small, rules: [{ record: one, expr: vector(1) }] }").await;
    let rules = list(100, |n| format!("{{ record: r{n}, expr: vector(1) }}"));
    apply(&world, "z", &format!("{{ name: large, rules: [{rules}] }}")).await.unwrap();
    let problems = || world.core.rules.unreadable(&Tenant::default());

    set_limits(&world, Limits { rule_memory: Some(50_000), ..Limits::default() }).await;
    world.until(70).await;
    assert!(matches!(&problems()[..], [only] if only.contains("limit rule_memory of 50000")));
    assert_eq!(world.samples("one").await.len(), 2);
    apply(&world, "another", "").await.unwrap();

    set_limits(&world, Limits::default()).await;
    world.until(130).await;
    assert_eq!((problems().len(), states(&world, "large").len()), (0, 100));
}

#[tokio::test(start_paused = true)]
async fn alerts_beyond_the_budget_fail_their_rules_but_a_small_one_still_pages() {
    let world = World::with("").await;
    set_limits(&world, Limits { alert_bytes: Some(150_000), ..Limits::default() }).await;
    let large = |n| {
        format!(
            "{{ alert: a{n}, expr: vector(1), annotations: {{ x: '{{{{printf \"%60000d\" 1}}}}' }} }}"
        )
    };
    let rules = list(4, large);
    let group = format!("{{ name: g, rules: [{rules}, {{ alert: Page, expr: vector(1) }}] }}");
    apply(&world, "a", &group).await.unwrap();
    world.until(130).await;
    let outcome = |state: &RuleState| (state.alerts.len(), fails_for(state, "limit alert_bytes"));
    assert_eq!(
        states(&world, "g").iter().map(outcome).collect::<Vec<_>>(),
        [(1, false), (1, false), (0, true), (0, true), (1, false)]
    );
    assert!(world.pages().contains("firing Page"));
}

#[tokio::test(start_paused = true)]
async fn new_series_beyond_the_limit_are_not_stored_but_known_ones_go_on() {
    let world = World::with("").await;
    set_limits(&world, Limits { recorded_series: Some(5), ..Limits::default() }).await;
    let rules = "{ record: one, expr: vector(1) }, \
                 { record: churn, expr: 'count_values(\"at\", vector(time()))' }";
    apply(&world, "a", &format!("{{ name: g, interval: 10s, rules: [{rules}] }}")).await.unwrap();
    world.until(105).await;
    assert_eq!(world.samples("one").await.len(), 11);
    assert_eq!(world.values("churn", 105).await.len(), 4);
    assert!(fails_for(&states(&world, "g")[1], "limit recorded_series of 5"));
}

#[tokio::test(start_paused = true)]
async fn a_rule_whose_results_exceed_the_budget_fails_alone() {
    let world = World::with("").await;
    set_limits(&world, Limits { recorded_bytes: Some(30_000), ..Limits::default() }).await;
    let text = "x".repeat(20_000);
    let rules =
        list(2, |n| format!("{{ record: r{n}, expr: vector(1), labels: {{ x: {text} }} }}"));
    apply(&world, "a", &format!("{{ name: g, rules: [{rules}] }}")).await.unwrap();
    world.until(70).await;
    let states = states(&world, "g");
    assert!(states[0].error.is_none() && fails_for(&states[1], "limit recorded_bytes"));
}

#[tokio::test(start_paused = true)]
async fn no_alert_of_the_default_tenant_poses_as_one_of_the_cluster() {
    let alert = "{ alert: TributaryWatchdog, expr: vector(1), labels: { tenant: system } }";
    let world = World::with(&format!("{{ name: g, rules: [{alert}] }}")).await;
    world.until(10).await;
    let labels = world.alert_labels().pop_first().expect("it was sent");
    assert_eq!([labels.get("tenant"), labels.get("exported_tenant")], [None, Some("system")]);
}
