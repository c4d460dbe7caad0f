//! The metrics of budgets.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{Counter, Gauge, Metric, metric_specs};

metric_specs! {
    /// The size of the budget: in bytes if its name ends with `_bytes`, and in slots otherwise.
    Gauge "tributary_budget_capacity" ["budget"] => CAPACITY;
    /// The bytes or slots that are in use.
    Gauge "tributary_budget_used" ["budget"] => USED;
    /// Requests that wait for the budget (backpressure).
    Gauge "tributary_budget_waiting" ["budget"] => WAITING;
    /// Attempts that were refused because the budget or a tenant's share of it was full (load
    /// shedding).
    Counter "tributary_budget_refused_total" ["budget"] => REFUSED;
}

/// The figures of one budget, or the sums over several that share them.
#[derive(Debug, Default)]
pub struct BudgetMetrics {
    pub capacity: Gauge,
    pub used: Gauge,
    pub waiting: Gauge,
    pub refused: Counter,
}

/// The metrics of a budget, with the value of their label `budget`.
pub type NamedBudget = (&'static str, Arc<BudgetMetrics>);

impl BudgetMetrics {
    /// Returns the metrics for each name. Budgets with the same name add up, such as the queues of
    /// all shards.
    pub fn collect(budgets: impl IntoIterator<Item = NamedBudget>) -> Vec<Metric> {
        let mut sums = BTreeMap::<&str, BudgetMetrics>::new();
        for (name, metrics) in budgets {
            let sum = sums.entry(name).or_default();
            sum.capacity.add(metrics.capacity.get());
            sum.used.add(metrics.used.get());
            sum.waiting.add(metrics.waiting.get());
            sum.refused.add(metrics.refused.get());
        }
        sums.iter().flat_map(|(name, sum)| sum.read(name)).collect()
    }

    fn read(&self, name: &str) -> [Metric; 4] {
        [
            CAPACITY.read(&[name], &self.capacity),
            USED.read(&[name], &self.used),
            WAITING.read(&[name], &self.waiting),
            REFUSED.read(&[name], &self.refused),
        ]
    }
}
