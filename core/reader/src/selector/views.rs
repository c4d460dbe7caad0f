//! The views of a tenant: the sets of names under which its span metrics answer (decision 0119).

use tributary_model::{MetricViews, Naming};

#[derive(Clone, Debug, Default)]
pub struct Views {
    /// The view of the cluster's configuration.
    pub usual: Naming,
    pub tenant: MetricViews,
}

impl Views {
    /// The views that lists of metric names show. There is at least one.
    pub fn listed(&self) -> Vec<Naming> {
        let names = &self.tenant.names;
        let mut listed: Vec<_> =
            names.listed.iter().filter_map(|entry| names.listed_naming(entry)).collect();
        if listed.is_empty() {
            listed.push(self.usual.clone());
        }
        listed.into_iter().map(|naming| self.with_job(naming)).collect()
    }

    /// Whether the calls between services also have the names that Grafana's service map reads. They
    /// do if the cluster or the tenant has chosen the names of another system.
    pub(crate) fn has_service_graph(&self) -> bool {
        let own_calls = Naming::default().calls;
        self.usual.calls != own_calls || self.listed().iter().any(|view| view.calls != own_calls)
    }

    /// Gives a view the label `job`, if the tenant has it.
    pub(crate) fn with_job(&self, naming: Naming) -> Naming {
        Naming { has_job: self.tenant.has_job, ..naming }
    }
}
