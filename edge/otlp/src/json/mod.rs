//! Converts OTLP's JSON to protobuf in one pass. This is the only reader of that JSON: all that
//! follows sees protobuf.
//!
//! ```text
//! JSON ─Scanner─▶ tokens ─Converter, by the schema─▶ protobuf
//! ```
//!
//! It accepts what clients write beside the specification: field names in snake case, enums by
//! name, ids in base64, and half of a surrogate pair, which JavaScript leaves when it truncates an
//! emoji. Unknown fields are left out, and `null` means that a field is absent.
//!
//! Only broken syntax fails a whole request. A value of the wrong type costs as little as possible:
//!
//! - In the value of an attribute or the body of a log record, a scalar becomes a string. An array
//!   or a map is left out.
//! - An id is replaced by its hash, so that the spans of a trace stay together.
//! - Otherwise the span, log record or data point is rejected. If the value belongs to a resource,
//!   a scope or a metric, all items of that are.

mod converter;
mod scalar;
mod scanner;

use thiserror::Error;
use tributary_model::Signal;

use self::converter::Converter;
pub use self::scanner::escaped_code_unit;
use crate::schema;

/// A request that has been converted to protobuf.
#[derive(Debug, PartialEq, Eq)]
pub struct Converted {
    pub protobuf: Vec<u8>,
    /// The number of invalid items that were dropped from the request.
    pub rejected: u64,
    /// What was wrong with the first dropped item, or else a warning for the client.
    pub problem: Option<String>,
}

/// Why a JSON request cannot be converted to protobuf. The error messages never quote the request.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum JsonError {
    #[error("{0}")]
    Invalid(String),
    #[error("the request has more than {0} bytes as protobuf: send it in smaller parts")]
    TooLarge(usize),
    #[error("there is no memory for the request as protobuf")]
    NoMemory,
}

/// Converts a request to at most `limit_bytes` of protobuf. Before its buffer grows, it calls
/// `reserve` with the additional bytes, and fails if that returns false.
pub fn convert_json(
    signal: Signal,
    json: &[u8],
    limit_bytes: usize,
    reserve: &mut dyn FnMut(usize) -> bool,
) -> Result<Converted, JsonError> {
    let Some(schema) = schema::request(signal) else {
        return Err(JsonError::Invalid("profiles are accepted only as protobuf".into()));
    };
    Converter::new(json, limit_bytes, reserve).convert(schema).map_err(|error| match error {
        JsonError::Invalid(problem) => {
            JsonError::Invalid(format!("not an OTLP {} request: {problem}", signal.name()))
        }
        other => other,
    })
}

#[cfg(test)]
mod json_test;
