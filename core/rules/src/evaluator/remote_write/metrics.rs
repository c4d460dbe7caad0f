//! The metrics of one target of remote write.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_runtime::{Metric, metric_specs, metrics};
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
        /// Samples that the target has accepted when their period was sent again for late ones.
        Counter "tributary_remote_write_out_late_samples_total" => pub(super) late;
        /// Samples of such a period in requests that the target has rejected, usually because it takes
        /// no samples out of order.
        Counter "tributary_remote_write_out_late_rejected_samples_total" => pub(super) late_rejected;
        /// Reads from the shards and requests to the target that failed, and are repeated.
        Counter "tributary_remote_write_out_failures_total" => pub(super) failures;
    } and {
        /// For each tenant of this core, the time up to which all its samples were sent.
        pub(in crate::evaluator) sent_until: Mutex<BTreeMap<Tenant, Timestamp>>,
    }
}

metric_specs! {
    /// How long ago the time is up to which all samples were sent. It is at least the target's
    /// `delay`. For a target of all tenants, it is that of the core's slowest tenant.
    Gauge "tributary_remote_write_out_lag_seconds" ["target"] => LAG;
}

impl TargetMetrics {
    pub(crate) fn collect(&self, target: &str, now: Timestamp) -> Vec<Metric> {
        let sent_until = self.sent_until.lock().values().copied().min().unwrap_or(now);
        let behind = (now - sent_until).max(Millis::ZERO);
        let mut metrics = self.read(&[target]);
        metrics.push(LAG.with_value(&[target], behind.as_secs_f64()));
        metrics
    }
}
