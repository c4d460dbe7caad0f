//! Reads JSON objects field by field and lists item by item, without building a tree.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::json::FieldName;

/// A JSON value as a piece of the request's text.
pub(super) type Piece<'de> = &'de RawValue;
/// The value of an attribute: `None` if there is no attribute with the key, `Some(None)` if it has
/// no value. If a key occurs several times, the first attribute counts.
pub(super) type AttributeValue<'de> = Option<Option<Piece<'de>>>;

/// A type that is filled from the fields of a JSON object.
pub(super) trait Fields<'de> {
    /// The names of the fields that are read.
    const NAMES: &'static [&'static str];
    /// Whether a field may occur several times. Then the last one counts, as for the alternatives
    /// of a protobuf `oneof`.
    const REPEAT: bool = false;

    /// Reads the value of the field `name`.
    fn field<A: MapAccess<'de>>(&mut self, name: &str, map: &mut A) -> Result<(), A::Error>;
}

/// Fills `T` from an object. The result is false if there is `null` instead.
pub(super) struct Object<'a, T>(pub(super) &'a mut T);

/// A type that is filled from the items of a JSON list.
pub(super) trait Items<'de> {
    /// Reads one item. Returns false at the end of the list.
    fn item<A: SeqAccess<'de>>(&mut self, list: &mut A) -> Result<bool, A::Error>;
}

/// Fills `T` from a list. `null` counts as an empty list.
pub(super) struct List<'a, T>(pub(super) &'a mut T);

/// Reads a list item that is an object. Returns false at the end of the list.
pub(super) fn object<'de, A: SeqAccess<'de>, T: Fields<'de>>(
    list: &mut A,
    item: &mut T,
) -> Result<bool, A::Error> {
    match list.next_element_seed(Object(item))? {
        Some(false) => Err(A::Error::custom("null in a list")),
        found => Ok(found.is_some()),
    }
}

impl<'de, T: Fields<'de>> DeserializeSeed<'de> for Object<'_, T> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<bool, D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de, T: Fields<'de>> Visitor<'de> for Object<'_, T> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<bool, A::Error> {
        let mut seen = 0u32;
        while let Some(at) = map.next_key_seed(FieldName(T::NAMES))? {
            let Some(at) = at else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            if seen >> at & 1 == 1 && !T::REPEAT {
                return Err(A::Error::custom("a field occurs twice"));
            }
            seen |= 1 << at;
            self.0.field(T::NAMES[at], &mut map)?;
        }
        Ok(true)
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(false)
    }

    /// The error does not contain the text, which may be as long as the request.
    fn visit_str<E: Error>(self, _: &str) -> Result<bool, E> {
        Err(E::custom("a text where an object belongs"))
    }
}

impl<'de, T: Items<'de>> DeserializeSeed<'de> for List<'_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        value.deserialize_any(self)
    }
}

impl<'de, T: Items<'de>> Visitor<'de> for List<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while self.0.item(&mut list)? {}
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Err(E::custom("a text where a list belongs"))
    }
}
