//! The matchers of a search for groups, prepared once for all shards.

use tributary_model::{Family, METRIC_NAME, Naming};

use crate::matcher::Matcher;
use crate::metric_selector::MetricSelector;

/// Selects groups by the labels that a [`Naming`] gives their fields. Matchers on the metric name
/// select the families of which they match a metric.
pub struct GroupSelector<'a> {
    pub(crate) naming: &'a Naming,
    pub(crate) metrics: MetricSelector<'a>,
    /// The families that may have selected metrics. One sum stands for all of them.
    pub(crate) families: Vec<Family>,
    of_labels: Vec<&'a Matcher>,
    of_families: Option<Vec<Matcher>>,
}

impl<'a> GroupSelector<'a> {
    pub fn new(matchers: &[&'a Matcher], naming: &'a Naming) -> Self {
        let metrics = MetricSelector::new(matchers.iter().copied(), naming);
        GroupSelector {
            naming,
            families: metrics.families(),
            of_labels: matchers.iter().copied().filter(|one| one.name() != METRIC_NAME).collect(),
            of_families: metrics.family_matchers(),
            metrics,
        }
    }

    /// The matchers for the index, in which the key of a group's family has the place of the metric
    /// name. `None` if no group is selected.
    pub(crate) fn index_matchers(&self) -> Option<Vec<&Matcher>> {
        Some(self.of_labels.iter().copied().chain(self.of_families.as_ref()?).collect())
    }
}
