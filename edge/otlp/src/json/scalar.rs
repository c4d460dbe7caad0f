//! Writes the scalars of JSON as fields of protobuf.

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};

use super::scanner::{Text, Token};
use crate::fields::{begin_nested, end_nested, put_message};
use crate::schema::{Field, Kind, enum_value};

/// The longest string that is read as a number or an id.
const MAX_WORD_BYTES: usize = 1024;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const BASE64: GeneralPurpose = GeneralPurpose::new(&STANDARD, ANY_PADDING);
const BASE64_FOR_URLS: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, ANY_PADDING);

/// Writes a field that is no message. Returns `None` if the token does not have the field's type,
/// and then writes nothing.
#[inline]
pub(super) fn put(out: &mut Vec<u8>, field: &Field, token: Token<'_>) -> Option<()> {
    let number = field.number;
    match (field.kind, token) {
        (Kind::Text, Token::Text(text)) => put_text(out, number, text),
        (Kind::Base64, Token::Text(text)) => put_base64(out, number, &text.unescaped())?,
        (Kind::Bool, Token::Bool(flag)) => put_varint(out, number, flag.into()),
        (kind, Token::Number(digits)) => put_number(out, number, kind, digits)?,
        (Kind::Id(bytes), Token::Text(text)) if text.written.len() <= MAX_WORD_BYTES => {
            put_id(out, number, bytes, &text.unescaped())?;
        }
        (kind, Token::Text(text)) if text.written.len() <= MAX_WORD_BYTES => {
            put_number(out, number, kind, &text.unescaped())?;
        }
        _ => return None,
    }
    Some(())
}

#[inline]
pub(super) fn put_text(out: &mut Vec<u8>, number: u32, text: Text<'_>) {
    if !text.has_escapes {
        return put_message(out, number, text.written);
    }
    let start = begin_nested(out, number);
    text.append_to(out);
    end_nested(out, start);
}

fn put_number(out: &mut Vec<u8>, number: u32, kind: Kind, text: &[u8]) -> Option<()> {
    let text = str::from_utf8(text).ok()?;
    match kind {
        Kind::Double => put_fixed64(out, number, text.parse::<f64>().ok()?.to_bits()),
        Kind::Fixed64 => put_fixed64(out, number, integer(text)?),
        Kind::SignedFixed64 => put_fixed64(out, number, integer::<i64>(text)? as u64),
        Kind::Varint => put_varint(out, number, integer(text)?),
        Kind::SignedVarint => put_varint(out, number, integer::<i64>(text)? as u64),
        Kind::Enum => {
            let value = integer::<i32>(text).map(i64::from).or_else(|| enum_value(text))?;
            put_varint(out, number, value as u64);
        }
        Kind::ZigZag => {
            let value = integer::<i32>(text)?;
            put_varint(out, number, u64::from(((value << 1) ^ (value >> 31)) as u32));
        }
        Kind::Fixed32 => {
            let value = integer::<u32>(text)?;
            encode_key(number, WireType::ThirtyTwoBit, out);
            out.extend(value.to_le_bytes());
        }
        _ => return None,
    }
    Some(())
}

/// Reads an integer, which may also be written as `5.0` or `1.7e18`.
fn integer<T: std::str::FromStr + TryFrom<i128>>(text: &str) -> Option<T> {
    text.parse().ok().or_else(|| {
        let float: f64 = text.parse().ok()?;
        let is_whole = text.contains(['.', 'e', 'E']) && float.fract() == 0.0;
        if is_whole { T::try_from(float as i128).ok() } else { None }
    })
}

fn put_varint(out: &mut Vec<u8>, number: u32, value: u64) {
    encode_key(number, WireType::Varint, out);
    encode_varint(value, out);
}

fn put_fixed64(out: &mut Vec<u8>, number: u32, bits: u64) {
    encode_key(number, WireType::SixtyFourBit, out);
    out.extend(bits.to_le_bytes());
}

/// Writes a trace or span id of `bytes` bytes from hex or base64. Returns `None` for another
/// length, for which other servers would reject the whole request. An id of zeros is omitted.
fn put_id(out: &mut Vec<u8>, number: u32, bytes: usize, text: &[u8]) -> Option<()> {
    // Some clients write "0" for a parent that does not exist.
    if text.iter().all(|digit| *digit == b'0') {
        return Some(());
    }
    let mut id = [0; 24];
    if text.len() == 2 * bytes {
        for (byte, digits) in id.iter_mut().zip(text.as_chunks::<2>().0) {
            let [high, low] = digits.map(|digit| char::from(digit).to_digit(16));
            *byte = (high? << 4 | low?) as u8;
        }
    } else if base64_for(text).decode_slice(text, &mut id) != Ok(bytes) {
        return None;
    }
    put_message(out, number, &id[..bytes]);
    Some(())
}

fn put_base64(out: &mut Vec<u8>, number: u32, text: &[u8]) -> Option<()> {
    let before = out.len();
    let start = begin_nested(out, number);
    if base64_for(text).decode_vec(text, out).is_err() {
        out.truncate(before);
        return None;
    }
    end_nested(out, start);
    Some(())
}

/// Chooses the standard or the URL-safe base64 alphabet for a text. Protobuf's JSON allows both.
fn base64_for(text: &[u8]) -> &'static GeneralPurpose {
    if text.iter().any(|byte| matches!(byte, b'-' | b'_')) { &BASE64_FOR_URLS } else { &BASE64 }
}
