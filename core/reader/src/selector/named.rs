//! Decides what an exact metric name stands for, and in which view.

use tributary_model::{CostMetric, Family, Metric, Naming};

use super::views::Views;
use crate::facts::EvaluatorMetric;

/// The name of the metric that is 1 in the minute in which a version has its first spans.
const DEPLOYMENTS: &str = "DEPLOYMENTS";

/// What a metric name stands for. Two names of the same data in different views are equal here.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Named {
    /// A metric that is not made of spans: stored samples, or an OTLP metric.
    Ordinary,
    SpanMetric(Family, Metric),
    Cost(CostMetric),
    ServiceGraph(GraphMetric),
    Deployments,
    Evaluator(EvaluatorMetric),
}

/// A metric of the service graph.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct GraphMetric {
    pub(crate) name: &'static str,
    /// The metric of the dependencies that it shows.
    pub(crate) metric: Metric,
    pub(crate) has_only_failed_calls: bool,
}

impl Named {
    /// Returns what a name stands for, with the view that has it.
    pub(super) fn from_name(name: &str, views: &Views) -> (Named, Naming) {
        let usual = views.usual.parse(name);
        let is_usual = usual.is_some_and(|(family, _)| Family::BUILT_IN.contains(&family));
        let other = if is_usual { None } else { views.tenant.names.naming_of(name) };
        let naming = views.with_job(other.unwrap_or_else(|| views.usual.clone()));
        let named = match naming.parse(name) {
            Some((family, metric)) => Named::from_span_metric(family, metric),
            None => Named::without_view()
                .find(|(known, named)| *known == name && named.exists_in(views))
                .map_or(Named::Ordinary, |(_, named)| named),
        };
        if let Named::ServiceGraph(_) = named {
            return (named, Naming { unit_ns: GraphMetric::UNIT_NS, ..naming });
        }
        (named, naming)
    }

    /// The cost metrics have names like the sums of attributes, but no groups of their own.
    pub(super) fn from_span_metric(family: Family, metric: Metric) -> Named {
        let is_sum = metric == Metric::Total;
        match CostMetric::ALL.into_iter().find(|cost| is_sum && cost.family() == family) {
            Some(cost) => Named::Cost(cost),
            None => Named::SpanMetric(family, metric),
        }
    }

    /// The metrics whose names are the same in all views.
    pub(super) fn without_view() -> impl Iterator<Item = (&'static str, Named)> {
        let graph = GraphMetric::ALL.map(|metric| (metric.name, Named::ServiceGraph(metric)));
        let evaluator =
            EvaluatorMetric::ALL.map(|metric| (metric.name(), Named::Evaluator(metric)));
        graph.into_iter().chain(evaluator).chain([(DEPLOYMENTS, Named::Deployments)])
    }

    pub(super) fn exists_in(&self, views: &Views) -> bool {
        !matches!(self, Named::ServiceGraph(_)) || views.has_service_graph()
    }

    /// Whether lists of metric names show the metric, and every pattern that matches it reads it.
    pub(super) fn is_listed(&self) -> bool {
        matches!(self, Named::SpanMetric(family, metric) if family.metrics().contains(metric))
    }

    pub(super) fn is_buckets(&self) -> bool {
        matches!(self, Named::SpanMetric(_, Metric::Buckets))
    }

    /// The content of the metric, if other systems compute it from spans too. Their series are then
    /// its history before a cutover.
    pub(crate) fn with_old_series(&self) -> Option<Metric> {
        match self {
            Named::SpanMetric(Family::Spans, metric) if *metric != Metric::Seen => Some(*metric),
            _ => None,
        }
    }
}

impl GraphMetric {
    /// The unit of the durations, which is a second.
    pub(crate) const UNIT_NS: u64 = 1_000_000_000;
    /// Both histograms have the durations that the client has measured.
    pub(crate) const ALL: [GraphMetric; 8] = [
        GraphMetric::new("traces_service_graph_request_total", Metric::Calls),
        GraphMetric {
            has_only_failed_calls: true,
            ..GraphMetric::new("traces_service_graph_request_failed_total", Metric::Calls)
        },
        GraphMetric::new("traces_service_graph_request_client_seconds_bucket", Metric::Buckets),
        GraphMetric::new("traces_service_graph_request_client_seconds_sum", Metric::Sum),
        GraphMetric::new("traces_service_graph_request_client_seconds_count", Metric::Count),
        GraphMetric::new("traces_service_graph_request_server_seconds_bucket", Metric::Buckets),
        GraphMetric::new("traces_service_graph_request_server_seconds_sum", Metric::Sum),
        GraphMetric::new("traces_service_graph_request_server_seconds_count", Metric::Count),
    ];

    const fn new(name: &'static str, metric: Metric) -> Self {
        GraphMetric { name, metric, has_only_failed_calls: false }
    }
}
