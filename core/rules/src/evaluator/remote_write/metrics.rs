//! The metrics of one target of remote write.

use tributary_proto::{Counter, Gauge, Metric, MetricValue};

#[derive(Default)]
pub(crate) struct TargetMetrics {
    pub(super) sent: Counter,
    pub(super) rejected: Counter,
    pub(super) repeated: Counter,
    pub(super) failures: Counter,
    /// The time up to which all samples were sent.
    pub(super) sent_until_ms: Gauge,
}

impl TargetMetrics {
    pub(crate) fn collect(&self, target: &str, now_ms: i64) -> [Metric; 5] {
        let behind = Metric {
            name: "tributary_remote_write_out_behind_seconds",
            help: "The age of the oldest samples that a target of remote write has not got yet.",
            labels: Vec::new(),
            value: MetricValue::Gauge(
                (now_ms - self.sent_until_ms.get() as i64).max(0) as f64 / 1000.0,
            ),
        };
        let all = [
            self.sent.metric("tributary_remote_write_out_samples_total", "Samples that a target of remote write has accepted."),
            self.rejected.metric(
                "tributary_remote_write_out_rejected_samples_total",
                "Samples in requests that a target has rejected for good. It may have stored some of them.",
            ),
            self.repeated.metric(
                "tributary_remote_write_out_repeated_samples_total",
                "Samples that a target has rejected when they were sent again after a failure, usually because it has them.",
            ),
            self.failures.metric("tributary_remote_write_out_failures_total", "Reads and requests for a target that failed, and are repeated."),
            behind,
        ];
        all.map(|metric| Metric { labels: vec![("target", target.into())], ..metric })
    }
}
