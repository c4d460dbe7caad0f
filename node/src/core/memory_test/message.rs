//! Builds a message in protobuf and in OTLP/JSON at once, with only the fields that a test names.

use prost::encoding::{WireType, encode_key, encode_varint};
use tributary_model::codec::hex;

/// The number of a field, and its name in JSON.
pub(super) type Field = (u32, &'static str);

#[derive(Clone, Default)]
pub(super) struct Message {
    pub(super) protobuf: Vec<u8>,
    /// The members of the JSON object, each with a comma after it.
    members: String,
}

pub(super) fn message() -> Message {
    Message::default()
}

impl Message {
    pub(super) fn json(&self) -> String {
        format!("{{{}}}", self.members.trim_end_matches(','))
    }

    /// The text must need no escapes.
    pub(super) fn text(self, (number, name): Field, text: &str) -> Self {
        self.delimited(number, text.as_bytes()).member(name, &format!("\"{text}\""))
    }

    pub(super) fn id(self, (number, name): Field, id: &[u8]) -> Self {
        self.delimited(number, id).member(name, &format!("\"{}\"", hex(id)))
    }

    pub(super) fn varint(self, (number, name): Field, value: u64) -> Self {
        self.raw_varint(number, value).member(name, &value.to_string())
    }

    /// A `sint32` or `sint64` that is not negative.
    pub(super) fn signed(self, (number, name): Field, value: u64) -> Self {
        self.raw_varint(number, 2 * value).member(name, &value.to_string())
    }

    pub(super) fn fixed(self, (number, name): Field, value: u64) -> Self {
        self.raw_fixed(number, value).member(name, &format!("\"{value}\""))
    }

    pub(super) fn double(self, (number, name): Field, value: f64) -> Self {
        self.raw_fixed(number, value.to_bits()).member(name, &format!("{value:e}"))
    }

    /// A packed list of numbers, each of which `encode` turns into its bytes.
    pub(super) fn packed<const N: usize>(
        self,
        (number, name): Field,
        values: &[u8],
        encode: fn(u8) -> [u8; N],
    ) -> Self {
        let bytes: Vec<_> = values.iter().copied().flat_map(encode).collect();
        self.delimited(number, &bytes).member(name, &format!("{values:?}"))
    }

    pub(super) fn child(self, (number, name): Field, child: &Message) -> Self {
        self.delimited(number, &child.protobuf).member(name, &child.json())
    }

    pub(super) fn list(
        mut self,
        (number, name): Field,
        items: impl IntoIterator<Item = Message>,
    ) -> Self {
        let mut texts = Vec::new();
        for item in items {
            self = self.delimited(number, &item.protobuf);
            texts.push(item.json());
        }
        self.member(name, &format!("[{}]", texts.join(",")))
    }

    /// A list that has the same item `count` times.
    pub(super) fn repeated(mut self, (number, name): Field, item: &Message, count: usize) -> Self {
        self.protobuf.extend(message().delimited(number, &item.protobuf).protobuf.repeat(count));
        let items = (item.json() + ",").repeat(count);
        self.member(name, &format!("[{}]", items.trim_end_matches(',')))
    }

    /// A field that only the protobuf has.
    pub(super) fn delimited(mut self, number: u32, bytes: &[u8]) -> Self {
        encode_key(number, WireType::LengthDelimited, &mut self.protobuf);
        encode_varint(bytes.len() as u64, &mut self.protobuf);
        self.protobuf.extend_from_slice(bytes);
        self
    }

    fn raw_varint(mut self, number: u32, value: u64) -> Self {
        encode_key(number, WireType::Varint, &mut self.protobuf);
        encode_varint(value, &mut self.protobuf);
        self
    }

    fn raw_fixed(mut self, number: u32, bits: u64) -> Self {
        encode_key(number, WireType::SixtyFourBit, &mut self.protobuf);
        self.protobuf.extend_from_slice(&bits.to_le_bytes());
        self
    }

    fn member(mut self, name: &str, json: &str) -> Self {
        self.members.extend(["\"", name, "\":", json, ","]);
        self
    }
}
