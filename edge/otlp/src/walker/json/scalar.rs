//! Decodes numbers and texts from pieces of JSON.
//!
//! The pieces are known to be valid JSON. These functions check that a value has the type of its
//! field.

use std::borrow::Cow;
use std::str::FromStr;

use super::super::Broken;
use super::object::Piece;
use crate::json::JsonError;

/// The maximum length in bytes up to which a text that will be shortened is decoded.
const LONG_BYTES: usize = 8 << 10;

/// Decodes a field's value with `as_kind`, if the field is present.
pub(super) fn read<'de, T>(
    text: &str,
    piece: Option<Piece<'de>>,
    as_kind: impl Fn(&'de str) -> Option<T>,
) -> Result<Option<T>, Broken> {
    let Some(piece) = piece else { return Ok(None) };
    let fault = || JsonError::wrong_type().within(text, piece.get());
    Ok(Some(as_kind(piece.get()).ok_or_else(fault)?))
}

/// A 32-bit integer or an enum: always a number, never a text.
pub(super) fn integer(piece: &str) -> Option<i32> {
    piece.parse().ok()
}

/// A 64-bit integer, as a number or as a text.
pub(super) fn long<T: FromStr>(piece: &str) -> Option<T> {
    match text(piece) {
        Some(digits) => digits.parse().ok(),
        None => piece.parse().ok(),
    }
}

pub(super) fn double(piece: &str) -> Option<f64> {
    let number = text(piece).unwrap_or(Cow::Borrowed(piece));
    match &*number {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        number => number.parse().ok().filter(|number: &f64| number.is_finite()),
    }
}

pub(super) fn flag(piece: &str) -> Option<bool> {
    piece.parse().ok()
}

pub(super) fn text(piece: &str) -> Option<Cow<'_, str>> {
    let inside = piece.strip_prefix('"')?.strip_suffix('"')?;
    if !inside.contains('\\') {
        return Some(Cow::Borrowed(inside));
    }
    serde_json::from_str(piece).ok().map(Cow::Owned)
}

/// Bytes from hexadecimal text.
pub(super) fn hexadecimal<const N: usize>(text: &str) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    if pairs.len() != N || !rest.is_empty() {
        return None;
    }
    for (byte, pair) in bytes.iter_mut().zip(pairs) {
        let [high, low] = pair.map(|digit| char::from(digit).to_digit(16));
        *byte = (high? << 4 | low?) as u8;
    }
    Some(bytes)
}

/// Decodes a text that will be shortened. Only the beginning of a long text with escapes is
/// decoded.
pub(super) fn beginning(piece: &str) -> Option<Cow<'_, str>> {
    if piece.len() <= LONG_BYTES || !piece.starts_with('"') || !piece.contains('\\') {
        return text(piece);
    }
    // An escaped character takes at most twelve bytes, so one of these lengths does not split one.
    let ends = (LONG_BYTES - 12..=LONG_BYTES).rev();
    let mut beginnings = ends.filter_map(|end| piece.get(..end));
    let first = beginnings.find_map(|first| serde_json::from_str(&format!("{first}\"")).ok());
    first.map(Cow::Owned)
}
