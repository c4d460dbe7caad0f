//! Converts OTLP's JSON to protobuf in one pass. Unknown fields are left out.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use tributary_model::Signal;

use crate::fields::{put_message, put_nested};
use crate::json::{JsonError, json_text};
use crate::schema::{self, Kind, Schema, enum_value};

pub fn json_to_protobuf(signal: Signal, json: &[u8]) -> Result<Vec<u8>, String> {
    let schema = schema::request(signal).ok_or("profiles are forwarded only as protobuf")?;
    let invalid = |error: JsonError| format!("not an OTLP {} request: {error}", signal.name());
    let mut reader = serde_json::Deserializer::from_str(json_text(json).map_err(invalid)?);
    let mut out = Vec::with_capacity(json.len() / 2);
    let read = reader.deserialize_map(Object { out: &mut out, schema }).and_then(|()| reader.end());
    read.map(|()| out).map_err(|error| invalid(JsonError::of(&error)))
}

/// Writes the fields of an object.
struct Object<'a> {
    out: &'a mut Vec<u8>,
    schema: Schema,
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(field) = object.next_key_seed(Name(self.schema))? {
            match field {
                Some(field) => object.next_value_seed(Value { out: self.out, field })?,
                None => drop(object.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

/// Finds a field by its name.
struct Name(Schema);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<&'static schema::Field>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<&'static schema::Field>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|field| field.name == name))
    }
}

/// Writes a field, or one for each element of a list. All decoders accept lists of numbers that are
/// not packed.
struct Value<'a> {
    out: &'a mut Vec<u8>,
    field: &'static schema::Field,
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

impl Value<'_> {
    /// `bits` are those of a signed or an unsigned integer, and `float` is the same number.
    fn put_integer<E: Error>(self, bits: u64, float: f64) -> Result<(), E> {
        let mut key = |wire_type| encode_key(self.field.number, wire_type, self.out);
        match self.field.kind {
            Kind::Varint => {
                key(WireType::Varint);
                encode_varint(bits, self.out);
            }
            Kind::ZigZag => {
                key(WireType::Varint);
                encode_varint(
                    (((bits as i32) << 1) ^ ((bits as i32) >> 31)) as u32 as u64,
                    self.out,
                );
            }
            Kind::Fixed32 => {
                key(WireType::ThirtyTwoBit);
                self.out.extend((bits as u32).to_le_bytes());
            }
            Kind::Fixed64 | Kind::Double => {
                key(WireType::SixtyFourBit);
                self.out.extend(
                    if let Kind::Double = self.field.kind { float.to_bits() } else { bits }
                        .to_le_bytes(),
                );
            }
            _ => return Err(wrong_type()),
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's value")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.visit_u64(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.put_integer(value, value as f64)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.put_integer(value as u64, value as f64)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.put_integer(value as i128 as u64, value)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        let bytes = match self.field.kind {
            Kind::Text => {
                put_message(self.out, self.field.number, text.as_bytes());
                return Ok(());
            }
            Kind::Id => from_hex(text).or_else(|| from_base64(text)),
            Kind::Base64 => from_base64(text),
            _ => {
                return match text.parse::<i128>().ok().or_else(|| enum_value(text).map(i128::from))
                {
                    Some(integer) => self.put_integer(integer as u64, integer as f64),
                    None => self.visit_f64(text.parse().map_err(|_| wrong_type())?),
                };
            }
        };
        put_message(self.out, self.field.number, &bytes.ok_or_else(wrong_type)?);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Value { out: self.out, field: self.field })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<(), A::Error> {
        let schema: Schema = match self.field.kind {
            Kind::Message(schema) => schema,
            Kind::Attribute => &schema::KEY_VALUE,
            Kind::Value => &schema::ANY_VALUE,
            _ => return Err(wrong_type()),
        };
        put_nested(self.out, self.field.number, |out| Object { out, schema }.visit_map(object))
    }
}

fn wrong_type<E: Error>() -> E {
    E::custom("a value has the wrong type")
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |digit: &u8| char::from(*digit).to_digit(16);
    text.as_bytes()
        .chunks(2)
        .map(|pair| Some((digit(&pair[0])? << 4 | digit(pair.get(1)?)?) as u8))
        .collect()
}

/// Protobuf's JSON allows both alphabets, with and without padding.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()
}
