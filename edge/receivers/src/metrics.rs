//! The metrics of the receivers: rejected requests, connections and buffers.

use std::sync::Arc;

use tributary_runtime::{BudgetMetrics, Metric, NamedBudget, metric_specs, metrics};

use crate::ingest_error::IngestError;

metrics! {
    #[derive(Debug, Default)]
    pub struct ReceiverMetrics ["edge"] {
        /// Requests that were rejected as a whole, by reason.
        /// In the Collector: `otelcol_receiver_refused_spans`, which counts spans, not requests.
        Counter "tributary_edge_requests_refused_total" by "reason" {
            pub refused_bad_data = "bad_data",
            pub refused_too_large = "too_large",
            pub refused_content_type = "content_type",
            pub refused_encoding = "encoding",
            pub refused_method = "method",
            pub refused_unknown_path = "unknown_path",
            pub refused_slow = "read_timeout",
            pub refused_overload = "overload",
            pub refused_journal = "journal",
            pub refused_queue = "forwarding_queue",
            pub refused_unfinished = "unfinished",
            pub refused_memory = "memory",
            pub refused_panic = "panic",
            // The client reset the call or hung up before the request was complete.
            pub refused_cancelled = "cancelled",
            pub refused_key = "api_key",
            pub refused_tenant_limit = "tenant_limit",
        };
        /// Open connections to the OTLP ports.
        Gauge "tributary_edge_connections" => pub connections;
        /// Connections that were evicted in favour of new ones, beginning with the one that was
        /// idle longest.
        Counter "tributary_edge_connections_evicted_total" => pub connections_evicted;
        /// Connections that were closed because of a client error: a header timeout, a failed TLS
        /// handshake, malformed HTTP, another protocol, or a flood of frames or cancelled calls.
        Counter "tributary_edge_connection_errors_total" by "reason" {
            pub connections_ended_header_timeout = "header_timeout",
            pub connections_ended_tls = "tls",
            pub connections_ended_malformed = "malformed",
            pub connections_ended_not_http = "not_http",
            pub connections_ended_flood = "flood",
        };
    } and {
        /// The memory for request bodies, in bytes.
        pub bodies: Arc<BudgetMetrics>,
        /// The slots for processing large bodies.
        pub large_bodies: Arc<BudgetMetrics>,
        /// The bytes that clients may send without waiting (HTTP/2 windows and read buffers).
        pub flow_control: Arc<BudgetMetrics>,
        /// The HTTP/2 calls beyond those that each connection is guaranteed.
        pub shared_calls: Arc<BudgetMetrics>,
    }
}

metric_specs! {
    /// Memory used for request bodies. The limit is a
    /// [share of `memory`](../guides/memory.md#budgets).
    Gauge "tributary_edge_buffered_bytes" ["edge"] => BUFFERED_BYTES;
}

impl ReceiverMetrics {
    /// The metrics without the label `edge`, which the node adds.
    pub fn collect(&self) -> Vec<Metric> {
        let mut metrics = self.read(&[]);
        metrics.push(BUFFERED_BYTES.read(&[], &self.bodies.used));
        metrics
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![
            ("request_bodies_bytes", self.bodies.clone()),
            ("large_bodies", self.large_bodies.clone()),
            ("flow_control_bytes", self.flow_control.clone()),
            ("shared_http2_calls", self.shared_calls.clone()),
        ]
    }

    pub fn count_error(&self, error: &IngestError) {
        let counter = match error {
            IngestError::TooLarge(_) => &self.refused_too_large,
            IngestError::BadData(_) => &self.refused_bad_data,
            IngestError::Overload { .. } | IngestError::Bodies(_) | IngestError::Stopping => {
                &self.refused_overload
            }
            IngestError::Memory { .. } => &self.refused_memory,
            IngestError::Journal(_) => &self.refused_journal,
            IngestError::Queue(_) => &self.refused_queue,
            IngestError::Unfinished => &self.refused_unfinished,
            IngestError::OverLimit(_) | IngestError::UnknownTenant => &self.refused_tenant_limit,
        };
        counter.add(1);
    }
}
