//! The counters of a tenant's sampler.

use tributary_proto::{Counter, Metric};

#[derive(Default)]
pub(super) struct SamplerMetrics {
    pub(super) received_spans: Counter,
    pub(super) kept_spans: Counter,
    pub(super) evicted_spans: Counter,
    pub(super) published_decisions: Counter,
    pub(super) unpublished_decisions: Counter,
}

impl SamplerMetrics {
    pub(super) fn collect(&self) -> Vec<Metric> {
        vec![
            self.received_spans.metric(
                "tributary_sampling_received_spans_total",
                "Spans that tail sampling has received.",
            ),
            self.kept_spans.metric(
                "tributary_sampling_kept_spans_total",
                "Spans that tail sampling has passed to the destinations.",
            ),
            self.evicted_spans.metric(
                "tributary_sampling_evicted_spans_total",
                "Spans whose wait has ended early, for lack of disk space or memory.",
            ),
            self.published_decisions.metric(
                "tributary_sampling_published_decisions_total",
                "Ids of kept traces that were sent to the cores.",
            ),
            self.unpublished_decisions.metric(
                "tributary_sampling_unpublished_decisions_total",
                "Ids of kept traces that have expired before they could be sent to the cores.",
            ),
        ]
    }
}
