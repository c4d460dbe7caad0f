//! Whether alerting works, as far as this core can tell.

use tributary_time::{Millis, Timestamp};

use super::Rules;

/// The time by which rule groups may be overdue before they count as lagging. It allows for the
/// minute that they may wait while a shard cannot be read.
pub(crate) const MAX_LAG: Millis = Millis::from_mins(2);

/// The evaluator's latest report. It is empty on the other cores.
#[derive(Clone, Default)]
pub(crate) struct EvaluatorReport {
    /// The median time at which the rule groups' next evaluations are due, or the time since which
    /// this core tries to become the evaluator.
    pub(crate) due_at: Option<Timestamp>,
    pub(crate) notification_problems: Vec<String>,
    pub(crate) lagging_tenants: Vec<String>,
}

pub struct RulesHealth {
    /// By how much most rule groups are overdue. `None` unless that is enough to count as lagging.
    pub lag: Option<Millis>,
    /// Why Alertmanagers do not get their notifications, one sentence for each.
    pub notification_problems: Vec<String>,
    /// The tenants whose rules do not keep their intervals, one sentence for each of the first few.
    pub lagging_tenants: Vec<String>,
}

impl Rules {
    pub fn health(&self) -> RulesHealth {
        let EvaluatorReport { due_at, notification_problems, lagging_tenants } =
            self.report.lock().clone();
        let lag = due_at.map(|due_at| self.clock.now() - due_at);
        let lag = lag.filter(|lag| *lag > MAX_LAG);
        RulesHealth { lag, notification_problems, lagging_tenants }
    }
}

impl RulesHealth {
    pub(crate) fn is_lagging(&self) -> bool {
        self.lag.is_some()
    }
}
