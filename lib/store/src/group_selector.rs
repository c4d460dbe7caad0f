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
    label_matchers: Vec<&'a Matcher>,
    family_matchers: Option<Vec<Matcher>>,
}

impl<'a> GroupSelector<'a> {
    pub fn new(matchers: &[&'a Matcher], naming: &'a Naming) -> Self {
        let metrics = MetricSelector::new(matchers.iter().copied(), naming);
        GroupSelector {
            naming,
            families: metrics.families(),
            label_matchers: matchers
                .iter()
                .copied()
                .filter(|one| one.name() != METRIC_NAME)
                .collect(),
            family_matchers: metrics.family_matchers(),
            metrics,
        }
    }

    /// The matchers for the index, in which the key of a group's family has the place of the metric
    /// name. `None` if no group is selected.
    pub(crate) fn index_matchers(&self) -> Option<Vec<&Matcher>> {
        Some(self.label_matchers.iter().copied().chain(self.family_matchers.as_ref()?).collect())
    }
}
