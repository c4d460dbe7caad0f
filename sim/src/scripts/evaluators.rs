//! The rules of many tenants, whose evaluators move between the cores.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::sleep;
use tributary_core::CoreHandle;
use tributary_metadata::Evaluator;
use tributary_model::Tenant;
use tributary_rules::{Author, FileChange, RulesError};
use tributary_time::{Millis, Timestamp};

use super::steps::until;
use crate::clock::now;
use crate::cluster::{CoreNode, Cores, Outage};
use crate::invariants::{RULES, rules_run_once, team};

const TENANTS: usize = 10;
/// How late the rules of a tenant may be after its core has failed.
const MAX_DELAY: Millis = Millis::from_secs(15);
/// The time that a packet takes between distant cores.
pub(super) const DISTANCE: Duration = Duration::from_millis(60);
const GROUPS: usize = 4;
const RULES_OF_GROUP: usize = 16;
const WATCHDOG: &str = "TributaryWatchdog";

pub(super) async fn each_tenants_rules_run_once_while_cores_fail_and_return(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    let tenants: Vec<_> = (0..TENANTS).map(team).collect();
    for tenant in &tenants {
        let file = FileChange { name: "rules.yml".into(), text: RULES.into() };
        first.handle().rules.apply(tenant, Author::Operator, vec![file]).await.expect("valid");
    }
    until(|| busy_cores(first) == 4).await;
    sleep(Duration::from_secs(10)).await;
    let from = now();

    for (failing, observer, is_planned) in [(first, second, false), (third, first, true)] {
        // This observer may learn later than the previous one that a core has got tenants again.
        until(|| busy_cores(observer) == 4).await;
        let before = evaluators(observer);
        let failed = failing.id();
        let failed_at = now();
        if is_planned {
            failing.machine.go_down(Outage::Stop).await;
        } else {
            failing.machine.lose_power();
        }
        until(|| have_evaluated_after(observer, &tenants, failed_at + Millis::SECOND)).await;
        assert!(now() - failed_at < MAX_DELAY, "the rules have paused for {:?}", now() - failed_at);
        let after = evaluators(observer);
        for (tenant, earlier) in &before {
            assert_eq!(
                after[tenant] != *earlier,
                earlier.core == failed,
                "{tenant} after the loss of {failed}: from {before:?} to {after:?}"
            );
        }
        failing.start().await;
        until(|| busy_cores(observer) == 4).await;
    }
    // This core is back before its tenants would move.
    second.machine.lose_power();
    second.start().await;
    first.handle().rules.pause(&tenants[0], false).await.expect("the cores have a quorum");
    sleep(Duration::from_secs(20)).await;
    cores.retry(|core| resume(core, tenants[0].clone())).await;

    sleep(Duration::from_secs(25)).await;
    let to = now();
    until(|| have_evaluated_after(first, &tenants, to + Millis::from_secs(4))).await;
    for tenant in tenants {
        let delivered = cores.surroundings.observed.delivered.clone();
        let checked = cores.call(|core| rules_run_once(core, tenant, delivered, from..=to));
        checked.await.expect("the cores run").expect("the guarantees hold");
    }
}

pub(super) async fn distance_does_not_add_up_for_independent_rules(cores: &Cores) {
    let [first, ..] = &cores.all;
    cores.settle().await;
    let rules = (0..RULES_OF_GROUP).map(|n| format!("{{ record: r{n}, expr: 'absent(m{n})' }}"));
    let rules = rules.collect::<Vec<_>>().join(", ");
    for file in 0..GROUPS {
        let rules = rules.replace("record: r", &format!("record: g{file}_r"));
        let text = format!("groups: [{{ name: g, interval: 30s, rules: [{rules}] }}]");
        cores.apply_rules(&file.to_string(), text).await;
    }
    sleep(Duration::from_secs(70)).await;
    let evaluator = cores.evaluator_of(&Tenant::default()).expect("the cluster is healthy");
    assert!(evaluator.handle().series.needs_other_cores());
    let groups = first.handle().rules.groups(&Tenant::default());
    for status in groups.iter().filter(|status| status.scheduled.group.name == "g") {
        for rule in &status.scheduled.group.rules {
            let state = status.state.for_rule(rule).expect("it was evaluated");
            assert_eq!((state.results, &state.error), (1, &None));
        }
        // One after the other in two slots, these rules would need 64 round trips.
        let round_trips = status.state.seconds / (2 * DISTANCE).as_secs_f32();
        assert!(round_trips < 6.0, "{round_trips}");
    }
}

pub(super) async fn the_watchdog_stops_while_another_core_reaches_no_alertmanager(cores: &Cores) {
    let delivered = &cores.surroundings.observed.delivered;
    let [first, ..] = &cores.all;
    let text = "groups: [{ name: g, interval: 5s, rules: [{ alert: Page, expr: vector(1) }] }]";
    for team in (0..TENANTS).map(team) {
        let file = FileChange { name: "rules.yml".into(), text: text.into() };
        first.handle().rules.apply(&team, Author::Operator, vec![file]).await.expect("valid");
    }
    until(|| busy_cores(first) == 3 && delivered.is_firing(WATCHDOG)).await;
    sleep(Duration::from_secs(20)).await;
    let with_watchdog = cores.evaluator_of(&Tenant::system()).expect("the cluster is healthy");
    let other =
        cores.in_use().find(|core| core.id() != with_watchdog.id()).expect("there are three");

    delivered.set_unreachable_from(Some(&other.machine.name));
    until(|| !delivered.is_firing(WATCHDOG)).await;
    delivered.set_unreachable_from(None);
    until(|| delivered.is_firing(WATCHDOG)).await;
}

async fn resume(core: CoreHandle, tenant: Tenant) -> Result<bool, RulesError> {
    core.rules.resume(&tenant).await
}

fn evaluators(observer: &CoreNode) -> BTreeMap<Tenant, Evaluator> {
    let tenants = observer.handle().cluster.rule_states().tenants.clone();
    tenants.map(|tenants| tenants.by_tenant.clone()).unwrap_or_default()
}

fn busy_cores(observer: &CoreNode) -> usize {
    evaluators(observer).values().map(|evaluator| evaluator.core).collect::<BTreeSet<_>>().len()
}

fn have_evaluated_after(observer: &CoreNode, tenants: &[Tenant], time: Timestamp) -> bool {
    let rules = observer.handle().rules;
    let groups = tenants.iter().flat_map(|tenant| rules.groups(tenant));
    let mut own = groups.filter(|status| status.scheduled.file == "rules.yml");
    own.all(|status| status.state.evaluated_at > Some(time))
}
