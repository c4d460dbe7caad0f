//! The metrics of all components of a node.

use std::sync::Arc;

use parking_lot::RwLock;
use tributary_runtime::{BudgetMetrics, Metric, NamedBudget};

/// Collects the metrics of a node's components. Clones share their components.
#[derive(Clone, Default)]
pub struct Registry {
    collectors: Arc<RwLock<Vec<Collector>>>,
    budgets: Arc<RwLock<Vec<Box<ListBudgets>>>>,
    /// The collectors whose metrics are computed from the others. They run after all `collectors`.
    summaries: Arc<RwLock<Vec<Collector>>>,
}

/// Gets the metrics that were collected so far, and returns further ones.
type Collect = dyn Fn(&[Metric]) -> Vec<Metric> + Send + Sync;

type ListBudgets = dyn Fn() -> Vec<NamedBudget> + Send + Sync;

struct Collector {
    labels: Vec<(&'static str, String)>,
    collect: Box<Collect>,
}

impl Registry {
    /// Adds a component, whose metrics `collect` returns. `labels` are added to them, to
    /// distinguish several components of the same kind.
    pub fn add(
        &self,
        labels: &[(&'static str, &str)],
        collect: impl Fn() -> Vec<Metric> + Send + Sync + 'static,
    ) {
        let labels = labels.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        let collector = Collector { labels, collect: Box::new(move |_| collect()) };
        self.collectors.write().push(collector);
    }

    /// Adds the budgets of a component. Those with the same name add up over all components.
    pub fn add_budgets(&self, list: impl Fn() -> Vec<NamedBudget> + Send + Sync + 'static) {
        self.budgets.write().push(Box::new(list));
    }

    /// Adds metrics that are computed from those of all components.
    pub fn add_summary(
        &self,
        summarise: impl Fn(&[Metric]) -> Vec<Metric> + Send + Sync + 'static,
    ) {
        self.summaries.write().push(Collector { labels: Vec::new(), collect: Box::new(summarise) });
    }

    /// The metrics of all components, in the order in which these were added.
    pub fn collect(&self) -> Vec<Metric> {
        let collectors = self.collectors.read();
        let summaries = self.summaries.read();
        let mut metrics = Vec::new();
        for collector in collectors.iter().chain(summaries.iter()) {
            for mut metric in (collector.collect)(&metrics) {
                metric.labels.extend(collector.labels.iter().cloned());
                metrics.push(metric);
            }
        }
        metrics.extend(BudgetMetrics::collect(self.budgets.read().iter().flat_map(|list| list())));
        metrics
    }
}

#[cfg(test)]
mod tests {
    use tributary_runtime::{MetricKind, MetricSpec};

    use super::*;

    #[test]
    fn labels_distinguish_components_of_the_same_kind() {
        let registry = Registry::default();
        for edge in ["local", "demo"] {
            let spec = MetricSpec::new(MetricKind::Counter, "spans", "Spans.");
            registry.add(&[("edge", edge)], move || vec![spec.with_value(&[], 0.0)]);
        }
        let found = registry.collect();
        assert_eq!(found[0].labels, [("edge", "local".to_owned())]);
        assert_eq!(found[1].labels, [("edge", "demo".to_owned())]);
    }
}
