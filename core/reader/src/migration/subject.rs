//! The two kinds of metrics that another system may have made of the same spans.

use tributary_model::{Family, JOB, Metric, Naming};

use crate::selector::named::GraphMetric;
use crate::selector::views::Views;

/// The label with the calling service in a service graph.
const CLIENT: &str = "client";

/// The kinds have separate cutovers, since separate components compute them in the old system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Subject {
    SpanMetrics,
    /// Each edge of the graph belongs to its client, whose spans Tributary computes it from.
    ServiceGraph,
}

/// A metric of the old system.
#[derive(Clone, Debug)]
pub(crate) struct OldMetric {
    pub(crate) name: String,
    pub(crate) content: Metric,
    /// The unit of its durations, in nanoseconds.
    pub(crate) unit_ns: u64,
}

impl Subject {
    /// The family of the groups that take the place of the old series.
    pub(super) fn family(self) -> Family {
        match self {
            Subject::SpanMetrics => Family::Spans,
            Subject::ServiceGraph => Family::Dependencies,
        }
    }

    /// The first of these labels that an old series has names its service.
    pub(crate) fn service_labels(self) -> &'static [&'static str] {
        match self {
            Subject::SpanMetrics => &["service_name", "service", JOB],
            Subject::ServiceGraph => &[CLIENT],
        }
    }

    /// The label by which a selector in this view selects the services of old series.
    pub(crate) fn service_label(self, naming: &Naming) -> &str {
        match self {
            Subject::SpanMetrics => &naming.service,
            Subject::ServiceGraph => CLIENT,
        }
    }

    /// All metrics that an old system may have written.
    pub(super) fn possible_metrics(self, views: &Views) -> Vec<OldMetric> {
        let mut metrics = Vec::<OldMetric>::new();
        if self == Subject::ServiceGraph {
            for GraphMetric { name, metric, has_only_failed_calls } in GraphMetric::ALL {
                // The failed calls must not be compared with all spans.
                let content = if has_only_failed_calls { Metric::Total } else { metric };
                metrics.push(OldMetric {
                    name: name.into(),
                    content,
                    unit_ns: GraphMetric::UNIT_NS,
                });
            }
            return metrics;
        }
        for naming in views.tenant.names.namings() {
            for content in
                [Metric::Calls, Metric::Count, Metric::Sum, Metric::Buckets, Metric::Native]
            {
                let name = naming.metric(&Family::Spans, content);
                if metrics.iter().all(|known| known.name != name) {
                    metrics.push(OldMetric { name, content, unit_ns: naming.unit_ns });
                }
            }
        }
        metrics
    }
}
