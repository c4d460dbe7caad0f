//! The matchers of a search for groups, prepared once for all shards.

use tributary_model::{Family, METRIC_NAME, Naming};
use tributary_selection::{MatchOp, Matcher};

use crate::metric_selector::MetricSelector;

/// The maximum number of services in a matcher that is derived from one on `job`. A longer list
/// would hardly narrow a search.
const MAX_SERVICES: usize = 256;

/// Selects groups by the labels that a [`Naming`] gives their fields. Matchers on the metric name
/// select the families of which they match a metric.
pub struct GroupSelector<'a> {
    pub(crate) naming: &'a Naming,
    pub(crate) metrics: MetricSelector<'a>,
    /// The metric families of which the matchers may select a metric. A single `Family::Sum` with
    /// an empty name stands for all families of that kind.
    pub(crate) families: Vec<Family>,
    label_matchers: Vec<&'a Matcher>,
    family_matchers: Option<Vec<Matcher>>,
    /// The matchers on the service that follow from those on `job`.
    service_matchers: Vec<Matcher>,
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
                .filter(|matcher| matcher.name() != METRIC_NAME)
                .collect(),
            family_matchers: metrics.family_matchers(),
            service_matchers: matchers
                .iter()
                .filter_map(|matcher| service_matcher(matcher, naming))
                .collect(),
            metrics,
        }
    }

    /// The matchers to search the index with. In the index, the key of a group's family takes the
    /// place of the metric name. Returns `None` if no group is selected.
    pub(crate) fn index_matchers(&self) -> Option<Vec<&Matcher>> {
        let derived = self.family_matchers.as_ref()?.iter().chain(&self.service_matchers);
        Some(self.label_matchers.iter().copied().chain(derived).collect())
    }
}

/// Derives a matcher on the service from a matcher that names values of `job`. Namespaces and
/// services can have slashes of their own, so every suffix of a job after a slash may be the
/// service.
fn service_matcher(matcher: &Matcher, naming: &Naming) -> Option<Matcher> {
    if !naming.is_job(matcher.name()) {
        return None;
    }
    let jobs = matcher.named_values()?;
    let mut services = Vec::new();
    for job in jobs {
        let starts = job.match_indices('/').map(|(slash, _)| slash + 1).chain([0]);
        services.extend(starts.map(|start| regex_syntax::escape(&job[start..])));
        if services.len() > MAX_SERVICES {
            return None;
        }
    }
    Matcher::new(&naming.service, MatchOp::Regex, services.join("|")).ok()
}
