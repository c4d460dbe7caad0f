//! The counters of a tenant's sampler.

use tributary_runtime::metrics;

metrics! {
    #[derive(Default)]
    pub(crate) struct SamplerMetrics ["tenant"] {
        /// Spans that tail sampling has received.
        Counter "tributary_tail_sampling_received_spans_total" => pub(super) received_spans;
        /// Spans that tail sampling has passed to the destinations.
        Counter "tributary_tail_sampling_kept_spans_total" => pub(super) kept_spans;
        /// Spans whose wait has ended early, for lack of disk space or memory.
        /// In the Collector: `otelcol_processor_tail_sampling_sampling_trace_dropped_too_early`.
        Counter "tributary_tail_sampling_evicted_spans_total" => pub(super) evicted_spans;
        /// Ids of kept traces that were sent to the cores.
        Counter "tributary_tail_sampling_published_decisions_total"
            => pub(super) published_decisions;
        /// Ids of kept traces that have expired before they could be sent.
        Counter "tributary_tail_sampling_unpublished_decisions_total"
            => pub(super) unpublished_decisions;
    }
}
