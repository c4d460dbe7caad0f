//! Encodes spans as an OTLP request, with one resource for each pod.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{self as otlp, ResourceSpans, ScopeSpans, Status};
use prost::Message;

use super::parameters::Company;
use super::span::{PORT, Peer, Role, Span, operation_name, service_name, version_name};

pub fn request(company: &Company, mut spans: Vec<Span>) -> Vec<u8> {
    spans.sort_by_key(|span| span.instance);
    let by_pod = spans.chunk_by(|a, b| a.instance == b.instance);
    let resource_spans = by_pod.map(|spans| of_pod(company, spans)).collect();
    ExportTraceServiceRequest { resource_spans }.encode_to_vec()
}

fn of_pod(company: &Company, spans: &[Span]) -> ResourceSpans {
    let instance = spans[0].instance;
    let attributes = vec![
        attribute("service.name", Value::StringValue(service_name(instance.service))),
        attribute("service.version", Value::StringValue(version_name(instance.version))),
        attribute("k8s.pod.name", Value::StringValue(instance.name())),
    ];
    let spans = spans.iter().map(|span| to_otlp(company, span)).collect();
    ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { spans, ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }
}

fn to_otlp(company: &Company, span: &Span) -> otlp::Span {
    let (kind, attributes) = match span.role {
        Role::Server => (SpanKind::Server, Vec::new()),
        Role::Client(peer) => (SpanKind::Client, peer_attributes(company, peer)),
    };
    let failure = Status { code: StatusCode::Error.into(), ..Status::default() };
    otlp::Span {
        trace_id: span.trace_id.into(),
        span_id: span.id.into(),
        parent_span_id: span.parent_id.map(Vec::from).unwrap_or_default(),
        name: operation_name(span.operation),
        kind: kind.into(),
        start_time_unix_nano: span.end_ns - span.duration_ns,
        end_time_unix_nano: span.end_ns,
        attributes,
        status: span.has_failed.then_some(failure),
        ..otlp::Span::default()
    }
}

fn peer_attributes(company: &Company, peer: Peer) -> Vec<KeyValue> {
    match peer {
        Peer::Service(callee) => {
            vec![attribute("peer.service", Value::StringValue(service_name(callee)))]
        }
        Peer::Pod(pod) => vec![
            attribute("server.address", Value::StringValue(company.address(pod).to_string())),
            attribute("server.port", Value::IntValue(PORT.into())),
        ],
    }
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = Some(AnyValue { value: Some(value) });
    KeyValue { key: key.into(), value, ..KeyValue::default() }
}
