//! Lets tests and fuzz targets write their requests as JSON.

use tributary_model::Signal;

use crate::json::{Converted, convert_json};

/// Converts a request without a limit, and fails if any item is invalid.
pub fn json_to_protobuf(signal: Signal, json: &[u8]) -> Result<Vec<u8>, String> {
    let converted = convert_json(signal, json, usize::MAX, &mut |_| true);
    match converted.map_err(|error| error.to_string())? {
        Converted { rejected: 0, protobuf, .. } => Ok(protobuf),
        Converted { problem, .. } => Err(problem.unwrap_or_default()),
    }
}
