//! Whether alerting works, as far as this core can tell.

use super::Rules;

/// The time by which rule groups may be overdue before they count as lagging. It allows for the
/// minute that they may wait while a shard cannot be read.
pub(crate) const MAX_LAG_MS: i64 = 120_000;

/// The evaluator's latest report. It is empty on the other cores.
#[derive(Clone, Default)]
pub(crate) struct EvaluatorReport {
    /// The median time at which the rule groups' next evaluations are due, or the time since which
    /// this core tries to become the evaluator.
    pub(crate) due_ms: Option<i64>,
    pub(crate) notification_problems: Vec<String>,
    pub(crate) lagging_tenants: Vec<String>,
}

pub struct RulesHealth {
    /// By how much most rule groups are overdue. `None` unless that is enough to count as lagging.
    pub lag_ms: Option<i64>,
    /// Why Alertmanagers do not get their notifications, one sentence for each.
    pub notification_problems: Vec<String>,
    /// The tenants whose rules do not keep their intervals, one sentence for each of the first few.
    pub lagging_tenants: Vec<String>,
}

impl Rules {
    pub fn health(&self) -> RulesHealth {
        let EvaluatorReport { due_ms, notification_problems, lagging_tenants } =
            self.report.lock().clone();
        let lag_ms = due_ms.map(|due_ms| self.clock.now_ms() - due_ms);
        let lag_ms = lag_ms.filter(|lag_ms| *lag_ms > MAX_LAG_MS);
        RulesHealth { lag_ms, notification_problems, lagging_tenants }
    }
}

impl RulesHealth {
    pub(crate) fn is_lagging(&self) -> bool {
        self.lag_ms.is_some()
    }
}
