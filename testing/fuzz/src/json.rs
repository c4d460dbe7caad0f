//! Fuzzes trace requests in JSON.
//!
//! The walker accepts every request that serde decodes, unless it exceeds one of the walker's
//! limits. It may accept more, since skipped fields only have to be valid JSON. Serde also accepts
//! a list in place of an object, which is not valid.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use serde::de::IgnoredAny;
use serde_json::Value;
use tributary_model::Encoding;

use crate::walks;

pub fn check(bytes: &[u8]) {
    let json: Option<Value> = serde_json::from_slice(bytes).ok();
    let decoded: Option<ExportTraceServiceRequest> = serde_json::from_slice(bytes).ok();
    let are_lists_in_place = json.as_ref().is_some_and(|json| has_lists_in_place(json, ""));
    let decoded = if are_lists_in_place { decoded } else { None };
    let is_accepted = walks::check(bytes, Encoding::Json, decoded.as_ref());
    let is_json = serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
    assert!(is_json || !is_accepted, "accepted what is no JSON");
}

/// Whether lists stand only where OTLP has them. `name` is that of the field.
fn has_lists_in_place(value: &Value, name: &str) -> bool {
    let is_list = ["resourceSpans", "scopeSpans", "spans", "attributes", "values"].contains(&name);
    match value {
        Value::Array(items) => is_list && items.iter().all(|item| has_lists_in_place(item, "")),
        Value::Object(fields) => fields.iter().all(|(name, value)| has_lists_in_place(value, name)),
        _ => true,
    }
}
