//! Classifies a selector: what it names, and in which view it reads.
//!
//! Three files decide that, and all other code asks a [`Selector`]:
//!
//! * `named` knows what an exact name stands for.
//! * `pattern` knows which of these names a selector without an exact name reads.
//! * `requested_series` knows which series of each group are selected within one view. The cores
//!   that read their shards for a query need only this.

pub(crate) mod fed_series;
pub(crate) mod named;
pub(crate) mod pattern;
pub(crate) mod requested_series;
pub(crate) mod views;

use tributary_model::{Family, JOB, METRIC_NAME, Metric, Naming};
use tributary_query::source::SourceError;
use tributary_selection::{MatchOp, Matcher};

use self::named::Named;
use self::pattern::Pattern;
use self::requested_series::{RequestedSeries, exact_name};
use self::views::Views;
use crate::reading::Sources;

/// The label of a classic histogram's bucket that has its upper bound.
pub const LE: &str = "le";

/// The matchers of a selector, with what they name.
#[derive(Clone, Debug)]
pub struct Selector {
    pub(crate) matchers: Vec<Matcher>,
    /// The view under which it reads span metrics.
    pub(crate) naming: Naming,
    pub(crate) name: Name,
}

/// What the matchers on `__name__` select.
#[derive(Clone, Debug)]
pub(crate) enum Name {
    Exact(String, Named),
    Pattern(Pattern),
    /// A pattern that reads no span metrics, whichever of their names it matches.
    OrdinaryPattern,
}

impl Selector {
    pub fn new(matchers: &[Matcher], views: &Views) -> Self {
        let (name, naming) = match exact_name(matchers) {
            Some(name) => {
                let (named, naming) = Named::from_name(name, views);
                (Name::Exact(name.into(), named), naming)
            }
            None => {
                let (pattern, naming) = Pattern::new(matchers, views);
                (Name::Pattern(pattern), naming)
            }
        };
        Selector { matchers: matchers.to_vec(), naming, name }
    }

    /// A selector of Tributary's own analyses. They have the view of the configuration, and no
    /// `job` unless their user selects by it.
    pub(crate) fn for_analysis(matchers: &[Matcher], views: &Views) -> Self {
        let selects_job = matchers.iter().any(|matcher| matcher.name() == JOB);
        let naming = Naming { has_job: selects_job && views.tenant.has_job, ..views.usual.clone() };
        Selector { naming, ..Selector::new(matchers, views) }
    }

    /// A selector of one span metric. `matchers` are those on the other labels.
    pub(crate) fn for_span_metric(
        naming: &Naming,
        family: Family,
        metric: Metric,
        mut matchers: Vec<Matcher>,
    ) -> Self {
        let name = naming.metric(&family, metric);
        matchers.push(Matcher::equal(METRIC_NAME, &name));
        let name = Name::Exact(name, Named::SpanMetric(family, metric));
        Selector { matchers, naming: naming.clone(), name }
    }

    /// A selector that takes every name for that of an ordinary metric. Old series are read with
    /// it, since they have the names of span metrics.
    pub(crate) fn ordinary(matchers: Vec<Matcher>) -> Self {
        let name = match exact_name(&matchers) {
            Some(name) => Name::Exact(name.into(), Named::Ordinary),
            None => Name::OrdinaryPattern,
        };
        // The cores of earlier releases decide by the view alone whether they read span metrics.
        let naming = Naming { calls: String::new(), latency: String::new(), ..Naming::default() };
        Selector { matchers, naming, name }
    }

    /// The view under which the selector reads span metrics.
    pub fn naming(&self) -> &Naming {
        &self.naming
    }

    /// Whether the selector may read a metric that is computed from spans.
    pub fn reads_spans(&self) -> bool {
        match &self.name {
            Name::Exact(_, Named::Ordinary | Named::Evaluator(_)) | Name::OrdinaryPattern => false,
            Name::Exact(..) => true,
            Name::Pattern(pattern) => {
                !pattern.separate.is_empty() || self.requested().any_span_metric()
            }
        }
    }

    /// Whether the selector reads the calls or the durations of spans, which other systems compute
    /// too.
    pub fn may_have_old_series(&self) -> bool {
        match &self.name {
            Name::Exact(_, named) => named.with_old_series().is_some(),
            Name::Pattern(pattern) => !pattern.with_old_series.is_empty(),
            Name::OrdinaryPattern => false,
        }
    }

    pub(crate) fn exact_name(&self) -> Option<&str> {
        match &self.name {
            Name::Exact(name, _) => Some(name),
            Name::Pattern(_) | Name::OrdinaryPattern => None,
        }
    }

    /// The family and the metric, if the selector names one span metric.
    pub(crate) fn span_metric(&self) -> Option<(&Family, Metric)> {
        match &self.name {
            Name::Exact(_, Named::SpanMetric(family, metric)) => Some((family, *metric)),
            _ => None,
        }
    }

    /// The kinds of deltas that the selector matches. OTLP metrics have to leave the built-in names
    /// to the spans.
    pub(crate) fn delta_sources(&self) -> Sources {
        let span_metrics = match &self.name {
            Name::Exact(_, named) => matches!(named, Named::SpanMetric(..)),
            Name::Pattern(_) => self.requested().any_span_metric(),
            Name::OrdinaryPattern => false,
        };
        let is_built_in = self.span_metric().is_some_and(|(_, metric)| metric != Metric::Total);
        Sources { span_metrics, otlp_deltas: !is_built_in, stored: false }
    }

    /// The selected series of each group.
    pub(crate) fn requested(&self) -> RequestedSeries<'_> {
        RequestedSeries::new(&self.matchers, &self.naming)
    }

    pub(crate) fn matchers_on(&self, label: &str) -> impl Iterator<Item = &Matcher> + Clone {
        self.matchers.iter().filter(move |matcher| matcher.name() == label)
    }

    /// The matchers on all labels but these.
    pub(crate) fn matchers_without(&self, labels: &[&str]) -> Vec<Matcher> {
        self.matchers.iter().filter(|matcher| !labels.contains(&matcher.name())).cloned().collect()
    }

    /// Returns the selector with further matchers.
    pub(crate) fn narrowed(&self, more: impl IntoIterator<Item = Matcher>) -> Self {
        let mut narrowed = self.clone();
        narrowed.matchers.extend(more);
        narrowed
    }
}

/// A matcher that passes only these values of a label, or with [`MatchOp::NotRegex`] all others.
pub fn listing_matcher<'a>(
    label: &str,
    op: MatchOp,
    values: impl IntoIterator<Item = &'a str>,
) -> Result<Matcher, SourceError> {
    let escaped: Vec<_> = values.into_iter().map(regex_syntax::escape).collect();
    Matcher::new(label, op, escaped.join("|")).map_err(|_| {
        SourceError::TooMuch(format!("it has to tell {} values of {label} apart", escaped.len()))
    })
}

#[cfg(test)]
mod tests {
    use tributary_model::{MetricNames, MetricViews};
    use tributary_query::parse_selector;

    use super::*;

    const OWN: &str = "llm_traces_span_metrics_latency";
    const OTEL: &str = "traces_span_metrics_duration_milliseconds";
    const TEMPO: &str = "traces_spanmetrics_duration_milliseconds";

    fn classified(listed: Option<&str>, selector: &str) -> (Pattern, Naming) {
        let listed = listed.into_iter().map(String::from).collect();
        let names = MetricNames { listed, bare: true, ..MetricNames::default() };
        let tenant = MetricViews { names, ..MetricViews::default() };
        Pattern::new(&parse_selector(selector).unwrap(), &Views { tenant, ..Views::default() })
    }

    #[test]
    fn a_selector_without_an_exact_name_reads_one_view() {
        for (listed, selector, expected) in [
            (None, "{service_name='cart'}", OWN),
            (None, "{service='cart'}", OWN),
            (None, "{__name__=~'.*calls_total'}", OWN),
            (None, "{__name__=~'.*calls_total', service='cart'}", TEMPO),
            (None, "{__name__=~'traces.*_duration_milliseconds_count'}", OTEL),
            (None, "{__name__=~'traces_span_metrics_.*'}", OTEL),
            (None, "{__name__=~'traces_span_metrics_(in|out)put_tokens_total'}", OTEL),
            (None, "{__name__=~'traces_spanmetrics_byte.*'}", TEMPO),
            (None, "{__name__=~'node_.*'}", OWN),
            (Some("otel"), "{service_name='cart'}", OTEL),
            (Some("otel"), "{__name__=~'llm_traces_span_metrics_lat.*'}", OWN),
        ] {
            assert_eq!(classified(listed, selector).1.latency, expected, "{selector}");
        }
    }

    #[test]
    fn a_name_outside_the_view_is_read_separately_unless_its_metric_is_read_already() {
        for (pattern, separate, left_out) in [
            ("calls_total|calls", &["calls_total"][..], &["calls"][..]),
            ("traces_span_?metrics_calls_total", &[], &["traces_spanmetrics_calls_total"]),
            ("INCIDENTS|ALERTS", &["INCIDENTS"], &[]),
            ("llm.*cost.*", &["llm_traces_span_metrics_model_cost_dollars_total"], &[]),
            (
                "llm_traces_span_metrics_(calls|seen_spans)_total",
                &[],
                &["llm_traces_span_metrics_seen_spans_total"],
            ),
            (
                "traces_span_metrics_calls_total|traces_spanmetrics_bytes_total",
                &["traces_spanmetrics_bytes_total"],
                &[],
            ),
            ("node_.*", &[], &[]),
        ] {
            let (found, _) = classified(None, &format!("{{__name__=~'{pattern}'}}"));
            assert_eq!(found.separate, separate, "{pattern}");
            assert_eq!(found.left_out, left_out, "{pattern}");
        }
    }
}
