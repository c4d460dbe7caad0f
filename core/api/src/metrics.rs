//! The API's metrics.

use tributary_proto::{Counter, Metric, MetricValue};

use crate::request::error::ApiErrorKind;

#[derive(Debug, Default)]
pub struct ApiMetrics {
    errors: [Counter; ApiErrorKind::ALL.len()],
    pub(crate) queries: Counter,
    pub(crate) query_micros: Counter,
}

impl ApiMetrics {
    pub fn collect(&self) -> Vec<Metric> {
        let errors = self.errors.iter().zip(ApiErrorKind::ALL).map(|(counter, kind)| {
            counter.labelled(
                "tributary_api_requests_refused_total",
                "Requests to the query API that failed, by reason.",
                &[("reason", kind.reason())],
            )
        });
        let mut metrics: Vec<_> = errors.collect();
        metrics.push(self.queries.metric(
            "tributary_api_queries_total",
            "Finished queries, including those for labels and series.",
        ));
        metrics.push(Metric {
            name: "tributary_api_query_seconds_total",
            help: "Time that these queries ran, without the time that they waited.",
            labels: Vec::new(),
            value: MetricValue::Counter(self.query_micros.get() as f64 / 1e6),
        });
        metrics
    }

    pub(crate) fn count_error(&self, kind: ApiErrorKind) {
        // The counters are in the order of `ALL`, which is that of the enum.
        self.errors[kind as usize].add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The metrics that are not zero.
    fn counted(metrics: &ApiMetrics) -> Vec<Metric> {
        let zero = MetricValue::Counter(0.0);
        metrics.collect().into_iter().filter(|metric| metric.value != zero).collect()
    }

    #[test]
    fn errors_count_by_reason() {
        for kind in ApiErrorKind::ALL {
            let metrics = ApiMetrics::default();
            metrics.count_error(kind);
            let counted = counted(&metrics);
            assert_eq!(counted.len(), 1);
            assert_eq!(counted[0].labels, [("reason", kind.reason().to_owned())]);
        }
    }
}
