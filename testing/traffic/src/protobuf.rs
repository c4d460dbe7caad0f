//! Protobuf written field by field: for remote write, and for messages that generated types cannot
//! express, such as those with invalid UTF-8. Concatenated fields form a message.

use prost::encoding::{WireType, double, encode_key, encode_varint, int64};

/// The most bytes that the key and the length of a field take.
const MAX_HEAD_BYTES: usize = 15;

/// A length-delimited field: a string, bytes, or a message within another.
pub fn field(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    let mut field = Vec::with_capacity(MAX_HEAD_BYTES + content.len());
    encode_key(number, WireType::LengthDelimited, &mut field);
    encode_varint(content.len() as u64, &mut field);
    field.extend_from_slice(content);
    field
}

/// Wraps `content` in fields with these numbers, of which the first is the outermost.
pub fn nested(path: &[u32], content: &[u8]) -> Vec<u8> {
    path.iter().rfold(content.to_vec(), |inner, number| field(*number, inner))
}

/// A label, as a field of a time series in remote write 1.0.
pub fn label(name: &str, value: impl AsRef<[u8]>) -> Vec<u8> {
    field(1, [field(1, name), field(2, value)].concat())
}

/// A sample, as a field of a time series in both versions of remote write.
pub fn sample(value: f64, time_ms: i64) -> Vec<u8> {
    let mut sample = Vec::new();
    double::encode(1, &value, &mut sample);
    int64::encode(2, &time_ms, &mut sample);
    field(2, sample)
}
