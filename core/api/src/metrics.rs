//! The API's metrics.

use tributary_runtime::{Counter, Metric, metric_specs};

use crate::request::error::ApiErrorKind;

metric_specs! {
    /// Requests to the HTTP API that got an error.
    Counter "tributary_api_requests_refused_total"
        by "reason" in ApiErrorKind::ALL.map(ApiErrorKind::reason) => ERRORS;
    /// Completed queries, including those for labels and series.
    Counter "tributary_api_queries_total" => QUERIES;
    /// Time spent on completed queries, without the time that they waited for a slot.
    Counter "tributary_api_query_seconds_total" => QUERY_SECONDS;
}

#[derive(Debug, Default)]
pub struct ApiMetrics {
    errors: [Counter; ApiErrorKind::ALL.len()],
    pub(crate) queries: Counter,
    pub(crate) query_micros: Counter,
}

impl ApiMetrics {
    pub fn collect(&self) -> Vec<Metric> {
        let mut metrics = ERRORS.read_each(&[], &self.errors);
        metrics.push(QUERIES.read(&[], &self.queries));
        metrics.push(QUERY_SECONDS.with_value(&[], self.query_micros.get() as f64 / 1e6));
        metrics
    }

    pub(crate) fn count_error(&self, kind: ApiErrorKind) {
        // The counters are in the order of `ALL`, which is that of the enum.
        self.errors[kind as usize].add(1);
    }
}

#[cfg(test)]
mod tests {
    use tributary_runtime::MetricValue;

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
