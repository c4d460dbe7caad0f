//! The primitives of all binary formats: LEB128 integers and length-prefixed bytes.
//!
//! Each value has exactly one encoding, and longer forms of an integer are rejected. So equal
//! content has equal bytes and an equal digest.

use thiserror::Error;

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum DecodeError {
    #[error("the bytes end in the middle of a value")]
    Truncated,
    #[error("{0} bytes follow the last value")]
    Trailing(usize),
    #[error("format version {0} is unknown to this build")]
    UnknownVersion(u8),
    #[error("bad {0}")]
    Bad(&'static str),
}

/// The bytes as hexadecimal text.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[derive(Debug, Default)]
pub struct Writer(Vec<u8>);

impl Writer {
    pub fn new() -> Self {
        Writer::default()
    }

    /// Returns a writer that appends to `bytes`, reusing their capacity.
    pub fn onto(bytes: Vec<u8>) -> Self {
        Writer(bytes)
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    pub fn varint(&mut self, value: impl Into<u128>) {
        let mut value = value.into();
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    /// Writes the same bytes as `varint`, without the cost of 128-bit arithmetic.
    #[inline]
    pub fn varint_u64(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    /// Writes a signed integer in zigzag encoding: values near zero are short.
    #[inline]
    pub fn signed(&mut self, value: i64) {
        self.varint_u64(((value << 1) ^ (value >> 63)) as u64);
    }

    /// Writes bytes without a length, for content that shows where it ends.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub fn fixed<const N: usize>(&mut self, bytes: [u8; N]) {
        self.0.extend_from_slice(&bytes);
    }

    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.varint_u64(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    #[inline]
    pub fn str(&mut self, text: &str) {
        self.bytes(text.as_bytes());
    }
}

#[derive(Clone, Debug)]
pub struct Reader<'a>(&'a [u8]);

/// Reads the integer at the beginning of a word, and its length in bytes. `None` if it is longer
/// than the word.
#[inline]
fn short_varint(word: u64) -> Result<Option<(u64, usize)>, DecodeError> {
    let last = last_bytes(word);
    if last == 0 {
        return Ok(None);
    }
    // Remove what follows the integer, then the top bit of each byte.
    let len = last.trailing_zeros() as usize / 8 + 1;
    let bytes = word & u64::MAX >> (64 - 8 * len);
    if len > 1 && bytes >> (8 * (len - 1)) == 0 {
        return Err(DecodeError::Bad("integer: overlong"));
    }
    let pairs = bytes & 0x007f_007f_007f_007f | (bytes & 0x7f00_7f00_7f00_7f00) >> 1;
    let fours = pairs & 0x0000_3fff_0000_3fff | (pairs & 0x3fff_0000_3fff_0000) >> 2;
    Ok(Some((fours & 0x0fff_ffff | (fours & 0x0fff_ffff_0000_0000) >> 4, len)))
}

/// Marks the top bit of each byte that is the last one of an integer.
fn last_bytes(word: u64) -> u64 {
    !word & 0x8080_8080_8080_8080
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader(bytes)
    }

    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        let (&first, rest) = self.0.split_first().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(first)
    }

    /// Reads an integer of up to 128 bits. Those of 64 bits take the faster path.
    #[inline]
    pub fn varint_u128(&mut self) -> Result<u128, DecodeError> {
        let is_short = match self.0.first_chunk() {
            Some(word) => last_bytes(u64::from_le_bytes(*word)) != 0,
            None => true,
        };
        if is_short || self.0.get(8).is_some_and(|byte| *byte < 0x80) {
            return self.varint().map(u128::from);
        }
        let mut value = 0u128;
        let mut shift = 0;
        loop {
            let byte = self.u8()?;
            let part = u128::from(byte & 0x7f);
            if shift > 126 || (shift == 126 && part > 3) {
                return Err(DecodeError::Bad("integer: more than 128 bits"));
            }
            value |= part << shift;
            if byte < 0x80 {
                if byte == 0 && shift > 0 {
                    return Err(DecodeError::Bad("integer: overlong"));
                }
                return Ok(value);
            }
            shift += 7;
        }
    }

    #[inline]
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        match self.0 {
            [first, rest @ ..] if *first < 0x80 => {
                self.0 = rest;
                Ok(u64::from(*first))
            }
            [first, second @ 1..0x80, rest @ ..] => {
                self.0 = rest;
                Ok(u64::from(*first & 0x7f) | u64::from(*second) << 7)
            }
            _ => self.long_varint(),
        }
    }

    #[inline(never)]
    fn long_varint(&mut self) -> Result<u64, DecodeError> {
        if let Some(word) = self.0.first_chunk()
            && let Some((value, len)) = short_varint(u64::from_le_bytes(*word))?
        {
            self.0 = &self.0[len..];
            return Ok(value);
        }
        let mut value = 0;
        for (at, &byte) in self.0.iter().enumerate() {
            let part = u64::from(byte & 0x7f);
            if at > 9 || (at == 9 && part > 1) {
                return Err(DecodeError::Bad("integer: more than 64 bits"));
            }
            value |= part << (7 * at);
            if byte < 0x80 {
                if byte == 0 {
                    return Err(DecodeError::Bad("integer: overlong"));
                }
                self.0 = &self.0[at + 1..];
                return Ok(value);
            }
        }
        Err(DecodeError::Truncated)
    }

    #[inline]
    pub fn signed(&mut self) -> Result<i64, DecodeError> {
        let raw = self.varint()?;
        Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
    }

    pub fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (first, rest) = self.0.split_first_chunk::<N>().ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(*first)
    }

    /// Reads `len` bytes.
    #[inline]
    pub fn raw(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        let (first, rest) = self.0.split_at_checked(len).ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(first)
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let len = usize::try_from(self.varint()?).map_err(|_| DecodeError::Truncated)?;
        self.raw(len)
    }

    pub fn str(&mut self) -> Result<&'a str, DecodeError> {
        str::from_utf8(self.bytes()?).map_err(|_| DecodeError::Bad("text: not UTF-8"))
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of unread bytes.
    pub fn left(&self) -> usize {
        self.0.len()
    }

    /// Returns the unread bytes without consuming them.
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    pub fn finish(self) -> Result<(), DecodeError> {
        match self.0.len() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn values_round_trip(a: u128, c: u64, shift in 0..64u32, b: i64, text in ".*") {
            let mut w = Writer::new();
            w.varint(a);
            w.varint(c >> shift);
            w.varint_u64(c >> shift);
            w.signed(b);
            w.str(&text);
            let bytes = w.into_bytes();
            let mut r = Reader::new(&bytes);
            prop_assert_eq!(r.varint_u128(), Ok(a));
            prop_assert_eq!(r.varint_u128(), Ok(u128::from(c >> shift)));
            prop_assert_eq!(r.varint(), Ok(c >> shift));
            prop_assert_eq!(r.signed(), Ok(b));
            prop_assert_eq!(r.str(), Ok(text.as_str()));
            prop_assert_eq!(r.finish(), Ok(()));
        }
    }

    #[test]
    fn only_the_shortest_encoding_is_accepted() {
        let overlong = Reader::new(&[0x81, 0x00]).varint();
        assert_eq!(overlong, Err(DecodeError::Bad("integer: overlong")));
        let too_long = Reader::new(&[0xff; 20]).varint();
        assert_eq!(too_long, Err(DecodeError::Bad("integer: more than 64 bits")));
        let too_long = Reader::new(&[0xff; 20]).varint_u128();
        assert_eq!(too_long, Err(DecodeError::Bad("integer: more than 128 bits")));
        let cut = Reader::new(&[0x05, b'a']).bytes();
        assert_eq!(cut, Err(DecodeError::Truncated));
    }
}
