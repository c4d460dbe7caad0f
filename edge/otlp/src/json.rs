//! Common parts for reading OTLP's JSON: the nesting limit, the lookup of field names, and errors.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Visitor};
use serde_json::error::{Category, Error};
use thiserror::Error;

/// The maximum nesting of JSON, which is also that of serde_json's parser.
const MAX_LEVELS: usize = 127;

/// An error in OTLP's JSON: its kind and position. It quotes nothing from the request, because
/// serde's own messages may contain all of it.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum JsonError {
    #[error("the JSON is not UTF-8")]
    Text,
    #[error("the JSON is nested deeper than {MAX_LEVELS} levels")]
    Deep,
    /// Columns count bytes, starting at 1.
    #[error("{what}, at line {line}, column {column}")]
    At { what: &'static str, line: usize, column: usize },
}

/// Reads a field's name and returns its index in the list of known names.
pub struct FieldName(pub &'static [&'static str]);

impl<'de> DeserializeSeed<'de> for FieldName {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Option<usize>, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for FieldName {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field's name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Option<usize>, E> {
        Ok(self.0.iter().position(|known| *known == name))
    }
}

impl JsonError {
    pub fn of(error: &Error) -> Self {
        let what = match error.classify() {
            Category::Eof => "the JSON ends too early",
            Category::Data => "a value has the wrong type, or a field occurs twice",
            Category::Syntax | Category::Io => "invalid JSON",
        };
        JsonError::At { what, line: error.line(), column: error.column() }
    }

    /// Converts the position of an error in `piece`, which is a part of `text`, to the position in
    /// `text`.
    pub(crate) fn within(self, text: &str, piece: &str) -> Self {
        let JsonError::At { what, line, column } = self else { return self };
        let begin = piece.as_ptr().addr().saturating_sub(text.as_ptr().addr());
        let before = text.as_bytes().get(..begin).unwrap_or_default();
        let lines = before.iter().filter(|byte| **byte == b'\n').count();
        let of_line = before.iter().rev().take_while(|byte| **byte != b'\n').count();
        let column = if line <= 1 { of_line + column } else { column };
        JsonError::At { what, line: lines + line.max(1), column }
    }

    pub(crate) fn wrong_type() -> Self {
        JsonError::At { what: "a value has the wrong type", line: 1, column: 1 }
    }
}

/// Checks that the bytes are UTF-8 and not nested too deeply. The check is needed because
/// serde_json skips ignored values at any depth, using a byte of memory for each level.
pub fn json_text(bytes: &[u8]) -> Result<&str, JsonError> {
    if is_deep(bytes) {
        return Err(JsonError::Deep);
    }
    str::from_utf8(bytes).map_err(|_| JsonError::Text)
}

fn is_deep(json: &[u8]) -> bool {
    let mut levels = 0usize;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => skip_text(&mut bytes),
            b'{' | b'[' => {
                levels += 1;
                if levels > MAX_LEVELS {
                    return true;
                }
            }
            b'}' | b']' => levels = levels.saturating_sub(1),
            _ => {}
        }
    }
    false
}

#[inline(always)]
fn skip_text(bytes: &mut std::slice::Iter<'_, u8>) {
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => return,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_texts_do_not_count_as_nesting() {
        let nested = |levels| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
        assert!(json_text(nested(MAX_LEVELS).as_bytes()).is_ok());
        assert_eq!(json_text(nested(MAX_LEVELS + 1).as_bytes()), Err(JsonError::Deep));
        let wide = format!("[{}]", "[{}],".repeat(1000));
        let in_texts = format!(r#"["\"{}\\","{}"]"#, "[".repeat(1000), "{".repeat(1000));
        assert!([wide, in_texts].iter().all(|json| json_text(json.as_bytes()).is_ok()));
        let behind_text = format!(r#"{{"a\"{{":{}"#, "[".repeat(MAX_LEVELS));
        assert_eq!(json_text(behind_text.as_bytes()), Err(JsonError::Deep));
    }

    #[test]
    fn nesting_limit_is_that_of_serde_json() {
        let nested = |levels| format!("{}1{}", "[".repeat(levels), "]".repeat(levels));
        let read = |json: &str| serde_json::from_str::<serde_json::Value>(json).is_ok();
        assert_eq!([MAX_LEVELS, MAX_LEVELS + 1].map(|n| read(&nested(n))), [true, false]);
    }

    #[test]
    fn position_in_a_piece_becomes_the_position_in_the_text() {
        let text = "{\n\n  \"a\": [1,\n2 3]}";
        let piece = text.find('[').map(|at| &text[at..text.len() - 1]).expect("it is there");
        let of = |json: &str| serde_json::from_str::<Vec<u8>>(json).expect_err("two numbers");
        let JsonError::At { what, line, column } = JsonError::of(&of(piece)).within(text, piece)
        else {
            panic!("the error has a position")
        };
        assert_eq!((what, line, column), ("invalid JSON", 4, 3));
        let first_line = JsonError::wrong_type().within(text, piece);
        let expected =
            JsonError::wrong_type().to_string().replace("line 1, column 1", "line 3, column 8");
        assert_eq!(first_line.to_string(), expected);
    }
}
