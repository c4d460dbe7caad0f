//! The prober's metrics.

use tributary_runtime::metrics;

metrics! {
    #[derive(Debug, Default)]
    pub struct ProbeMetrics {
        /// Rounds in which the node probed its own ports, which produces the series `up`.
        Counter "tributary_probe_rounds_total" => pub rounds;
        /// Samples from the node's probes and from its own metrics that could not be stored.
        Counter "tributary_probe_samples_lost_total" => pub samples_lost;
    }
}
