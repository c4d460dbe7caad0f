//! Reads how many items a destination has rejected. The responses of all signals have the same
//! field numbers and types.

use std::io::Read;

use flate2::read::GzDecoder;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceResponse,
};
use prost::Message;
use prost::encoding::decode_varint;

/// The maximum size to which a compressed response is inflated, in bytes. The rest is ignored.
const MAX_INFLATED_BYTES: u64 = 16 << 10;

/// The protobuf key of the response's field `partial_success`.
const PARTIAL_SUCCESS: u8 = 0x0a;
/// The protobuf key of the number of rejected items in a partial success.
const REJECTED: u8 = 0x08;
/// The protobuf key of the error message in a partial success.
const ERROR_MESSAGE: u8 = 0x12;

/// Reads the partial success from an export response. `message` may be only the beginning of the
/// response.
pub(crate) fn read(message: &[u8], is_gzip: bool) -> ExportTracePartialSuccess {
    if is_gzip {
        let mut inflated = Vec::new();
        // A stream that was cut ends with an error, and leaves its beginning.
        let _ = GzDecoder::new(message).take(MAX_INFLATED_BYTES).read_to_end(&mut inflated);
        return read(&inflated, false);
    }
    match ExportTraceServiceResponse::decode(message) {
        Ok(response) => response.partial_success.unwrap_or_default(),
        Err(_) => read_beginning(message).unwrap_or_default(),
    }
}

/// Reads the partial success from an export response that the protobuf decoder rejects, because it
/// is truncated within its error message, or that message is not UTF-8.
fn read_beginning(mut message: &[u8]) -> Option<ExportTracePartialSuccess> {
    take_varint(&mut message, PARTIAL_SUCCESS)?;
    let rejected_spans = take_varint(&mut message, REJECTED).unwrap_or(0) as i64;
    let text_bytes = take_varint(&mut message, ERROR_MESSAGE).unwrap_or(0);
    let text = &message[..text_bytes.min(message.len() as u64) as usize];
    let error_message = String::from_utf8_lossy(text).into_owned();
    Some(ExportTracePartialSuccess { rejected_spans, error_message })
}

/// Removes the one-byte protobuf key `key` and the varint after it from the front of `message`.
/// Returns the varint, which is the field's value or its length, or `None` if the message begins
/// otherwise.
fn take_varint(message: &mut &[u8], key: u8) -> Option<u64> {
    *message = message.strip_prefix(&[key])?;
    decode_varint(message).ok()
}
