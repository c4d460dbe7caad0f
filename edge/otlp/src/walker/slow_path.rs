//! The slow path for spans in unusual encodings. It reads any legal encoding, field by field, and
//! decodes the values of dimensions with `prost`.
//!
//! Like the fast path, it does not decode the fields that are not needed, so both paths accept the
//! same requests.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use prost::Message;
use tributary_model::SpanIds;

use super::attribute_keys::AttributeKeys;
use super::{Broken, span};
use crate::fields::values;
use crate::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, VARINT, each_message};

/// The maximum size of an attribute that is read and is not a plain text, in bytes. Decoded, it
/// takes many times as much memory.
pub(super) const MAX_ATTRIBUTE_BYTES: usize = 64 << 10;

const KEY_VALUE_VALUE: u32 = 2;
const ANY_VALUE_STRING: u32 = 1;

pub(super) const SPAN_ATTRIBUTES: u32 = 9;
pub(super) const RESOURCE_ATTRIBUTES: u32 = 1;

/// The decoded fields of a span that are needed.
#[derive(Default)]
pub(super) struct SpanView<'a> {
    pub(super) name: &'a [u8],
    pub(super) kind: i32,
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
    pub(super) status: i32,
    pub(super) trace_state: &'a [u8],
    pub(super) ids: Option<SpanIds>,
    pub(super) parent: [u8; 8],
}

/// The fields of a span on which its groups depend, beside its attributes.
#[derive(Clone, Copy)]
pub(super) struct SpanFields<'a> {
    pub(super) name: &'a [u8],
    pub(super) kind: i32,
    pub(super) status: i32,
    pub(super) has_parent: bool,
}

impl<'a> SpanView<'a> {
    pub(super) fn fields(&self) -> SpanFields<'a> {
        let SpanView { name, kind, status, parent, .. } = *self;
        SpanFields { name, kind, status, has_parent: parent != [0; 8] }
    }
}

/// Reads the fields of a span that are needed, except its attributes.
pub(super) fn read_span(bytes: &[u8]) -> Result<SpanView<'_>, BrokenWire> {
    const TRACE_STATE: Key = Key::new(3, LENGTH);
    const PARENT: Key = Key::new(4, LENGTH);
    const NAME: Key = Key::new(5, LENGTH);
    const KIND: Key = Key::new(6, VARINT);
    const START: Key = Key::new(7, FIXED64);
    const END: Key = Key::new(8, FIXED64);
    const STATUS: Key = Key::new(15, LENGTH);
    let mut span = SpanView { ids: span::ids(bytes, false), ..SpanView::default() };
    let mut fields = Cursor::new(bytes);
    while !fields.is_empty() {
        match fields.key()? {
            TRACE_STATE => span.trace_state = fields.bytes()?,
            PARENT => span.parent = fields.bytes()?.try_into().unwrap_or_default(),
            NAME => span.name = fields.bytes()?,
            KIND => span.kind = fields.varint()? as i32,
            START => span.start_ns = fields.fixed64()?,
            END => span.end_ns = fields.fixed64()?,
            STATUS => span.status = span::status_code(fields.bytes()?, span.status)?,
            key if matches!(key.field(), 5..=8 | 15) => {
                return Err(BrokenWire::WireType(key.field()));
            }
            key => fields.skip(key)?,
        }
    }
    Ok(span)
}

fn attribute_key(attribute: &[u8]) -> Result<&[u8], BrokenWire> {
    const KEY: Key = Key::new(1, LENGTH);
    let mut found: &[u8] = &[];
    let mut fields = Cursor::new(attribute);
    while !fields.is_empty() {
        match fields.key()? {
            KEY => found = fields.bytes()?,
            key if key.field() == KEY.field() => return Err(BrokenWire::WireType(KEY.field())),
            key => fields.skip(key)?,
        }
    }
    Ok(found)
}

/// Decodes the values of those `keys` that pass `is_wanted`, from the attributes in `field` of a
/// message. If a key occurs several times, the first attribute counts; one without a value counts
/// as absent.
pub(super) fn attributes(
    message: &[u8],
    field: u32,
    keys: &AttributeKeys,
    is_wanted: impl Fn(usize) -> bool,
) -> Result<Vec<Option<AnyValue>>, Broken> {
    let mut found: Vec<Option<KeyValue>> = vec![None; keys.len()];
    each_message::<Broken>(message, field, |attribute| {
        let key = attribute_key(attribute)?;
        if let Some(at) = keys.find(key).filter(|at| is_wanted(*at))
            && found[at].is_none()
        {
            let decoded = if attribute.len() > MAX_ATTRIBUTE_BYTES {
                let key = String::from_utf8_lossy(key).into_owned();
                Err(Broken::LargeAttribute { key, limit_bytes: MAX_ATTRIBUTE_BYTES })
            } else {
                KeyValue::decode(attribute).map_err(Broken::from)
            };
            found[at] = Some(decoded.or_else(|problem| plain_text(attribute).ok_or(problem))?);
        }
        Ok(())
    })?;
    Ok(found.into_iter().map(|attribute| attribute?.value).collect())
}

/// Reads an attribute whose value is a single string, which may be large or invalid UTF-8. `None`
/// for any other attribute. The result has no key, and at most the first `MAX_ATTRIBUTE_BYTES` of
/// the string, which is still more than a label keeps.
fn plain_text(attribute: &[u8]) -> Option<KeyValue> {
    let mut parts = values(attribute, KEY_VALUE_VALUE);
    let mut fields = Cursor::new(parts.next()?);
    if parts.next().is_some() || fields.key().ok()? != Key::new(ANY_VALUE_STRING, LENGTH) {
        return None;
    }
    let text = fields.bytes().ok()?;
    if !fields.is_empty() {
        return None;
    }
    let text = String::from_utf8_lossy(&text[..text.len().min(MAX_ATTRIBUTE_BYTES)]);
    let value = Some(AnyValue { value: Some(Value::StringValue(text.into_owned())) });
    Some(KeyValue { value, ..KeyValue::default() })
}
