//! The prober's metrics.

use tributary_proto::metrics;

metrics! {
    #[derive(Debug, Default)]
    pub struct ProbeMetrics {
        /// Rounds in which the node probed its own ports, which produces the series `up`.
        Counter "tributary_probe_rounds_total" => pub rounds;
        /// Probes that got no successful response in time.
        /// In the Collector: the closest is `otelcol_scraper_errored_metric_points`.
        Counter "tributary_probe_failures_total" => pub failures;
        /// Samples that were stored from the node's probes and from its own metrics.
        /// In the Collector: the closest is `otelcol_scraper_scraped_metric_points`.
        Counter "tributary_probe_samples_stored_total" => pub samples_stored;
        /// Samples from the node's probes and from its own metrics that could not be stored.
        Counter "tributary_probe_samples_lost_total" => pub samples_lost;
    }
}
