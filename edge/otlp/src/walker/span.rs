//! The fast path: reads a span in the usual encodings in one pass.
//!
//! SDKs write the fields of a message in ascending order. The OpenTelemetry Collector writes them
//! in descending order: a span begins with its status and ends with its ids, and an attribute's
//! value precedes its key.
//!
//! Any other encoding, and invalid bytes, return `None`. Such a span takes the slow path in
//! `slow_path`, which gives the same result and reports errors. So there are few branches here. The
//! span is read from a slice that continues after it: short fields are read through a window of
//! fixed size, and only at the end it is checked that no field went beyond the span.

use tributary_model::SpanIds;

use super::attribute_keys::AttributeKeys;
use super::found_values::FoundValues;
use super::padded::{PaddedBytes, WINDOW_BYTES};
use crate::wire::{BrokenWire, Cursor, FIXED64, Key, LENGTH, VARINT};

/// The fields of a span that are needed, still encoded.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RawSpan<'a> {
    pub(super) name: PaddedBytes<'a>,
    pub(super) kind: i32,
    pub(super) start_ns: u64,
    pub(super) end_ns: u64,
    pub(super) status: i32,
    pub(super) trace_state: &'a [u8],
    /// The id of the span's parent. Zeros if there is none, or if it does not have 8 bytes.
    pub(super) parent: [u8; 8],
    pub(super) last_event: Option<&'a [u8]>,
    /// Whether the span ends with its span id and trace id, as the Collector writes them.
    pub(super) ends_with_ids: bool,
}

/// A field's number and wire type in one byte, as all common encoders write them.
const fn tag(field: u32, wire_type: u32) -> u8 {
    (field << 3 | wire_type) as u8
}

const TRACE_ID: u8 = tag(1, LENGTH);
const SPAN_ID: u8 = tag(2, LENGTH);
const TRACE_STATE: u8 = tag(3, LENGTH);
const PARENT_SPAN_ID: u8 = tag(4, LENGTH);
const NAME: u8 = tag(5, LENGTH);
const KIND: u8 = tag(6, VARINT);
const START: u8 = tag(7, FIXED64);
const END: u8 = tag(8, FIXED64);
const ATTRIBUTE: u8 = tag(9, LENGTH);
const EVENT: u8 = tag(11, LENGTH);
const LINK: u8 = tag(13, LENGTH);
const STATUS: u8 = tag(15, LENGTH);
/// The first byte of the two-byte tag of a span's `flags`: field 16, a fixed 32-bit number.
const FLAGS: u8 = 0x85;
const FLAGS_SECOND: u8 = 0x01;

const KEY_VALUE_KEY: u8 = tag(1, LENGTH);
const KEY_VALUE_VALUE: u8 = tag(2, LENGTH);

/// The size of the trace id (16 bytes) and span id (8 bytes) with their tags and lengths. SDKs
/// write them first, the Collector last.
const IDS_BYTES: usize = 28;
const PARENT_BYTES: usize = 10;

/// Reads a span. It ends `behind` bytes before the end of the slice. The encoded values of the
/// attributes in `keys` are written to `values`.
#[inline(always)]
pub(super) fn read<'a>(
    span: &'a [u8],
    behind: usize,
    keys: &AttributeKeys,
    values: &mut FoundValues<'a>,
) -> Option<RawSpan<'a>> {
    let mut raw = RawSpan::default();
    let mut left = behind_ids(span, &mut raw.parent)?;
    while left.len() > behind {
        let window = left.first_chunk::<WINDOW_BYTES>()?;
        let head = u32::from_le_bytes(*window.first_chunk()?);
        let length = (head >> 8) as usize & 0x7f;
        let first_length = (head >> 24) as usize & 0x7f;
        // The second of the attribute's two fields has to end where the attribute ends.
        let second = HEAD_BYTES + first_length;
        let second_length = length.wrapping_sub(second);
        let second_head =
            || Some(usize::from(u16::from_le_bytes(*window[second..].first_chunk()?)));
        let first = WindowPart { start: HEAD_BYTES, len: first_length };
        let second = WindowPart { start: second + 2, len: second_length };
        match head & SHORT_ATTRIBUTE {
            KEY_FIRST => {
                if second_head()? != usize::from(KEY_VALUE_VALUE) | second_length << 8 {
                    return None;
                }
                short_attribute(left, window, first, second, keys, values);
            }
            VALUE_FIRST => {
                if second_head()? != usize::from(KEY_VALUE_KEY) | second_length << 8 {
                    return None;
                }
                short_attribute(left, window, second, first, keys, values);
            }
            _ => {
                left = field(left, behind, &mut raw, keys, values)?;
                continue;
            }
        }
        left = &left[2 + length..];
    }
    (left.len() == behind).then_some(raw)
}

/// The position of an attribute's key or value, counted from the start of the attribute.
#[derive(Clone, Copy)]
struct WindowPart {
    start: usize,
    len: usize,
}

/// Stores the value of a short attribute in `values` if its key is one of `keys`. `key` and `value`
/// say where both lie in the attribute. The function is inlined once for each order of the two, so
/// that the position of the first is a constant.
#[inline(always)]
fn short_attribute<'a>(
    attribute: &'a [u8],
    window: &[u8; WINDOW_BYTES],
    key: WindowPart,
    value: WindowPart,
    keys: &AttributeKeys,
    values: &mut FoundValues<'a>,
) {
    if keys.may_have(window, key.start + key.len - HEAD_BYTES, key.len) {
        let key = PaddedBytes { from: &attribute[key.start..], len: key.len };
        let value = PaddedBytes { from: &attribute[value.start..], len: value.len };
        store_value(key, value, keys, values);
    }
}

/// Stores a value if its key is needed. This is a separate function to leave more registers for the
/// loop over attributes.
#[inline(never)]
fn store_value<'a>(
    key: PaddedBytes<'a>,
    value: PaddedBytes<'a>,
    keys: &AttributeKeys,
    values: &mut FoundValues<'a>,
) {
    if let Some(at) = keys.find_short(key) {
        values.add(at, value);
    }
}

/// Returns the trace id and span id of an encoded span. If an id occurs several times, the first
/// one counts. `at_end` is true if the fast path has found the ids at the end of the span.
#[inline(always)]
pub(super) fn ids(span: &[u8], at_end: bool) -> Option<SpanIds> {
    if let Some(first) = span.first_chunk::<IDS_BYTES>()
        && first[..2] == [TRACE_ID, 16]
        && first[18..20] == [SPAN_ID, 8]
    {
        return SpanIds::new(first[2..18].try_into().ok()?, first[20..].try_into().ok()?);
    }
    match span.last_chunk::<IDS_BYTES>() {
        Some(last) if at_end => {
            SpanIds::new(last[12..].try_into().ok()?, last[2..10].try_into().ok()?)
        }
        _ => unusual_ids(span),
    }
}

#[cold]
fn unusual_ids(span: &[u8]) -> Option<SpanIds> {
    const TRACE: Key = Key::new(1, LENGTH);
    const SPAN: Key = Key::new(2, LENGTH);
    let mut trace = None;
    let mut id = None;
    let mut fields = Cursor::new(span);
    while trace.is_none() || id.is_none() {
        if fields.is_empty() {
            return None;
        }
        match fields.key().ok()? {
            TRACE => trace = Some(fields.bytes().ok()?),
            SPAN => id = Some(fields.bytes().ok()?),
            key => fields.skip(key).ok()?,
        }
    }
    SpanIds::new(trace?.try_into().ok()?, id?.try_into().ok()?)
}

/// Skips the ids that most spans begin with.
#[inline(always)]
fn behind_ids<'a>(span: &'a [u8], parent: &mut [u8; 8]) -> Option<&'a [u8]> {
    let window = span.first_chunk::<WINDOW_BYTES>()?;
    if window[..2] != [TRACE_ID, 16] || window[18..20] != [SPAN_ID, 8] {
        return Some(span);
    }
    if window[IDS_BYTES..][..2] != [PARENT_SPAN_ID, 8] {
        return Some(&span[IDS_BYTES..]);
    }
    *parent = *window[IDS_BYTES + 2..].first_chunk()?;
    Some(&span[IDS_BYTES + PARENT_BYTES..])
}

/// Reads a field that is not a short attribute, and returns the bytes after it.
#[inline(always)]
fn field<'a>(
    field: &'a [u8],
    behind: usize,
    raw: &mut RawSpan<'a>,
    keys: &AttributeKeys,
    values: &mut FoundValues<'a>,
) -> Option<&'a [u8]> {
    let (tag, rest) = field.split_first()?;
    match *tag {
        NAME => {
            let rest;
            (raw.name, rest) = split(field.get(1..)?)?;
            Some(times(rest, raw))
        }
        ATTRIBUTE => long_attribute(field, keys, values),
        TRACE_STATE => {
            let (state, rest) = split(rest)?;
            raw.trace_state = state.bytes();
            Some(rest)
        }
        PARENT_SPAN_ID => {
            let (parent, rest) = split(rest)?;
            raw.parent = parent.bytes().try_into().unwrap_or_default();
            Some(rest)
        }
        EVENT => {
            let (event, rest) = split(rest)?;
            raw.last_event = Some(event.bytes());
            Some(rest)
        }
        LINK => Some(split(rest)?.1),
        SPAN_ID if field.len() == behind + IDS_BYTES => {
            raw.ends_with_ids = field[1] == 8 && field[10..12] == [TRACE_ID, 16];
            raw.ends_with_ids.then_some(&field[IDS_BYTES..])
        }
        START => {
            let (time, rest) = rest.split_first_chunk()?;
            raw.start_ns = u64::from_le_bytes(*time);
            Some(rest)
        }
        END => {
            let (time, rest) = rest.split_first_chunk()?;
            raw.end_ns = u64::from_le_bytes(*time);
            Some(rest)
        }
        KIND => match rest {
            [kind, rest @ ..] if *kind < 0x80 => {
                raw.kind = i32::from(*kind);
                Some(rest)
            }
            _ => None,
        },
        STATUS => {
            let (status, rest) = split(rest)?;
            raw.status = status_code(status.bytes(), raw.status).ok()?;
            Some(rest)
        }
        FLAGS => match rest {
            [FLAGS_SECOND, _, _, _, _, rest @ ..] => Some(rest),
            _ => other(field),
        },
        _ => other(field),
    }
}

/// Reads a span's kind, start time and end time into `raw` if `left` begins with them, as the bytes
/// after the name usually do. Returns the bytes that are still unread.
#[inline(always)]
fn times<'a>(left: &'a [u8], raw: &mut RawSpan<'a>) -> &'a [u8] {
    match left {
        [
            KIND,
            kind,
            START,
            s0,
            s1,
            s2,
            s3,
            s4,
            s5,
            s6,
            s7,
            END,
            e0,
            e1,
            e2,
            e3,
            e4,
            e5,
            e6,
            e7,
            rest @ ..,
        ] if *kind < 0x80 => {
            raw.kind = i32::from(*kind);
            raw.start_ns = u64::from_le_bytes([*s0, *s1, *s2, *s3, *s4, *s5, *s6, *s7]);
            raw.end_ns = u64::from_le_bytes([*e0, *e1, *e2, *e3, *e4, *e5, *e6, *e7]);
            rest
        }
        _ => left,
    }
}

/// Skips a field that the fast path does not need, and returns the bytes after it. `None` if it is
/// malformed, or is a needed field whose tag has an unusual encoding.
#[inline(never)]
fn other(field: &[u8]) -> Option<&[u8]> {
    let mut fields = Cursor::new(field);
    let key = fields.key().ok()?;
    if matches!(key.field(), 3..=9 | 11 | 15) {
        return None;
    }
    fields.skip(key).ok()?;
    Some(fields.rest())
}

/// Splits the bytes after a length-prefixed value.
#[inline(always)]
fn split(bytes: &[u8]) -> Option<(PaddedBytes<'_>, &[u8])> {
    let (len, from) = match bytes {
        [length, rest @ ..] if *length < 0x80 => (usize::from(*length), rest),
        [low, high, rest @ ..] if *high < 0x80 => {
            (usize::from(*low & 0x7f) | usize::from(*high) << 7, rest)
        }
        _ => return long_split(bytes),
    };
    Some((PaddedBytes { from, len }, from.get(len..)?))
}

#[cold]
fn long_split(bytes: &[u8]) -> Option<(PaddedBytes<'_>, &[u8])> {
    let mut fields = Cursor::new(bytes);
    let len = usize::try_from(fields.varint().ok()?).ok()?;
    let from = fields.rest();
    Some((PaddedBytes { from, len }, from.get(len..)?))
}

/// The size in bytes of a short attribute's head: the tag and length of the attribute and those of
/// its first field. Nearly all attributes are short, and their head is compared as one word.
const HEAD_BYTES: usize = 4;
const SHORT_ATTRIBUTE: u32 = 0x80ff_80ff;
const KEY_FIRST: u32 = (ATTRIBUTE as u32) | (KEY_VALUE_KEY as u32) << 16;
const VALUE_FIRST: u32 = (ATTRIBUTE as u32) | (KEY_VALUE_VALUE as u32) << 16;

#[inline(never)]
fn long_attribute<'a>(
    field: &'a [u8],
    keys: &AttributeKeys,
    values: &mut FoundValues<'a>,
) -> Option<&'a [u8]> {
    let (attribute, rest) = split(field.get(1..)?)?;
    let [first_tag, first @ ..] = attribute.from else { return None };
    let (first, behind_first) = split(first)?;
    let [second_tag, second @ ..] = behind_first else { return None };
    let (second, behind) = split(second)?;
    if behind.len() != rest.len() {
        return None;
    }
    let (key, value) = match [*first_tag, *second_tag] {
        [KEY_VALUE_KEY, KEY_VALUE_VALUE] => (first, second),
        [KEY_VALUE_VALUE, KEY_VALUE_KEY] => (second, first),
        _ => return None,
    };
    if let Some(at) = keys.find(key.bytes()) {
        values.add(at, value);
    }
    Some(rest)
}

/// Whether the value is an `AnyValue` with exactly one text, flag, integer or double. This is
/// checked only for values that are not cached.
pub(super) fn is_scalar(value: &[u8]) -> bool {
    let [tag, rest @ ..] = value else { return false };
    match *tag {
        0x0a => split(rest).is_some_and(|(_, behind)| behind.is_empty()),
        0x10 | 0x18 => match rest {
            [.., last] if rest.len() <= 10 => {
                *last < 0x80 && rest[..rest.len() - 1].iter().all(|byte| *byte >= 0x80)
            }
            _ => false,
        },
        0x21 => rest.len() == 8,
        _ => false,
    }
}

/// The text of an `AnyValue` that has nothing but one valid text.
#[inline(always)]
pub(super) fn text_of(value: PaddedBytes<'_>) -> Option<PaddedBytes<'_>> {
    let [0x0a, rest @ ..] = value.from else { return None };
    let (text, behind) = split(rest)?;
    let is_whole = value.from.len() - behind.len() == value.len;
    (is_whole && str::from_utf8(text.bytes()).is_ok()).then_some(text)
}

/// The code of an encoded status, or `code` if it has none. If there are several, the last one
/// counts.
#[inline(always)]
pub(super) fn status_code(status: &[u8], code: i32) -> Result<i32, BrokenWire> {
    match status {
        [] => Ok(code),
        [0x18, code] if *code < 0x80 => Ok(i32::from(*code)),
        _ => long_status_code(status, code),
    }
}

#[inline(never)]
fn long_status_code(status: &[u8], mut code: i32) -> Result<i32, BrokenWire> {
    const CODE: Key = Key::new(3, VARINT);
    let mut fields = Cursor::new(status);
    while !fields.is_empty() {
        match fields.key()? {
            CODE => code = fields.varint()? as i32,
            key if key.field() == CODE.field() => return Err(BrokenWire::WireType(CODE.field())),
            key => fields.skip(key)?,
        }
    }
    Ok(code)
}
