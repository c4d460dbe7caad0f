//! Follows the schema of a request through its JSON, and writes each field as protobuf.

use std::mem::take;

use xxhash_rust::xxh3::xxh3_128;

use super::scanner::{Scanner, Text, Token};
use super::{Converted, JsonError, scalar};
use crate::fields::{begin_nested, end_nested, put_message};
use crate::schema::{self, Field, Kind, Schema, Shape};

/// The maximum nesting of an attribute's value. Decoders of protobuf stop at 100 messages, and each
/// level of a map takes three.
const MAX_VALUE_LEVELS: usize = 31;
/// Spare capacity for a scalar field, and for the lengths of all messages that are still open.
const SPARE_BYTES: usize = 512;
/// The maximum length of a field name in bytes. No known name is longer, even if all of its letters
/// are escaped.
const MAX_NAME_BYTES: usize = 200;
const STRING_VALUE: u32 = 1;

type Result<T> = std::result::Result<T, JsonError>;

pub(super) struct Converter<'a> {
    scanner: Scanner<'a>,
    out: Vec<u8>,
    /// The initial capacity of `out`, in bytes. Protobuf takes less than half of most JSON.
    expected_bytes: usize,
    limit_bytes: usize,
    reserve: &'a mut dyn FnMut(usize) -> bool,
    /// The nesting depth of the attribute value that is being converted.
    value_levels: usize,
    /// The number of items (spans, log records or data points) in `out`.
    items: u64,
    /// The number of items that were removed from `out` because they are invalid.
    rejected: u64,
    first_rejection: Option<WrongValue>,
    first_hashed_id: Option<WrongValue>,
    first_emptied_value: Option<usize>,
    first_unknown_field: Option<usize>,
}

/// A value that does not have the type of its field, and its position in the JSON.
#[derive(Clone, Copy)]
struct WrongValue {
    field: &'static Field,
    position: usize,
}

impl<'a> Converter<'a> {
    pub(super) fn new(
        json: &'a [u8],
        limit_bytes: usize,
        reserve: &'a mut dyn FnMut(usize) -> bool,
    ) -> Self {
        Converter {
            scanner: Scanner::new(json),
            out: Vec::new(),
            expected_bytes: json.len() / 2,
            limit_bytes,
            reserve,
            value_levels: 0,
            items: 0,
            rejected: 0,
            first_rejection: None,
            first_hashed_id: None,
            first_emptied_value: None,
            first_unknown_field: None,
        }
    }

    pub(super) fn convert(mut self, request: Schema) -> Result<Converted> {
        if !matches!(self.scanner.token()?, Token::Object) {
            return Err(JsonError::Invalid("the JSON is not an object".into()));
        }
        let wrong = self.fields(request)?;
        self.scanner.expect_end()?;
        if let Some(wrong) = wrong {
            return Err(JsonError::Invalid(self.describe(wrong)));
        }
        let problem = match self.first_rejection {
            Some(wrong) if self.items == 0 => return Err(JsonError::Invalid(self.describe(wrong))),
            Some(wrong) => Some(self.describe(wrong)),
            None => self.warning(),
        };
        Ok(Converted { protobuf: self.out, rejected: self.rejected, problem })
    }

    /// Writes the fields of an object. Returns the first wrong value that makes it invalid.
    fn fields(&mut self, schema: Schema) -> Result<Option<WrongValue>> {
        let is_any_value = std::ptr::eq(schema, &schema::ANY_VALUE[..]);
        let mut first_wrong = None;
        let mut is_first = true;
        while let Some(name) = self.scanner.next_name(take(&mut is_first))? {
            let position = self.scanner.position();
            let token = self.scanner.token()?;
            let before = self.out.len();
            let wrong = match (find(schema, name), token) {
                (_, Token::Null) => None,
                (None, _) => {
                    self.first_unknown_field.get_or_insert(position);
                    self.scanner.skip(token).map(|()| None)?
                }
                (Some(field), _) if field.shape == Shape::One => {
                    self.put(field, position, token)?
                }
                (Some(field), Token::List) => self.elements(field)?,
                (Some(field), _) => self.skip_wrong(field, position, token)?,
            };
            if wrong.is_some() && is_any_value {
                self.out.truncate(before);
                self.replace_value(position, token)?;
            } else {
                first_wrong = first_wrong.or(wrong);
            }
        }
        Ok(first_wrong)
    }

    /// Writes each element of a JSON list as a protobuf field of its own. Lists of numbers are not
    /// packed, which all decoders accept. Invalid items, such as spans, are dropped and counted. Of
    /// any other list, the first wrong value is returned.
    fn elements(&mut self, field: &'static Field) -> Result<Option<WrongValue>> {
        let mut first_wrong = None;
        let mut is_first = true;
        while self.scanner.has_element(take(&mut is_first))? {
            let bytes_before = self.out.len();
            let items_before = self.items;
            let position = self.scanner.position();
            let token = self.scanner.token()?;
            let wrong = self.put(field, position, token)?;
            self.items += u64::from(field.shape == Shape::Items);
            if field.shape == Shape::List {
                first_wrong = first_wrong.or(wrong);
            } else if wrong.is_some() {
                self.out.truncate(bytes_before);
                self.rejected += self.items - items_before;
                self.items = items_before;
                self.first_rejection = self.first_rejection.or(wrong);
            }
        }
        Ok(first_wrong)
    }

    /// Writes the value that begins with `token`.
    #[inline]
    fn put(
        &mut self,
        field: &'static Field,
        position: usize,
        token: Token<'_>,
    ) -> Result<Option<WrongValue>> {
        self.reserve(match (field.kind, token) {
            // Base64 with escapes is copied before it is decoded.
            (Kind::Base64, Token::Text(text)) if text.has_escapes => 2 * text.written.len(),
            (Kind::Text | Kind::Base64, Token::Text(text)) => text.written.len(),
            _ => 0,
        })?;
        match (field.kind, token) {
            (Kind::Message(schema), Token::Object) => self.put_object(field, schema),
            (Kind::Attribute, Token::Object) => self.put_object(field, &schema::KEY_VALUE),
            (Kind::Value, _) => self.put_any_value(field, position, token).map(|()| None),
            _ if scalar::put(&mut self.out, field, token).is_some() => Ok(None),
            (Kind::Id(bytes), _) => {
                let wrong = self.skip_wrong(field, position, token)?;
                self.first_hashed_id = self.first_hashed_id.or(wrong);
                let hash = xxh3_128(self.scanner.since(position)).to_le_bytes();
                put_message(&mut self.out, field.number, &hash[..bytes]);
                Ok(None)
            }
            _ => self.skip_wrong(field, position, token),
        }
    }

    fn put_object(&mut self, field: &Field, schema: Schema) -> Result<Option<WrongValue>> {
        let start = begin_nested(&mut self.out, field.number);
        let wrong = self.fields(schema)?;
        end_nested(&mut self.out, start);
        Ok(wrong)
    }

    fn put_any_value(&mut self, field: &Field, position: usize, token: Token<'_>) -> Result<()> {
        let start = begin_nested(&mut self.out, field.number);
        match token {
            Token::Null => {}
            Token::Object if self.value_levels < MAX_VALUE_LEVELS => {
                self.value_levels += 1;
                self.fields(&schema::ANY_VALUE)?;
                self.value_levels -= 1;
            }
            _ => {
                self.scanner.skip(token)?;
                self.replace_value(position, token)?;
            }
        }
        end_nested(&mut self.out, start);
        Ok(())
    }

    /// Handles JSON that is no valid `AnyValue` where one is expected. A scalar, which has just
    /// been read, is written as a string value. An object or a list is dropped, since masking would
    /// not find the keys and escaped texts in its JSON.
    #[cold]
    fn replace_value(&mut self, position: usize, token: Token<'_>) -> Result<()> {
        let text = match token {
            Token::Object | Token::List => {
                self.first_emptied_value.get_or_insert(position);
                return Ok(());
            }
            Token::Text(text) => text,
            _ => Text { written: self.scanner.since(position), has_escapes: false },
        };
        self.reserve(text.written.len())?;
        scalar::put_text(&mut self.out, STRING_VALUE, text);
        Ok(())
    }

    #[cold]
    fn skip_wrong(
        &mut self,
        field: &'static Field,
        position: usize,
        token: Token<'_>,
    ) -> Result<Option<WrongValue>> {
        self.scanner.skip(token)?;
        Ok(Some(WrongValue { field, position }))
    }

    #[inline]
    fn reserve(&mut self, more_bytes: usize) -> Result<()> {
        let needed_bytes = self.out.len() + more_bytes;
        if needed_bytes + SPARE_BYTES <= self.out.capacity() {
            return Ok(());
        }
        self.grow_to(needed_bytes)
    }

    #[cold]
    fn grow_to(&mut self, needed_bytes: usize) -> Result<()> {
        if needed_bytes > self.limit_bytes {
            return Err(JsonError::TooLarge(self.limit_bytes));
        }
        let generous_bytes = (2 * self.out.capacity()).max(self.expected_bytes);
        let capacity = generous_bytes.clamp(needed_bytes, self.limit_bytes) + SPARE_BYTES;
        if !(self.reserve)(capacity - self.out.capacity()) {
            return Err(JsonError::NoMemory);
        }
        self.out.reserve_exact(capacity - self.out.len());
        Ok(())
    }

    fn describe(&self, WrongValue { field, position }: WrongValue) -> String {
        let position = self.scanner.describe(position);
        let wanted = match field.kind {
            Kind::Message(_) | Kind::Attribute | Kind::Value => "an object",
            Kind::Text => "a string",
            Kind::Id(16) => "32 hexadecimal digits",
            Kind::Id(_) => "16 hexadecimal digits",
            Kind::Base64 => "base64",
            Kind::Bool => "true or false",
            Kind::Enum => "the number of an enum",
            Kind::Double => "a number",
            Kind::SignedVarint | Kind::ZigZag | Kind::SignedFixed64 => "an integer",
            Kind::Varint | Kind::Fixed32 | Kind::Fixed64 => "an integer that is not negative",
        };
        let list = if field.shape == Shape::One { "" } else { "a list in which each element is " };
        let name = field.name;
        format!("the value of {name} has the wrong type, at {position}: give {list}{wanted}")
    }

    fn warning(&self) -> Option<String> {
        if let Some(wrong) = self.first_hashed_id {
            return Some(format!("invalid ids were replaced by hashes: {}", self.describe(wrong)));
        }
        if let Some(position) = self.first_emptied_value {
            return Some(format!(
                "arrays or maps that are invalid or have more than {MAX_VALUE_LEVELS} levels were \
                 left out of their attributes, at {}",
                self.scanner.describe(position)
            ));
        }
        match self.first_unknown_field {
            Some(position) if self.items == 0 => Some(format!(
                "the request has no items, but an unknown field at {}: check that the URL is that \
                 of its signal",
                self.scanner.describe(position)
            )),
            _ => None,
        }
    }
}

/// Finds a field by its name in lower camel case, or else in snake case.
#[inline]
fn find(schema: Schema, name: Text<'_>) -> Option<&'static Field> {
    let exact = schema.iter().find(|field| field.name.as_bytes() == name.written);
    exact.or_else(|| find_unusual(schema, name))
}

#[cold]
fn find_unusual(schema: Schema, name: Text<'_>) -> Option<&'static Field> {
    if name.written.len() > MAX_NAME_BYTES {
        return None;
    }
    let name = name.unescaped();
    let in_snake_case = |letter: u8| {
        letter.is_ascii_uppercase().then_some(b'_').into_iter().chain([letter.to_ascii_lowercase()])
    };
    schema.iter().find(|field| {
        *field.name.as_bytes() == *name
            || field.name.bytes().flat_map(in_snake_case).eq(name.iter().copied())
    })
}
