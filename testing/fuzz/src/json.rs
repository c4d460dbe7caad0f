//! Fuzzes the conversion of JSON, as a request of each signal.
//!
//! The converter accepts only JSON, reserves all that it allocates, and writes protobuf that a
//! decoder accepts. The walker then reads that like any other request.

use opentelemetry_proto::tonic::collector::logs::v1::ExportLogsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use serde::de::IgnoredAny;
use tributary_model::Signal;
use tributary_otlp::convert_json;

use crate::walks;

pub fn check(bytes: &[u8]) {
    convert::<ExportMetricsServiceRequest>(Signal::Metrics, bytes);
    convert::<ExportLogsServiceRequest>(Signal::Logs, bytes);
    if let Some(protobuf) = convert::<ExportTraceServiceRequest>(Signal::Traces, bytes) {
        walks::check(&protobuf, ExportTraceServiceRequest::decode(&*protobuf).ok().as_ref());
    }
}

fn convert<Request: Message + Default>(signal: Signal, json: &[u8]) -> Option<Vec<u8>> {
    let mut reserved = 0;
    let mut reserve = |bytes| {
        reserved += bytes;
        true
    };
    let protobuf = convert_json(signal, json, usize::MAX, &mut reserve).ok()?.protobuf;
    assert!(protobuf.capacity() <= reserved, "allocated what was not reserved");
    assert!(serde_json::from_slice::<IgnoredAny>(json).is_ok(), "accepted what is no JSON");
    if str::from_utf8(json).is_ok() {
        Request::decode(&*protobuf).expect("a destination can decode it");
    }
    Some(protobuf)
}
