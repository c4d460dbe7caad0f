//! A complete response in either protocol.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::{DecodeError, Message};

/// The number of characters of an error's text that are shown.
const SHOWN_CHARS: usize = 200;

#[derive(Clone, Debug)]
pub struct Response {
    pub status: Status,
    /// The value of the HTTP header `Retry-After`.
    pub retry_after: Option<Duration>,
    /// The body. For a gRPC error, it is the value of `grpc-message`.
    pub body: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Grpc(u16),
    Http(u16),
}

impl Response {
    /// The number of spans that a successful export reports as rejected.
    pub fn rejected_spans(&self) -> Result<u64, DecodeError> {
        let partial = ExportTraceServiceResponse::decode(&self.body[..])?.partial_success;
        Ok(partial.map_or(0, |partial| partial.rejected_spans.unsigned_abs()))
    }
}

impl Status {
    pub const GRPC_OK: Status = Status::Grpc(0);
    pub const GRPC_UNAVAILABLE: Status = Status::Grpc(14);
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = String::from_utf8_lossy(&self.body).replace(char::is_control, " ");
        write!(f, "{}: {text:.SHOWN_CHARS$}", self.status)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Status::Grpc(code) => write!(f, "gRPC {code}"),
            Status::Http(code) => write!(f, "HTTP {code}"),
        }
    }
}
