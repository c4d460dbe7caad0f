//! Chooses the view under which a selector reads span metrics (decision 0119). All that is below
//! this module works with one [`Naming`], and does not know of the others.

use tributary_model::{Cutover, Family, JOB, METRIC_NAME, MetricViews, Naming, Tenant};
use tributary_selection::Matcher;
use tributary_store::MetricSelector;

use super::sums::exact_name;
use super::{Options, SpanSeries};

/// The views of one tenant.
#[derive(Clone, Debug, Default)]
pub struct Views {
    /// The view of the cluster's configuration.
    pub usual: Naming,
    pub of_tenant: MetricViews,
}

impl Views {
    /// The view that a selector reads.
    ///
    /// A selector without an exact name reads only one, so that no span counts twice. That is the
    /// first listed one of which it matches a metric, or else one whose namespace or histogram it
    /// spells out.
    pub fn naming_for(&self, matchers: &[Matcher]) -> Naming {
        let Views { usual, of_tenant } = self;
        if let Some(name) = exact_name(matchers) {
            let is_usual = usual.parse(name).is_some_and(|of| Family::BUILT_IN.contains(&of.0));
            let other = if is_usual { None } else { of_tenant.names.naming_of(name) };
            return self.with_job(other.unwrap_or_else(|| usual.clone()));
        }
        let spells_out = |part: &str| {
            let mut on_name = matchers.iter().filter(|matcher| matcher.name() == METRIC_NAME);
            !part.is_empty() && on_name.any(|matcher| matcher.value().contains(part))
        };
        let is_meant = |naming: &Naming| {
            let (namespace, histogram) = naming.latency.split_at(naming.prefix().len());
            let is_usual_histogram = histogram == "duration_milliseconds" && spells_out(histogram);
            spells_out(namespace.trim_end_matches('_')) || is_usual_histogram
        };
        let is_selected = |naming: &Naming| {
            let selector = MetricSelector::new(matchers, naming);
            Family::BUILT_IN.iter().any(|family| !selector.metrics(family).is_empty())
        };
        let listed = self.listed();
        // Without a cutover, stored series with these names would add to the spans.
        let others = (of_tenant.cutover != Cutover::Disabled).then(|| of_tenant.names.namings());
        let unlisted = [usual.clone()].into_iter().chain(others.into_iter().flatten());
        let mut all = listed.iter().cloned().chain(unlisted.filter(is_meant));
        self.with_job(all.find(is_selected).unwrap_or_else(|| listed[0].clone()))
    }

    /// The views that lists of metric names show. There is at least one.
    pub fn listed(&self) -> Vec<Naming> {
        let names = &self.of_tenant.names;
        let mut listed =
            Vec::from_iter(names.listed.iter().filter_map(|of| names.listed_naming(of)));
        if listed.is_empty() {
            listed.push(self.usual.clone());
        }
        listed.into_iter().map(|naming| self.with_job(naming)).collect()
    }

    /// The view in which deletes select. Under the other names, they find only stored series.
    pub fn naming_for_deletes(&self) -> Naming {
        self.with_job(self.usual.clone())
    }

    fn with_job(&self, naming: Naming) -> Naming {
        Naming { has_job: self.of_tenant.has_job, ..naming }
    }
}

impl Options {
    pub(super) fn views_of(&self, tenant: &Tenant) -> Views {
        Views { usual: self.naming.clone(), of_tenant: (self.views)(tenant) }
    }
}

impl SpanSeries {
    pub fn views(&self, tenant: &Tenant) -> Views {
        self.options.views_of(tenant)
    }

    /// This source, with the view that these matchers read. A tenant that lists the names of another
    /// system also gets its service graph.
    pub(super) fn with_view(&self, views: &Views, matchers: &[Matcher]) -> Self {
        let mut source = self.with_naming(views.naming_for(matchers));
        source.options.has_service_graph |=
            views.listed().iter().any(|of| of.calls != views.usual.calls);
        source
    }

    /// The source for Tributary's own pages. They have no `job`, unless their user selects by it.
    pub(super) fn for_page(&self, tenant: &Tenant, matchers: &[Matcher]) -> Self {
        let selects_job = matchers.iter().any(|matcher| matcher.name() == JOB);
        let has_job = selects_job && (self.options.views)(tenant).has_job;
        self.with_naming(Naming { has_job, ..self.options.naming.clone() })
    }

    pub(super) fn with_naming(&self, naming: Naming) -> Self {
        let mut source = self.clone();
        source.options.naming = naming;
        source
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::MetricNames;

    use super::*;
    use crate::parse_selector;

    #[test]
    fn a_selector_without_an_exact_name_reads_one_view() {
        let own = "llm_traces_span_metrics_latency";
        let otel = "traces_span_metrics_duration_milliseconds";
        for (listed, selector, expected) in [
            (None, "{service_name='cart'}", own),
            (None, "{__name__=~'.*calls_total'}", own),
            (None, "{__name__=~'.*_duration_milliseconds_count'}", otel),
            (None, "{__name__=~'.*_seconds_count'}", own),
            (None, "{__name__=~'traces_span_metrics_.*'}", otel),
            (Some("otel"), "{service_name='cart'}", otel),
            (Some("otel"), "{__name__=~'llm_traces_span_metrics_lat.*'}", own),
        ] {
            let listed = listed.into_iter().map(String::from).collect();
            let of_tenant = MetricViews {
                names: MetricNames { listed, ..Default::default() },
                cutover: Cutover::FirstSpan,
                ..Default::default()
            };
            let naming = Views { of_tenant, ..Views::default() }
                .naming_for(&parse_selector(selector).unwrap());
            assert_eq!(naming.latency, expected, "{selector}");
        }
    }
}
