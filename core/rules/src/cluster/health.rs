//! Whether alerting works, as far as this core can tell.

use super::Rules;

/// Rules that are overdue by more milliseconds than this are not evaluated for the present. They
/// wait for up to a minute while a shard cannot be read.
const MAX_LAG_MS: i64 = 120_000;

/// The evaluator's latest report. It is empty on the other cores.
#[derive(Clone, Default)]
pub(crate) struct EvaluatorReport {
    /// Since when half of the rule groups are due, or since when this core tries to become the
    /// evaluator.
    pub(crate) due_ms: Option<i64>,
    pub(crate) notification_problems: Vec<String>,
}

pub struct RulesHealth {
    /// By how much most rule groups are overdue, if they are not evaluated for the present.
    pub lag_ms: Option<i64>,
    /// Why Alertmanagers do not get their notifications, one sentence for each.
    pub notification_problems: Vec<String>,
}

impl Rules {
    pub fn health(&self) -> RulesHealth {
        let EvaluatorReport { due_ms, notification_problems } = self.report.lock().clone();
        let lag_ms = due_ms.map(|due_ms| self.clock.now_ms() - due_ms);
        RulesHealth { lag_ms: lag_ms.filter(|lag_ms| *lag_ms > MAX_LAG_MS), notification_problems }
    }
}

impl RulesHealth {
    pub(crate) fn is_lagging(&self) -> bool {
        self.lag_ms.is_some()
    }
}
