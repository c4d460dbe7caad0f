//! Fuzzes trace requests in protobuf.
//!
//! The walker accepts every request that prost decodes, unless it exceeds one of the walker's
//! limits. It may accept more, since it does not validate strings that it skips.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;

use crate::walks;

pub fn check(bytes: &[u8]) {
    let decoded = ExportTraceServiceRequest::decode(bytes).ok();
    walks::check(bytes, decoded.as_ref());
}
