//! Whether alerting works, as far as this core can tell.

use std::collections::BTreeMap;

use tributary_model::Tenant;
use tributary_time::{Millis, Timestamp};

use super::Rules;

/// The time by which rule groups may be overdue before they count as lagging. It allows for the
/// minute that they may wait while a shard cannot be read.
pub(crate) const MAX_LAG: Millis = Millis::from_mins(2);

/// The largest number of tenants with lagging or paused rules that the status of a core names.
const MAX_NAMED: usize = 5;

/// The latest report of this core's evaluator.
#[derive(Default)]
pub(crate) struct EvaluatorReport {
    /// The median time at which its tenants' next evaluations are due, or the time since which this
    /// core tries to assign the tenants.
    pub(crate) due_at: Option<Timestamp>,
    pub(crate) notification_problems: Vec<String>,
    /// For each tenant whose rules do not keep their intervals, the reason.
    pub(crate) lagging_tenants: BTreeMap<Tenant, String>,
    /// A sentence for each pause of its tenants' rules.
    pub(crate) pauses: Vec<String>,
    /// Whether another core has tenants for which alerting does not work.
    pub(crate) is_other_core_impaired: bool,
}

pub struct RulesHealth {
    /// By how much the rules of most tenants are overdue. `None` unless that counts as lagging.
    pub lag: Option<Millis>,
    /// Why Alertmanagers do not get their notifications, one sentence for each.
    pub notification_problems: Vec<String>,
    /// The tenants whose rules are paused or do not keep their intervals, one sentence for each of the
    /// first few.
    pub warnings: Vec<String>,
}

impl Rules {
    pub fn health(&self) -> RulesHealth {
        let report = self.report.lock();
        let lag = report.due_at.map(|due_at| self.clock.now() - due_at);
        RulesHealth {
            lag: lag.filter(|lag| *lag > MAX_LAG),
            notification_problems: report.notification_problems.clone(),
            warnings: [about_pauses(&report.pauses), about_lag(&report.lagging_tenants)].concat(),
        }
    }

    /// Whether the rules of this core lag, or alerting does not work on another one.
    pub(crate) fn is_alerting_impaired(&self) -> bool {
        self.health().is_lagging() || self.report.lock().is_other_core_impaired
    }
}

impl RulesHealth {
    pub(crate) fn is_lagging(&self) -> bool {
        self.lag.is_some()
    }
}

fn about_pauses(pauses: &[String]) -> Vec<String> {
    let mut warnings: Vec<_> = pauses.iter().take(MAX_NAMED).cloned().collect();
    if pauses.len() > MAX_NAMED {
        warnings.push("the rules of more tenants are paused: see tributary_rules_paused".into());
    }
    warnings
}

fn about_lag(problems: &BTreeMap<Tenant, String>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (tenant, problem) in problems.iter().take(MAX_NAMED) {
        warnings.push(format!(
            "alerts of the tenant {tenant} come late: {problem}. 'tributary ctl rule list --tenant {tenant}' shows how long each rule takes"
        ));
    }
    if problems.len() > MAX_NAMED {
        let more = problems.len() - MAX_NAMED;
        warnings.push(format!(
            "alerts of {more} more tenants come late: the cluster needs more cores or CPUs, or fewer rules"
        ));
    }
    warnings
}
