//! The metrics of one target of remote write.

use tributary_runtime::{Gauge, Metric, metric_specs, metrics};
use tributary_time::{Millis, Timestamp};

metrics! {
    #[derive(Default)]
    pub(crate) struct TargetMetrics ["target"] {
        /// Samples that the target has accepted.
        /// In the Collector: `otelcol_exporter_sent_metric_points`.
        Counter "tributary_remote_write_out_samples_total" => pub(super) sent;
        /// Samples that the target has rejected permanently.
        /// In the Collector: `otelcol_exporter_send_failed_metric_points`.
        Counter "tributary_remote_write_out_rejected_samples_total" => pub(super) rejected;
        /// Samples in rejected requests whose bad series were not singled out. The target may have
        /// stored the others.
        Counter "tributary_remote_write_out_unconfirmed_samples_total" => pub(super) unconfirmed;
        /// Samples that the target has rejected when they were sent again after a failure, usually
        /// because it already has them.
        Counter "tributary_remote_write_out_duplicate_samples_total" => pub(super) repeated;
        /// Reads from the shards and requests to the target that failed, and are repeated.
        Counter "tributary_remote_write_out_failures_total" => pub(super) failures;
    } and {
        /// The time up to which all samples were sent.
        pub(super) sent_until_ms: Gauge,
    }
}

metric_specs! {
    /// How long ago the time is up to which all samples were sent. It is at least the target's
    /// `delay`.
    Gauge "tributary_remote_write_out_lag_seconds" ["target"] => LAG;
}

impl TargetMetrics {
    pub(crate) fn collect(&self, target: &str, now: Timestamp) -> Vec<Metric> {
        let sent_until = Timestamp::from_ms(self.sent_until_ms.get() as i64);
        let behind = (now - sent_until).max(Millis::ZERO);
        let mut metrics = self.read(&[target]);
        metrics.push(LAG.with_value(&[target], behind.as_secs_f64()));
        metrics
    }
}
