//! The metrics of the receivers: rejected requests, connections and buffers.

use tributary_proto::{Counter, Gauge, Metric};

use crate::ingest_error::IngestError;

#[derive(Debug, Default)]
pub struct ReceiverMetrics {
    /// Rejected requests, by reason.
    pub refused_bad_data: Counter,
    pub refused_too_large: Counter,
    pub refused_content_type: Counter,
    pub refused_encoding: Counter,
    pub refused_method: Counter,
    pub refused_unknown_path: Counter,
    pub refused_slow: Counter,
    pub refused_panic: Counter,
    /// The client reset the call or hung up before the request was complete.
    pub refused_cancelled: Counter,
    pub refused_overload: Counter,
    pub refused_journal: Counter,
    pub refused_queue: Counter,
    pub refused_unfinished: Counter,
    pub refused_memory: Counter,
    /// The request had no valid API key for what it asked.
    pub refused_key: Counter,
    pub refused_tenant_limit: Counter,
    /// Open connections to the receivers, on both ports.
    pub connections: Gauge,
    /// Idle connections that were closed to make room for new ones.
    pub connections_displaced: Counter,
    /// Connections that were closed because of an error of the client, by reason. They do not count as rejected
    /// requests.
    pub connections_ended_header_timeout: Counter,
    pub connections_ended_malformed: Counter,
    pub connections_ended_not_http: Counter,
    pub connections_ended_flood: Counter,
    pub connections_ended_tls: Counter,
    pub flow_control_bytes: Gauge,
    pub buffered_bytes: Gauge,
}

impl ReceiverMetrics {
    pub fn count_error(&self, error: &IngestError) {
        let counter = match error {
            IngestError::TooLarge(_) => &self.refused_too_large,
            IngestError::BadData(_) => &self.refused_bad_data,
            IngestError::Overload { .. } | IngestError::Stopping => &self.refused_overload,
            IngestError::Memory { .. } => &self.refused_memory,
            IngestError::Journal(_) => &self.refused_journal,
            IngestError::Queue(_) => &self.refused_queue,
            IngestError::Unfinished => &self.refused_unfinished,
            IngestError::OverLimit(_) | IngestError::UnknownTenant => &self.refused_tenant_limit,
        };
        counter.add(1);
    }

    pub fn collect(&self) -> Vec<Metric> {
        [self.rejection_metrics(), self.connection_metrics()].concat()
    }

    fn rejection_metrics(&self) -> Vec<Metric> {
        const REFUSED: &str = "tributary_edge_requests_refused_total";
        const REFUSED_HELP: &str = "Rejected requests, by reason.";
        let refused = |counter: &Counter, reason| {
            counter.labelled(REFUSED, REFUSED_HELP, &[("reason", reason)])
        };
        vec![
            refused(&self.refused_bad_data, "bad_data"),
            refused(&self.refused_too_large, "too_large"),
            refused(&self.refused_content_type, "content_type"),
            refused(&self.refused_encoding, "encoding"),
            refused(&self.refused_method, "method"),
            refused(&self.refused_unknown_path, "unknown_path"),
            refused(&self.refused_slow, "slow"),
            refused(&self.refused_panic, "panic"),
            refused(&self.refused_cancelled, "cancelled"),
            refused(&self.refused_overload, "overload"),
            refused(&self.refused_journal, "journal"),
            refused(&self.refused_queue, "forwarding_queue"),
            refused(&self.refused_unfinished, "unfinished"),
            refused(&self.refused_memory, "memory"),
            refused(&self.refused_key, "key"),
            refused(&self.refused_tenant_limit, "tenant_limit"),
        ]
    }

    fn connection_metrics(&self) -> Vec<Metric> {
        const ENDED: &str = "tributary_edge_connections_ended_total";
        const HELP: &str = "Connections closed because of an error of the client, by reason.";
        let ended =
            |counter: &Counter, reason| counter.labelled(ENDED, HELP, &[("reason", reason)]);
        vec![
            self.connections.metric(
                "tributary_edge_connections",
                "Open connections to the receivers.",
            ),
            self.connections_displaced.metric(
                "tributary_edge_connections_displaced_total",
                "Idle connections closed to make room for new ones.",
            ),
            ended(&self.connections_ended_header_timeout, "header_timeout"),
            ended(&self.connections_ended_malformed, "malformed"),
            ended(&self.connections_ended_not_http, "not_http"),
            ended(&self.connections_ended_flood, "flood"),
            ended(&self.connections_ended_tls, "tls"),
            self.flow_control_bytes.metric(
                "tributary_edge_flow_control_bytes",
                "Bytes that clients may send at any time: HTTP/2 flow control windows and read buffers.",
            ),
            self.buffered_bytes.metric(
                "tributary_edge_buffered_bytes",
                "Memory of request bodies and their decompressors.",
            ),
        ]
    }
}
