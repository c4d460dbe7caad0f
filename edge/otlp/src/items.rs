//! Counts the data points or log records of a request that is forwarded, or rejected as a whole.
//!
//! The request is scanned without building it in memory, so a request of many tiny parts costs no
//! memory. Only the levels above the counted items are parsed: an error inside an item is not
//! found.

use std::fmt;

use prost::DecodeError;
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, skip_field,
};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use tributary_model::Encoding;

use crate::{FieldName, JsonError, json_text};

/// One level of the path to the counted items: the fields of a message that lead on, by number and
/// by name.
struct PathSegment {
    numbers: &'static [u32],
    names: &'static [&'static str],
    is_list: bool,
}

impl PathSegment {
    const fn list(numbers: &'static [u32], names: &'static [&'static str]) -> Self {
        PathSegment { numbers, names, is_list: true }
    }
}

/// Counts the data points of an `ExportMetricsServiceRequest`.
pub fn data_points(bytes: &[u8], encoding: Encoding) -> Result<u64, String> {
    const KINDS: PathSegment = PathSegment {
        numbers: &[5, 7, 9, 10, 11],
        names: &["gauge", "sum", "histogram", "exponentialHistogram", "summary"],
        is_list: false,
    };
    const PATH: &[PathSegment] = &[
        PathSegment::list(&[1], &["resourceMetrics"]),
        PathSegment::list(&[2], &["scopeMetrics"]),
        PathSegment::list(&[2], &["metrics"]),
        KINDS,
        PathSegment::list(&[1], &["dataPoints"]),
    ];
    count(bytes, encoding, PATH, "metrics")
}

const LOG_RECORDS: &[PathSegment] = &[
    PathSegment::list(&[1], &["resourceLogs"]),
    PathSegment::list(&[2], &["scopeLogs"]),
    PathSegment::list(&[2], &["logRecords"]),
];

/// Counts the records of an `ExportLogsServiceRequest`.
pub fn log_records(bytes: &[u8], encoding: Encoding) -> Result<u64, String> {
    count(bytes, encoding, LOG_RECORDS, "logs")
}

/// Counts the spans, log records or profiles of a request in protobuf, which all have the same
/// field numbers.
pub fn in_scopes(bytes: &[u8], signal: &str) -> Result<u64, String> {
    count(bytes, Encoding::Protobuf, LOG_RECORDS, signal)
}

fn count(
    bytes: &[u8],
    encoding: Encoding,
    path: &[PathSegment],
    signal: &str,
) -> Result<u64, String> {
    let invalid = |error: String| format!("not an OTLP {signal} request: {error}");
    match encoding {
        Encoding::Protobuf => in_protobuf(bytes, path).map_err(invalid),
        Encoding::Json => in_json(bytes, path).map_err(|error| invalid(error.to_string())),
    }
}

/// Counts the messages at the end of a path.
fn in_protobuf(mut message: &[u8], path: &[PathSegment]) -> Result<u64, String> {
    let Some((segment, below)) = path.split_first() else { return Ok(1) };
    let text = |error: DecodeError| error.to_string();
    let mut total = 0;
    while !message.is_empty() {
        let (field, wire_type) = decode_key(&mut message).map_err(text)?;
        if !segment.numbers.contains(&field) {
            skip_field(wire_type, field, &mut message, DecodeContext::default()).map_err(text)?;
            continue;
        }
        check_wire_type(WireType::LengthDelimited, wire_type).map_err(text)?;
        let length = decode_varint(&mut message).map_err(text)?;
        let (inner, rest) = usize::try_from(length)
            .ok()
            .and_then(|length| message.split_at_checked(length))
            .ok_or_else(|| format!("field {field} is longer than the message that contains it"))?;
        total += in_protobuf(inner, below)?;
        message = rest;
    }
    Ok(total)
}

/// Counts the items at the end of a path. In the JSON mapping of protobuf, `null` means that a
/// field is absent.
fn in_json(bytes: &[u8], path: &[PathSegment]) -> Result<u64, JsonError> {
    let mut json = serde_json::Deserializer::from_str(json_text(bytes)?);
    let total = PathVisitor { path, shape: Shape::Item }.deserialize(&mut json);
    let total = total.and_then(|total| json.end().map(|()| total));
    total.map_err(|error| JsonError::of(&error))
}

/// Counts the items below an object, or below a list of objects, that the path leads to.
#[derive(Clone, Copy)]
struct PathVisitor<'p> {
    path: &'p [PathSegment],
    shape: Shape,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    List,
    /// An object, or `null`.
    Field,
    /// An object.
    Item,
}

impl<'de> DeserializeSeed<'de> for PathVisitor<'_> {
    type Value = u64;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<u64, D::Error> {
        if self.path.is_empty() && self.shape == Shape::Item {
            return value.deserialize_ignored_any(IgnoredAny).map(|_| 1);
        }
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for PathVisitor<'_> {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.shape == Shape::List { "a list" } else { "an object" })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<u64, A::Error> {
        if self.shape != Shape::List {
            return Err(A::Error::custom("expected an object, found a list"));
        }
        let mut total = 0;
        while let Some(count) =
            items.next_element_seed(PathVisitor { shape: Shape::Item, ..self })?
        {
            total += count;
        }
        Ok(total)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<u64, A::Error> {
        let (segment, path) = match self.path.split_first() {
            Some(split) if self.shape != Shape::List => split,
            _ => return Err(A::Error::custom("expected a list, found an object")),
        };
        let shape = if segment.is_list { Shape::List } else { Shape::Field };
        let mut total = 0;
        let mut seen = 0u32;
        while let Some(at) = fields.next_key_seed(FieldName(segment.names))? {
            let Some(at) = at else {
                fields.next_value::<IgnoredAny>()?;
                continue;
            };
            if seen >> at & 1 == 1 {
                return Err(A::Error::custom("duplicate field"));
            }
            seen |= 1 << at;
            total += fields.next_value_seed(PathVisitor { path, shape })?;
        }
        Ok(total)
    }

    fn visit_unit<E: Error>(self) -> Result<u64, E> {
        match self.shape {
            Shape::List | Shape::Field => Ok(0),
            Shape::Item => Err(E::custom("expected an object, found null")),
        }
    }

    /// The error does not quote the text, which may be as long as the request.
    fn visit_str<E: Error>(self, _: &str) -> Result<u64, E> {
        Err(E::custom("expected an object or a list, found a string"))
    }
}

#[cfg(test)]
#[path = "items_test.rs"]
mod tests;
