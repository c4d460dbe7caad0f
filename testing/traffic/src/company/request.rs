//! Encodes spans as an OTLP request, with one resource for each pod.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{self as otlp, ResourceSpans};

use super::parameters::Company;
use super::span::{PORT, Peer, Role, Span, operation_name, service_name, version_name};
use crate::otlp::{encode_traces, integer, resource_spans, status, text};

pub fn request(company: &Company, mut spans: Vec<Span>) -> Vec<u8> {
    spans.sort_by_key(|span| span.instance);
    let by_pod = spans.chunk_by(|a, b| a.instance == b.instance);
    encode_traces(by_pod.map(|spans| pod_spans(company, spans)))
}

fn pod_spans(company: &Company, spans: &[Span]) -> ResourceSpans {
    let instance = spans[0].instance;
    let attributes = [
        text("service.name", &service_name(instance.service)),
        text("service.version", &version_name(instance.version)),
        text("k8s.pod.name", &instance.name()),
    ];
    resource_spans(attributes, spans.iter().map(|span| to_otlp(company, span)))
}

fn to_otlp(company: &Company, span: &Span) -> otlp::Span {
    let (kind, attributes) = match span.role {
        Role::Server => (SpanKind::Server, Vec::new()),
        Role::Client(peer) => (SpanKind::Client, peer_attributes(company, peer)),
    };
    otlp::Span {
        trace_id: span.trace_id.into(),
        span_id: span.id.into(),
        parent_span_id: span.parent_id.map(Vec::from).unwrap_or_default(),
        name: operation_name(span.operation),
        kind: kind.into(),
        start_time_unix_nano: span.end_ns - span.duration_ns,
        end_time_unix_nano: span.end_ns,
        attributes,
        status: span.has_failed.then(|| status(StatusCode::Error.into())),
        ..otlp::Span::default()
    }
}

fn peer_attributes(company: &Company, peer: Peer) -> Vec<KeyValue> {
    match peer {
        Peer::Service(callee) => vec![text("peer.service", &service_name(callee))],
        Peer::Pod(pod) => vec![
            text("server.address", &company.address(pod).to_string()),
            integer("server.port", PORT.into()),
        ],
    }
}
