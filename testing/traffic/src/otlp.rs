//! Builders of OTLP messages. They set only the fields that they are given, and a test adds others
//! with struct update syntax: `Span { kind: 2, ..span("buy", start_ns, end_ns) }`.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use prost::Message;

pub fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(value) }), ..Default::default() }
}

/// An attribute whose value is a string.
pub fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.into()))
}

/// An attribute whose value is an integer.
pub fn integer(key: &str, value: i64) -> KeyValue {
    attribute(key, Value::IntValue(value))
}

pub fn resource(attributes: impl IntoIterator<Item = KeyValue>) -> Resource {
    Resource { attributes: attributes.into_iter().collect(), ..Default::default() }
}

pub fn span(name: &str, start_time_unix_nano: u64, end_time_unix_nano: u64) -> Span {
    Span { name: name.into(), start_time_unix_nano, end_time_unix_nano, ..Default::default() }
}

/// A status with OTLP's number for its code, which may be invalid.
pub fn status(code: i32) -> Status {
    Status { code, ..Default::default() }
}

/// Spans in one scope of a resource that has these attributes.
pub fn resource_spans(
    attributes: impl IntoIterator<Item = KeyValue>,
    spans: impl IntoIterator<Item = Span>,
) -> ResourceSpans {
    ResourceSpans { resource: Some(resource(attributes)), ..without_resource(spans) }
}

/// Spans in one scope of a resource that has only a service name.
pub fn service_spans(service: &str, spans: impl IntoIterator<Item = Span>) -> ResourceSpans {
    resource_spans([text("service.name", service)], spans)
}

/// Spans in one scope, without a resource.
pub fn without_resource(spans: impl IntoIterator<Item = Span>) -> ResourceSpans {
    let scope = ScopeSpans { spans: spans.into_iter().collect(), ..Default::default() };
    ResourceSpans { scope_spans: vec![scope], ..Default::default() }
}

pub fn trace_request(
    resources: impl IntoIterator<Item = ResourceSpans>,
) -> ExportTraceServiceRequest {
    ExportTraceServiceRequest { resource_spans: resources.into_iter().collect() }
}

/// Encodes a trace request in protobuf.
pub fn encode_traces(resources: impl IntoIterator<Item = ResourceSpans>) -> Vec<u8> {
    trace_request(resources).encode_to_vec()
}

pub fn metric(name: &str, data: Data) -> Metric {
    Metric { name: name.into(), data: Some(data), ..Default::default() }
}

/// A request with metrics in one scope.
pub fn metrics_request(
    resource: Option<Resource>,
    metrics: impl IntoIterator<Item = Metric>,
) -> ExportMetricsServiceRequest {
    let scope = ScopeMetrics { metrics: metrics.into_iter().collect(), ..Default::default() };
    let metrics = ResourceMetrics { resource, scope_metrics: vec![scope], ..Default::default() };
    ExportMetricsServiceRequest { resource_metrics: vec![metrics] }
}
