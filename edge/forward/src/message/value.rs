//! Masks and truncates each text in an `AnyValue`, which can have arrays and maps at any depth.

use tributary_otlp::fields::{Field, fields, put_nested, value};
use tributary_otlp::wire::{BrokenWire, FIXED64, Key, LENGTH, VARINT};

use super::mask::{MaskError, MaskSelection};

/// The maximum nesting depth of arrays and maps in a value.
const MAX_DEPTH: usize = 32;
/// How much the replacements of masks may add to a value: this many times its size, plus
/// `GROWTH_BYTES`.
const GROWTH_FACTOR: usize = 3;
const GROWTH_BYTES: usize = 1 << 10;
/// The maximum number of bytes that replacements may add to a value, whatever its size.
const MAX_GROWTH_BYTES: usize = 1 << 20;

const STRING: Key = Key::new(1, LENGTH);
const BOOL: Key = Key::new(2, VARINT);
const INT: Key = Key::new(3, VARINT);
const DOUBLE: Key = Key::new(4, FIXED64);
const ARRAY: Key = Key::new(5, LENGTH);
const MAP: Key = Key::new(6, LENGTH);
const BYTES: Key = Key::new(7, LENGTH);
/// The protobuf field number of the values in an `ArrayValue`, and of the entries in a
/// `KeyValueList`.
const ELEMENT: u32 = 1;
pub(super) const ENTRY_KEY: u32 = 1;
pub(super) const ENTRY_VALUE: u32 = 2;

/// Why an item cannot be edited. It is then dropped.
#[derive(Clone, Copy, Debug, PartialEq, thiserror::Error)]
pub(crate) enum ItemError {
    #[error("the data is not valid protobuf: {0}")]
    Malformed(#[from] BrokenWire),
    #[error("a value has more than {MAX_DEPTH} levels of arrays and maps; remove its attribute")]
    TooDeep,
    #[error(transparent)]
    Mask(#[from] MaskError),
    #[error("profiles cannot be masked")]
    Profile,
}

type Result<T = ()> = std::result::Result<T, ItemError>;

/// The masks and the truncation that apply to one attribute value or log body.
#[derive(Clone, Copy)]
pub(super) struct ValueEdits<'a> {
    pub(super) masks: MaskSelection<'a>,
    /// Whether fields that OTLP does not define are left out. Masks cannot tell what they contain.
    pub(super) drops_unknown: bool,
    /// The size to which each text is truncated.
    pub(super) keep_bytes: usize,
    /// The position in the output beyond which no replacement may end. See [`max_end`].
    pub(super) max_end: usize,
}

/// The length that `out` may reach when a masked copy of `field` is appended now. It limits how
/// much the replacements of masks can add.
pub(super) fn max_end(out: &[u8], field: Field) -> usize {
    let bytes = field.whole.len();
    out.len() + bytes + (GROWTH_FACTOR * bytes + GROWTH_BYTES).min(MAX_GROWTH_BYTES)
}

impl ValueEdits<'_> {
    /// Appends a masked and truncated copy of a field that contains an `AnyValue`. `depth` is the
    /// number of arrays and maps that enclose it.
    pub(super) fn put_value(self, out: &mut Vec<u8>, field: Field, depth: usize) -> Result {
        put_fields(out, field, |out, field| match field.key() {
            STRING => self.put_text(out, field),
            BYTES => put_nested(out, BYTES.field(), |out| {
                let start = out.len();
                self.masks.put(out, field.value, self.keep_bytes, self.max_end)?;
                out.truncate(start.saturating_add(self.keep_bytes));
                Ok(())
            }),
            INT => self.put_integer(out, field),
            BOOL | DOUBLE => {
                out.extend_from_slice(field.whole);
                Ok(())
            }
            ARRAY | MAP if depth == MAX_DEPTH => Err(ItemError::TooDeep),
            ARRAY => put_fields(out, field, |out, element| match element.number() {
                Some(ELEMENT) => self.put_value(out, element, depth + 1),
                _ => self.put_unknown(out, element),
            }),
            MAP => put_fields(out, field, |out, entry| match entry.number() {
                Some(ELEMENT) => self.put_entry(out, entry, depth + 1),
                _ => self.put_unknown(out, entry),
            }),
            _ => self.put_unknown(out, field),
        })
    }

    /// Appends a masked and truncated copy of a string field.
    pub(super) fn put_text(self, out: &mut Vec<u8>, field: Field) -> Result {
        self.put_string(out, field.key().field(), field.value).map(drop)
    }

    pub(super) fn put_unknown(self, out: &mut Vec<u8>, field: Field) -> Result {
        if !self.drops_unknown {
            out.extend_from_slice(field.whole);
        }
        Ok(())
    }

    /// Writes an entry of a map. Its key is masked too, because the keys of a map are data, such as
    /// the users in a map of counts.
    fn put_entry(self, out: &mut Vec<u8>, entry: Field, depth: usize) -> Result {
        let masks = self.masks.below(&[value(entry.value, ENTRY_KEY)]);
        put_fields(out, entry, |out, field| match field.number() {
            Some(ENTRY_KEY) => ValueEdits { keep_bytes: usize::MAX, ..self }.put_text(out, field),
            Some(ENTRY_VALUE) => ValueEdits { masks, ..self }.put_value(out, field, depth),
            _ => self.put_unknown(out, field),
        })
    }

    fn put_integer(self, out: &mut Vec<u8>, field: Field) -> Result {
        let masks = self.masks.for_integer();
        if !masks.is_empty()
            && let Some(integer) = field.varint(INT.field())
        {
            let start = out.len();
            let digits = (integer as i64).to_string();
            let edits = ValueEdits { masks, ..self };
            if edits.put_string(out, STRING.field(), digits.as_bytes())? {
                return Ok(());
            }
            out.truncate(start);
        }
        out.extend_from_slice(field.whole);
        Ok(())
    }

    /// Writes a text as the field `number`, masked and truncated. Returns whether a mask has
    /// matched.
    fn put_string(self, out: &mut Vec<u8>, number: u32, text: &[u8]) -> Result<bool> {
        put_nested(out, number, |out| {
            let start = out.len();
            let is_masked = self.masks.put(out, text, self.keep_bytes, self.max_end)?;
            out.truncate(start + character_boundary(&out[start..], self.keep_bytes));
            Ok(is_masked)
        })
    }
}

/// Writes a field that is a message, with what `put` writes for each of its fields.
pub(super) fn put_fields<'a>(
    out: &mut Vec<u8>,
    message: Field<'a>,
    mut put: impl FnMut(&mut Vec<u8>, Field<'a>) -> Result,
) -> Result {
    put_nested(out, message.key().field(), |out| {
        for field in fields(message.value) {
            put(out, field?)?;
        }
        Ok(())
    })
}

/// The greatest length up to `max_bytes` at which no character of UTF-8 is divided.
fn character_boundary(text: &[u8], max_bytes: usize) -> usize {
    if text.len() <= max_bytes {
        return text.len();
    }
    let begins_character = |at: &usize| text[*at] & 0xc0 != 0x80;
    (max_bytes.saturating_sub(3)..=max_bytes).rfind(begins_character).unwrap_or(max_bytes)
}
