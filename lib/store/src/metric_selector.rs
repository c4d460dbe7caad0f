//! The metrics of groups that the matchers on `__name__` select.

use tributary_model::{Family, METRIC_NAME, Metric, Naming};
use tributary_selection::{MatchOp, Matcher, ValuePrefix};

/// Decides which span metrics the matchers on `__name__` select, for each metric family.
#[derive(Clone)]
pub struct MetricSelector<'a> {
    names: Vec<&'a Matcher>,
    naming: &'a Naming,
    /// The selected metrics of the built-in families, in their order.
    built_in: [Vec<Metric>; Family::BUILT_IN.len()],
}

impl<'a> MetricSelector<'a> {
    /// Prepares a selector from the matchers on `__name__`. Matchers on other labels are ignored.
    pub fn new(matchers: impl IntoIterator<Item = &'a Matcher>, naming: &'a Naming) -> Self {
        let names = matchers.into_iter().filter(|matcher| matcher.name() == METRIC_NAME).collect();
        let selector = MetricSelector { names, naming, built_in: Default::default() };
        if selector.exact_name().is_some_and(|name| !naming.may_be_name(name)) {
            return selector;
        }
        MetricSelector {
            built_in: Family::BUILT_IN.map(|family| selector.search(&family)),
            ..selector
        }
    }

    /// The selected metrics of a family.
    pub fn metrics(&self, family: &Family) -> &[Metric] {
        match Family::BUILT_IN.iter().position(|built_in| built_in == family) {
            Some(at) => &self.built_in[at],
            None if self.matches(family, Metric::Total) => family.metrics(),
            None => &[],
        }
    }

    /// Whether the matchers may select a metric of a [`Family::Sum`]. Tenants choose the names of
    /// these, so they cannot be listed and tested one by one.
    pub fn may_select_sums(&self) -> bool {
        let prefix = self.naming.prefix().as_bytes();
        let may_be_sum = |ValuePrefix { start, is_exact }: &ValuePrefix| {
            if *is_exact {
                matches!(
                    str::from_utf8(start).ok().and_then(|name| self.naming.parse(name)),
                    Some((Family::Sum(_), _))
                )
            } else {
                start.starts_with(prefix) || prefix.starts_with(start)
            }
        };
        self.names.iter().all(|matcher| {
            let is_negative = matches!(matcher.op(), MatchOp::NotEqual | MatchOp::NotRegex);
            is_negative
                || matcher.candidates().others_pass
                || matcher.candidates().prefixes.iter().any(may_be_sum)
        })
    }

    /// The family and the metric that an `=` matcher on the metric name selects. `None` if there is
    /// no such matcher, or its name is not that of a span metric.
    pub fn named(&self) -> Option<(Family, Metric)> {
        self.naming.parse(self.exact_name()?)
    }

    fn exact_name(&self) -> Option<&'a str> {
        Some(self.names.iter().find(|matcher| matcher.op() == MatchOp::Equal)?.value())
    }

    /// The families that may have selected metrics. A single [`Family::Sum`] with an empty name
    /// stands for all sums.
    pub(crate) fn families(&self) -> Vec<Family> {
        let built_in = Family::BUILT_IN.into_iter();
        let selected = built_in.filter(|family| !self.metrics(family).is_empty());
        selected.chain(self.may_select_sums().then(|| Family::Sum(String::new()))).collect()
    }

    /// Matchers on the key of a group's family, which all selected groups pass. `None` if no group
    /// is selected.
    pub(crate) fn family_matchers(&self) -> Option<Vec<Matcher>> {
        let matcher = |op, family: &Family| {
            Matcher::new(METRIC_NAME, op, family.key()).expect("it is no pattern")
        };
        if let Some((family, _)) = self.named() {
            return Some(vec![matcher(MatchOp::Equal, &family)]);
        }
        let unselected =
            Family::BUILT_IN.into_iter().filter(|family| self.metrics(family).is_empty());
        let matchers: Vec<_> = unselected
            .chain([Family::Otlp])
            .map(|family| matcher(MatchOp::NotEqual, &family))
            .collect();
        (matchers.len() <= Family::BUILT_IN.len() || self.may_select_sums()).then_some(matchers)
    }

    fn search(&self, family: &Family) -> Vec<Metric> {
        let is_named = self.exact_name().is_some();
        let unlisted = if is_named { family.unlisted_metrics() } else { &[] };
        let candidates = family.metrics().iter().chain(unlisted).copied();
        candidates.filter(|metric| self.matches(family, *metric)).collect()
    }

    fn matches(&self, family: &Family, metric: Metric) -> bool {
        let passes = |name: &str| self.names.iter().all(|matcher| matcher.matches(name));
        match self.exact_name() {
            Some(name) => self.naming.is_name_of(name, family, metric) && passes(name),
            None => passes(&self.naming.metric(family, metric)),
        }
    }
}
