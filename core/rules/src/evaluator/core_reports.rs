//! The reports by which cores tell each other whether their evaluators work. The assignment needs
//! them, and so does the Watchdog, which runs on only one core.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use tributary_metadata::{DocumentChanges, RuleChange};
use tributary_proto::link::Levels;
use tributary_raft::Cluster;

use super::LOOK_EVERY;
use super::resources::Resources;
use crate::cluster::core_report::{CoreReport, REPORTS, report_key};
use crate::cluster::document::{Key, pack, unpack};

const REPORT_EVERY: Duration = Duration::from_secs(10);
/// How long a report counts after this core has first seen it.
const FRESH: Duration = Duration::from_secs(35);
/// How long a core that stops waits for the deletion of its report.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The latest report of each core, with the time at which this core has first seen it.
#[derive(Default)]
pub(super) struct CoreReports(BTreeMap<u64, (Bytes, Instant)>);

impl CoreReports {
    /// Reads the latest reports, and notes for the Watchdog whether alerting fails on another core.
    pub(super) fn follow(&mut self, resources: &Resources) {
        let cluster = &resources.rules.cluster;
        let states = cluster.rule_states();
        let mut reports = BTreeMap::new();
        for &core in cluster.membership().cores.keys() {
            if let Some(report) = states.states.get(&report_key(core)) {
                let known = self.0.remove(&core).filter(|(known, _)| known == report);
                reports.insert(core, known.unwrap_or_else(|| (report.clone(), Instant::now())));
            }
        }
        self.0 = reports;

        let evaluators = states.tenants.iter().flat_map(|tenants| tenants.by_tenant.values());
        let mut others: BTreeSet<_> = evaluators.map(|evaluator| evaluator.core).collect();
        others.remove(&cluster.id());
        let reached = resources.alertmanagers.reached();
        let is_impaired = others.iter().any(|core| !self.works(*core, &reached));
        resources.rules.report.lock().is_other_core_impaired = is_impaired;
    }

    pub(super) fn is_fresh(&self, core: u64) -> bool {
        self.0.get(&core).is_some_and(|(_, seen_at)| seen_at.elapsed() < FRESH)
    }

    /// Whether alerting works on another core. Only the Alertmanagers count that this core has
    /// `reached`. One that is down for all cores must not stop the Watchdog at the others.
    fn works(&self, core: u64, reached: &[String]) -> bool {
        let report = self.0.get(&core).and_then(|(report, _)| unpack::<CoreReport>(report).ok());
        report.is_some_and(|report| {
            self.is_fresh(core)
                && !report.is_lagging
                && !report.lacks_shards
                && !report.unreachable_alertmanagers.iter().any(|url| reached.contains(url))
        })
    }
}

/// Saves this core's report every few seconds, and deletes those of former cores. It never returns.
pub(super) async fn write(resources: &Resources) {
    let Resources { rules, metrics, alertmanagers, .. } = resources;
    let cluster = &rules.cluster;
    loop {
        if !needs_reports(cluster) {
            sleep(LOOK_EVERY).await;
            continue;
        }
        let has_tenants = metrics.tenants.get() > 0;
        let report = CoreReport {
            lacks_shards: has_tenants && !resources.freshness().await.has_all_shards,
            written_ms: rules.clock.now().as_ms(),
            is_lagging: rules.health().is_lagging(),
            unreachable_alertmanagers: alertmanagers.unreachable(),
        };
        let mut states = obsolete_reports(cluster);
        states.insert(report_key(cluster.id()), Some(pack(&report)));
        let change = RuleChange::PutStates { evaluator: None, states };
        let is_saved = cluster.change_rule_states(&change).await.is_ok();
        sleep(if is_saved { REPORT_EVERY } else { LOOK_EVERY }).await;
    }
}

/// Deletes the report of a core that stops, so that its tenants move at once.
pub(super) async fn withdraw(cluster: &Cluster) {
    // A drained core has no tenants left, and the cluster no longer takes its entries.
    let is_staying = cluster.membership().staying().any(|(core, _)| core == cluster.id());
    if is_staying && needs_reports(cluster) {
        let states = [(report_key(cluster.id()), None)].into();
        let change = RuleChange::PutStates { evaluator: None, states };
        // Otherwise they move a few seconds after the core has stopped.
        let _ = timeout(WITHDRAWAL_TIMEOUT, cluster.change_rule_states(&change)).await;
    }
}

fn needs_reports(cluster: &Cluster) -> bool {
    !cluster.is_alone() && cluster.membership().level >= Levels::SHARED_EVALUATION
}

/// Returns the deletions of the reports whose cores have left. Only the leader makes them.
fn obsolete_reports(cluster: &Cluster) -> DocumentChanges {
    if !cluster.leads_rule_states() {
        return DocumentChanges::new();
    }
    let present: BTreeSet<_> = cluster.membership().cores.keys().copied().map(report_key).collect();
    let states = cluster.rule_states();
    let keys = states.states.range(Key::from(REPORTS)..).map(|(key, _)| key);
    let keys = keys.take_while(|key| key.starts_with(REPORTS));
    keys.filter(|key| !present.contains(*key)).map(|key| (key.clone(), None)).collect()
}
