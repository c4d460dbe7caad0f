//! Keys of terms: the field, a byte that never occurs in UTF-8, the value.

use tributary_model::codec::DecodeError;
use tributary_selection::ValuePrefix;

use crate::family::after_prefix;

const FIELD_TERMINATOR: u8 = 0xff;

pub(super) fn key(field: &str, value: &[u8]) -> Vec<u8> {
    [field.as_bytes(), &[FIELD_TERMINATOR], value].concat()
}

pub(super) fn split(key: &[u8]) -> Result<(&str, &str), DecodeError> {
    let end = key.iter().position(|byte| *byte == FIELD_TERMINATOR);
    let parts = end.map(|end| (str::from_utf8(&key[..end]), str::from_utf8(&key[end + 1..])));
    match parts {
        Some((Ok(field), Ok(value))) => Ok((field, value)),
        _ => Err(DecodeError::Bad("index: term")),
    }
}

/// A range of term keys. It includes `from` and excludes `to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TermRange {
    pub(super) from: Vec<u8>,
    pub(super) to: Vec<u8>,
}

impl TermRange {
    pub(super) fn for_prefix(field: &str, prefix: &ValuePrefix) -> Self {
        let from = key(field, &prefix.start);
        let to = if prefix.is_exact { [&from[..], &[0]].concat() } else { after_prefix(&from) };
        TermRange { from, to }
    }

    /// Returns the only key in the range, or `None` if the range can hold several.
    pub(super) fn only_key(&self) -> Option<&[u8]> {
        self.to.strip_suffix(&[0]).filter(|key| *key == self.from)
    }

    /// The range of all values of a field, except for the empty value.
    pub(super) fn for_values(field: &str) -> Self {
        let from = key(field, b"\0");
        TermRange { to: after_prefix(&key(field, b"")), from }
    }
}
