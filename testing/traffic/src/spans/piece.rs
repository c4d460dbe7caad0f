//! Protobuf, written by hand, and where in it the changing fields lie.
//!
//! A message inside another is written apart and then put in after its length. The positions that
//! it marked move along with it.

use prost::encoding::{encode_varint, encoded_len_varint};

use super::request::Mark;

#[derive(Default)]
pub(super) struct Piece {
    pub(super) bytes: Vec<u8>,
    pub(super) marks: Vec<Mark>,
}

const VARINT: u32 = 0;
const FIXED64: u32 = 1;
const BYTES: u32 = 2;
const FIXED32: u32 = 5;

impl Piece {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.marks.clear();
    }

    pub(super) fn varint(&mut self, field: u32, value: u64) {
        self.tag(field, VARINT);
        encode_varint(value, &mut self.bytes);
    }

    pub(super) fn fixed32(&mut self, field: u32, value: u32) {
        self.tag(field, FIXED32);
        self.bytes.extend_from_slice(&value.to_le_bytes());
    }

    /// Reserves space for a fixed64 that a stamp fills in, and returns its offset.
    pub(super) fn reserve64(&mut self, field: u32) -> u32 {
        self.tag(field, FIXED64);
        self.reserve(8)
    }

    /// Reserves space for an id that a stamp fills in, and returns its offset.
    pub(super) fn reserve_bytes(&mut self, field: u32, len: usize) -> u32 {
        self.head(field, len);
        self.reserve(len)
    }

    pub(super) fn text(&mut self, field: u32, text: &str) {
        self.head(field, text.len());
        self.bytes.extend_from_slice(text.as_bytes());
    }

    pub(super) fn put(&mut self, field: u32, inner: &Piece) {
        self.head(field, inner.bytes.len());
        let base = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&inner.bytes);
        self.marks.extend(inner.marks.iter().map(|mark| mark.moved(base)));
    }

    /// Appends an attribute, a `KeyValue`, whose value is a string.
    pub(super) fn pair(&mut self, field: u32, key: &str, value: &str) {
        self.pair_head(field, key, 1 + encoded_len_varint(value.len() as u64) + value.len());
        self.text(1, value);
    }

    /// Appends an attribute, a `KeyValue`, whose value is an integer.
    pub(super) fn pair_int(&mut self, field: u32, key: &str, value: u64) {
        self.pair_head(field, key, 1 + encoded_len_varint(value));
        self.varint(3, value);
    }

    fn pair_head(&mut self, field: u32, key: &str, value_len: usize) {
        let key_len = 1 + encoded_len_varint(key.len() as u64) + key.len();
        self.head(field, key_len + 1 + encoded_len_varint(value_len as u64) + value_len);
        self.text(1, key);
        self.head(2, value_len);
    }

    fn head(&mut self, field: u32, len: usize) {
        self.tag(field, BYTES);
        encode_varint(len as u64, &mut self.bytes);
    }

    fn tag(&mut self, field: u32, wire: u32) {
        encode_varint(u64::from(field << 3 | wire), &mut self.bytes);
    }

    fn reserve(&mut self, len: usize) -> u32 {
        let at = self.bytes.len() as u32;
        self.bytes.resize(self.bytes.len() + len, 0);
        at
    }
}
