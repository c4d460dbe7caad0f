//! Three or five cores evaluate rules over a network that loses datagrams. Again and again, the evaluator goes down, is paused or
//! is partitioned from the others, and sometimes all cores lose power. Then the results have to be those of one evaluator that
//! never stopped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Handle;
use tokio::time::sleep;
use tributary_query::span_series::SpanSeries;

use super::summary::Summary;
use crate::bug::Scenario;
use crate::clock::{SteppingClock, now_ms};
use crate::cluster::{CertificateAuthority, CoreNode, Outage};
use crate::invariants::{self, Observed, Violation};
use crate::trace::Trace;
use crate::weather;

const FAULTS: usize = 4;
/// How long the rules run before the first fault, so that the first period of the alert is over.
const WARM_UP: Duration = Duration::from_secs(24);
/// How long they get to catch up after the last one.
const CATCH_UP: Duration = Duration::from_secs(15);

pub(crate) async fn run(
    scenario: Scenario,
    trace: &Trace,
    summary: &Summary,
) -> Result<(), Violation> {
    let (observed, ca) = (Observed::new(trace.clone(), false), CertificateAuthority::new());
    let count = *[3, 3, 5].choose(&mut thread_rng()).expect("some");
    let cores = Vec::from_iter(
        (1..=count).map(|number| CoreNode::start(number, count, &ca, observed.clone(), scenario)),
    );
    let settles = || {
        invariants::settles(&cores, |status| {
            invariants::is_settled(&cores, status) && !status.evaluator.is_empty()
        })
    };
    weather::set_storm(false);
    settles().await?;
    sleep(WARM_UP).await;

    let (from_ms, mut epochs) = (now_ms(), BTreeSet::new());
    weather::set_storm(true);
    // Short faults leave the role where it is.
    while epochs.len() <= FAULTS {
        sleep(Duration::from_millis(thread_rng().gen_range(1..6_000))).await;
        let known = cores
            .iter()
            .filter_map(CoreNode::life)
            .map(|life| life.cluster.node.rule_states().evaluator);
        let Some(evaluator) = known.max_by_key(|evaluator| evaluator.epoch) else { continue };
        let is_evaluator = |core: &&CoreNode| {
            core.life().is_some_and(|life| life.cluster.node.id == evaluator.core)
        };
        if let Some(core) = cores.iter().find(is_evaluator) {
            epochs.insert(evaluator.epoch);
            summary.count(|counts| &mut counts.outages);
            hit(core, &cores, trace).await;
        }
    }
    weather::set_storm(false);
    settles().await?;
    let to_ms = now_ms();
    sleep(CATCH_UP).await;
    observed.check()?;

    let core = cores.choose(&mut thread_rng()).expect("some");
    let life = core.life().expect("the cluster has settled");
    let source = SpanSeries::new(life.store, Default::default(), Arc::new(SteppingClock::new(0)));
    let source = source.with_others(life.others.expect("there are several cores"));
    core.machine
        .run(invariants::rules_run_once(source, observed.delivered, (from_ms, to_ms)))
        .await
        .expect("the core runs")
}

async fn hit(core: &CoreNode, all: &[CoreNode], trace: &Trace) {
    let (name, node) = (&core.name, core.machine.node.id());
    let away = sleep(Duration::from_millis(thread_rng().gen_range(1..12_000)));
    match thread_rng().gen_range(0..7) {
        0 | 1 => {
            let outage = Outage::random(None);
            trace.event(format_args!("{name}: {outage:?}"));
            core.machine.go_down(outage).await;
            core.unplug();
            away.await;
            core.machine.come_up();
        }
        2 | 3 => {
            trace.event(format_args!("{name}: paused"));
            Handle::current().pause(node);
            away.await;
            Handle::current().resume(node);
        }
        4 | 5 => {
            trace.event(format_args!("{name}: partitioned"));
            weather::cut(&core.machine.node).await;
        }
        _ => {
            trace.event("all cores lose power");
            for core in all {
                core.machine.lose_power();
                core.unplug();
            }
            away.await;
            all.iter().for_each(|core| core.machine.come_up());
        }
    }
}
