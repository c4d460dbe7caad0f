//! Reads and writes protobuf field by field.

use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use crate::wire::{BrokenWire, Cursor, Key, LENGTH, VARINT};

#[derive(Clone, Copy)]
pub struct Field<'a> {
    key: Key,
    /// The field as it was encoded, with its key.
    pub whole: &'a [u8],
    /// The bytes after the key, and after the length if it has one.
    pub value: &'a [u8],
}

impl Field<'_> {
    #[inline]
    pub fn key(&self) -> Key {
        self.key
    }

    /// Whether the field has this number and is length-delimited (a message, a string or bytes).
    #[inline]
    pub fn is(&self, number: u32) -> bool {
        self.key == Key::new(number, LENGTH)
    }

    /// Returns the field's value if it has this number and is a varint.
    #[inline]
    pub fn varint(&self, number: u32) -> Option<u64> {
        if self.key != Key::new(number, VARINT) {
            return None;
        }
        Cursor::new(self.value).varint().ok()
    }

    /// Returns the field's number if it is length-delimited (a message, a string or bytes).
    #[inline]
    pub fn number(&self) -> Option<u32> {
        let number = self.key.field();
        self.is(number).then_some(number)
    }
}

/// Iterates over the fields of an encoded message. The iteration ends after the first error.
pub fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<Field<'_>, BrokenWire>> {
    std::iter::from_fn(move || {
        let unread = std::mem::take(&mut message);
        if unread.is_empty() {
            return None;
        }
        let mut cursor = Cursor::new(unread);
        Some(cursor.key().and_then(|key| {
            let after_key = cursor.rest();
            let value = if key == Key::new(key.field(), LENGTH) {
                cursor.bytes()?
            } else {
                cursor.skip(key)?;
                &after_key[..after_key.len() - cursor.rest().len()]
            };
            message = cursor.rest();
            Ok(Field { key, whole: &unread[..unread.len() - message.len()], value })
        }))
    })
}

/// The values of the fields with this number, up to the first error.
pub fn values(message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    fields(message).flatten().filter(move |field| field.is(number)).map(|field| field.value)
}

/// Returns the value of a field that is not repeated, or an empty slice if it is missing. If it
/// occurs several times, the last one counts, as in all protobuf decoders.
pub fn value(message: &[u8], number: u32) -> &[u8] {
    values(message, number).last().unwrap_or_default()
}

pub fn put_message(out: &mut Vec<u8>, number: u32, content: &[u8]) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(content.len() as u64, out);
    out.extend_from_slice(content);
}

/// Rewrites one level of a request (the request, a resource block or a scope block) into `out`, and
/// returns whether it still contains an item, such as a span.
///
/// `put_child` writes the content of each field `number`, and returns whether that contains an
/// item. Children without items are dropped. `put_other` gets every other field, with its key.
pub fn put_level<'a, E: From<BrokenWire>>(
    out: &mut Vec<u8>,
    message: &'a [u8],
    number: u32,
    put_other: impl Fn(&mut Vec<u8>, &[u8]) -> Result<(), E>,
    mut put_child: impl FnMut(&mut Vec<u8>, &'a [u8]) -> Result<bool, E>,
) -> Result<bool, E> {
    let mut has_item = false;
    for field in fields(message) {
        let field = field?;
        let start = out.len();
        if !field.is(number) {
            put_other(out, field.whole)?;
        } else if put_nested(out, number, |out| put_child(out, field.value))? {
            has_item = true;
        } else {
            out.truncate(start);
        }
    }
    Ok(has_item)
}

/// Appends a field whose content `write` appends.
pub fn put_nested<T, E>(
    out: &mut Vec<u8>,
    number: u32,
    write: impl FnOnce(&mut Vec<u8>) -> Result<T, E>,
) -> Result<T, E> {
    let start = begin_nested(out, number);
    let written = write(out)?;
    end_nested(out, start);
    Ok(written)
}

/// Begins a field whose length is not known yet. Returns the argument for [`end_nested`].
#[inline]
pub(crate) fn begin_nested(out: &mut Vec<u8>, number: u32) -> usize {
    encode_key(number, WireType::LengthDelimited, out);
    out.push(0);
    out.len() - 1
}

/// Writes the length of a field, and moves its content if the length takes more than one byte.
#[inline]
pub(crate) fn end_nested(out: &mut Vec<u8>, start: usize) {
    let end = out.len();
    let length = (end - start - 1) as u64;
    if length < 0x80 {
        out[start] = length as u8;
        return;
    }
    let content_start = start + encoded_len_varint(length);
    out.resize(content_start + length as usize, 0);
    out.copy_within(start + 1..end, content_start);
    encode_varint(length, &mut &mut out[start..content_start]);
}
