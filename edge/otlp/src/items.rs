//! Counts the items of a request: its spans, data points, log records or profiles. It also finds
//! and removes those that are broken.
//!
//! The request is scanned without building it in memory, so a request of many tiny parts costs no
//! memory.

use tributary_model::Signal;

use crate::fields::{begin_nested, end_nested, fields, values};
use crate::schema::{self, Kind, Schema, Shape};
use crate::wire::{BrokenWire, Cursor, FIXED32, FIXED64, Key, LENGTH, VARINT, each_message};

/// The fields of a metric that have data points: gauge, sum, histogram, exponential histogram and
/// summary.
const METRIC_DATA: [u32; 5] = [5, 7, 9, 10, 11];
/// The nesting of messages at which decoders give up.
const MAX_LEVELS: usize = 100;

/// Counts the spans, data points, log records or profiles of an encoded request. Errors inside an
/// item are not detected.
///
/// The requests of all signals have the same field numbers down to their items.
pub fn count_items(signal: Signal, request: &[u8]) -> Result<u64, String> {
    let mut items = 0;
    let counted = each_message::<BrokenWire>(request, 1, |resource_block| {
        each_message(resource_block, 2, |scope_block| {
            each_message(scope_block, 2, |item| {
                items += if signal == Signal::Metrics { data_points(item) } else { 1 };
                Ok(())
            })
        })
    });
    counted.map_err(|error| format!("not an OTLP {} request: {error}", signal.name()))?;
    Ok(items)
}

/// Copies a request without the items that are not valid protobuf, or whose resource, scope or
/// metric is not. Other servers would reject the whole request for one of them.
pub fn without_broken_items(signal: Signal, request: &[u8]) -> Vec<u8> {
    let Some(schema) = schema::request(signal) else { return request.into() };
    let mut out = Vec::with_capacity(request.len());
    put_intact(&mut out, request, schema, MAX_LEVELS);
    out
}

/// Copies the fields of a message. Returns false if it is broken elsewhere than in its items.
fn put_intact(out: &mut Vec<u8>, message: &[u8], schema: Schema, levels: usize) -> bool {
    for field in fields(message) {
        let Ok(field) = field else { return false };
        let known = schema.iter().find(|known| known.number == field.key().field());
        if known.is_some_and(|known| !known.accepts(field.key())) {
            return false;
        }
        let (known, inner): (_, Schema) = match known.map(|known| (known, known.kind)) {
            Some((known, Kind::Message(inner))) => (known, inner),
            Some((known, Kind::Attribute)) => (known, &schema::KEY_VALUE),
            Some((known, Kind::Value)) => (known, &schema::ANY_VALUE),
            _ => {
                out.extend_from_slice(field.whole);
                continue;
            }
        };
        let before = out.len();
        let start = begin_nested(out, known.number);
        if levels > 0 && put_intact(out, field.value, inner, levels - 1) {
            end_nested(out, start);
        } else if matches!(known.shape, Shape::Items | Shape::Blocks) {
            out.truncate(before);
        } else {
            return false;
        }
    }
    true
}

/// Whether a strict decoder can read all of a request. In contrast to the walker, such a decoder
/// gives up at a text that is not UTF-8, and Go's also at an id of another length.
pub fn is_well_formed(signal: Signal, request: &[u8]) -> bool {
    schema::request(signal).is_some_and(|schema| is_readable(request, schema, MAX_LEVELS))
}

fn is_readable(message: &[u8], schema: Schema, levels: usize) -> bool {
    fields(message).all(|field| {
        let Ok(field) = field else { return false };
        let key = field.key();
        if !has_plain_header(field.whole, key) {
            return false;
        }
        let Some(known) = schema.iter().find(|known| known.number == key.field()) else {
            return true;
        };
        let is_nested = |inner| levels > 0 && is_readable(field.value, inner, levels - 1);
        match known.kind {
            _ if !known.accepts(key) => false,
            _ if !field.is(known.number) => true,
            Kind::Message(inner) => is_nested(inner),
            Kind::Attribute => is_nested(&schema::KEY_VALUE),
            Kind::Value => is_nested(&schema::ANY_VALUE),
            Kind::Text => str::from_utf8(field.value).is_ok(),
            Kind::Id(bytes) => [0, bytes].contains(&field.value.len()),
            Kind::Base64 => true,
            // The others are packed lists of numbers.
            Kind::Fixed32 => field.value.len().is_multiple_of(4),
            Kind::Fixed64 | Kind::SignedFixed64 | Kind::Double => {
                field.value.len().is_multiple_of(8)
            }
            Kind::Bool | Kind::Enum | Kind::Varint | Kind::SignedVarint | Kind::ZigZag => {
                let mut numbers = Cursor::new(field.value);
                std::iter::from_fn(|| (!numbers.is_empty()).then(|| numbers.varint()))
                    .all(|number| number.is_ok())
            }
        }
    })
}

/// Whether a field is no protobuf group, and its key and length take at most five bytes each.
///
/// Some decoders refuse longer ones, and count the nesting of groups together with that of
/// messages. No encoder of OTLP writes either.
fn has_plain_header(field: &[u8], key: Key) -> bool {
    let has_type = |wire_type| key == Key::new(key.field(), wire_type);
    let mut bytes = field.iter();
    let mut is_short = || bytes.position(|byte| *byte < 0x80).is_some_and(|last| last < 5);
    is_short()
        && if has_type(LENGTH) {
            is_short()
        } else {
            [VARINT, FIXED64, FIXED32].into_iter().any(has_type)
        }
}

/// Counts the data points of an encoded metric. It stops at the first error, since a broken metric
/// does not make its request invalid.
fn data_points(metric: &[u8]) -> u64 {
    let data =
        fields(metric).flatten().filter(|field| METRIC_DATA.iter().any(|number| field.is(*number)));
    data.map(|field| values(field.value, 1).count() as u64).sum()
}

#[cfg(test)]
#[path = "items_test.rs"]
mod tests;
