//! OTLP requests in protobuf.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use tributary_edge::TraceRequest;
use tributary_model::Tenant;

/// One span of each name, all of a resource with these attributes.
pub(crate) fn request(
    now_ns: u64,
    names: impl IntoIterator<Item = String>,
    attributes: &[(String, String)],
) -> TraceRequest {
    let spans = names.into_iter().map(|name| span(&name, now_ns)).collect();
    request_of([resource(attributes, spans)])
}

/// One span, in a request that differs from those with other numbers.
pub(crate) fn numbered_request(now_ns: u64, name: &str, number: u64) -> TraceRequest {
    request_of([resource(&[], vec![numbered_span(name, now_ns, number)])])
}

/// A request of the default tenant.
pub(crate) fn request_of(resources: impl IntoIterator<Item = ResourceSpans>) -> TraceRequest {
    let resource_spans = resources.into_iter().collect();
    let body = ExportTraceServiceRequest { resource_spans }.encode_to_vec().into();
    TraceRequest { tenant: Tenant::default(), body }
}

/// A resource with this service name and one span.
pub(crate) fn of_service(service: &str, span: Span) -> ResourceSpans {
    resource(&[("service.name".into(), service.into())], vec![span])
}

pub(crate) fn resource(attributes: &[(String, String)], spans: Vec<Span>) -> ResourceSpans {
    let attributes = attributes.iter().map(|(key, value)| KeyValue {
        key: key.clone(),
        value: Some(AnyValue { value: Some(Value::StringValue(value.clone())) }),
        ..KeyValue::default()
    });
    let resource = Resource { attributes: attributes.collect(), ..Resource::default() };
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    ResourceSpans { resource: Some(resource), scope_spans, ..Default::default() }
}

/// A span of 3 ms whose id is `number`.
pub(crate) fn numbered_span(name: &str, end_ns: u64, number: u64) -> Span {
    Span { span_id: number.to_be_bytes().to_vec(), ..span(name, end_ns) }
}

/// A span of 3 ms.
pub(crate) fn span(name: &str, end_ns: u64) -> Span {
    let start_time_unix_nano = end_ns.saturating_sub(3_000_000);
    Span { name: name.into(), start_time_unix_nano, end_time_unix_nano: end_ns, ..Span::default() }
}
