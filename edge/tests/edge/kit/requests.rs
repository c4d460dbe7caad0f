//! OTLP requests in protobuf.

use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use tributary_edge::TraceRequest;
use tributary_model::Tenant;
use tributary_time::NanoTimestamp;
use tributary_traffic::otlp::{self, encode_traces, resource_spans, text};

/// One span of each name, all of a resource with these attributes.
pub(crate) fn request(
    end: NanoTimestamp,
    names: impl IntoIterator<Item = String>,
    attributes: &[(String, String)],
) -> TraceRequest {
    let spans = names.into_iter().map(|name| span(&name, end.as_ns()));
    request_with([resource_spans(attributes.iter().map(|(key, value)| text(key, value)), spans)])
}

/// One span, in a request that differs from those with other numbers.
pub(crate) fn numbered_request(end: NanoTimestamp, name: &str, number: u64) -> TraceRequest {
    request_with([resource_spans([], [numbered_span(name, end.as_ns(), number)])])
}

/// A request of the default tenant.
pub(crate) fn request_with(resources: impl IntoIterator<Item = ResourceSpans>) -> TraceRequest {
    TraceRequest { tenant: Tenant::default(), body: encode_traces(resources).into() }
}

/// A span of 3 ms whose id is `number`.
pub(crate) fn numbered_span(name: &str, end_ns: u64, number: u64) -> Span {
    Span { span_id: number.to_be_bytes().to_vec(), ..span(name, end_ns) }
}

/// A span of 3 ms.
pub(crate) fn span(name: &str, end_ns: u64) -> Span {
    otlp::span(name, end_ns.saturating_sub(3_000_000), end_ns)
}
