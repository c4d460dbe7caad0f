//! The response to an accepted OTLP export request, in protobuf and JSON.

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceResponse,
};
use prost::Message;
use serde_json::json;
use tributary_model::{Encoding, Signal};

use crate::export_request::PartialSuccess;

/// An `Export*ServiceResponse`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExportResponse {
    pub(crate) signal: Signal,
    /// The items that were rejected, or a warning. It is `None` when everything was accepted, as
    /// OTLP requires.
    pub(crate) partial: Option<PartialSuccess>,
}

impl ExportResponse {
    pub(crate) fn encode(self, encoding: Encoding) -> Bytes {
        match encoding {
            Encoding::Protobuf => self.protobuf().into(),
            Encoding::Json => self.json().into(),
        }
    }

    /// Encodes the response as protobuf. The responses of all signals have the same field numbers
    /// and types.
    fn protobuf(self) -> Vec<u8> {
        let partial_success = self.partial.map(|partial| ExportTracePartialSuccess {
            rejected_spans: i64::try_from(partial.rejected).unwrap_or(i64::MAX),
            error_message: partial.message,
        });
        ExportTraceServiceResponse { partial_success }.encode_to_vec()
    }

    /// Encodes the response as JSON, in which protobuf's mapping writes a 64-bit integer as a
    /// string.
    fn json(self) -> String {
        let Some(PartialSuccess { rejected, message }) = self.partial else { return "{}".into() };
        let rejected_items = match self.signal {
            Signal::Traces => "rejectedSpans",
            Signal::Metrics => "rejectedDataPoints",
            Signal::Logs => "rejectedLogRecords",
            Signal::Profiles => "rejectedProfiles",
        };
        let partial = json!({ rejected_items: rejected.to_string(), "errorMessage": message });
        json!({ "partialSuccess": partial }).to_string()
    }
}
