//! Parses YAML into the configuration's structs, with errors that name the field and what it
//! accepts.

use std::fmt;

use serde::de::DeserializeOwned;
use serde_saphyr::{Error, UserMessageFormatter};

/// The first error that was found while parsing a YAML file, with its line if that is known.
#[derive(Debug)]
pub struct ParseError {
    line: Option<u64>,
    message: String,
}

pub(crate) fn read<T: DeserializeOwned>(text: &str) -> Result<T, ParseError> {
    // `serde_path_to_error` knows the path of an error, and the error itself has the line.
    let mut path = None;
    // Templates often put numbers and booleans in quotes.
    let options = serde_saphyr::options! { coerce_quoted_scalars: true };
    let read = serde_saphyr::with_deserializer_from_str_with_options(text, options, |reader| {
        serde_path_to_error::deserialize(reader).map_err(|error| {
            path = Some(error.path().to_string());
            error.into_inner()
        })
    });
    read.map_err(|error| ParseError::new(path.as_deref().unwrap_or("."), &error))
}

impl ParseError {
    fn new(path: &str, error: &Error) -> Self {
        let error = error.without_snippet();
        let line = error.location().map(|location| location.line()).filter(|line| *line > 0);
        // The path of the root is a dot. A question mark stands for a part that could not be
        // parsed.
        let at = match path.trim_end_matches(['.', '?']) {
            "" => String::new(),
            path => format!("{path}: "),
        };
        let message = match error {
            Error::SerdeUnknownField { expected, .. } => {
                let section = path.rsplit_once('.').map_or("the file", |(section, _)| section);
                format!("{at}there is no such field; {section} has {}", expected.join(", "))
            }
            Error::SerdeUnknownVariant { variant, expected, .. } => {
                format!("{at}{variant} is not accepted; give {}", expected.join(" or "))
            }
            Error::SerdeInvalidType { unexpected, expected, .. }
            | Error::SerdeInvalidValue { unexpected, expected, .. } => {
                format!("{at}{unexpected} is not accepted; give {expected}")
            }
            Error::Unexpected { expected: "mapping start", .. } => {
                format!("{at}give a section: its fields, indented, or {{}} for the defaults")
            }
            Error::Unexpected { expected: "sequence start", .. } => {
                format!("{at}give a list, as in [a, b]")
            }
            Error::InvalidScalar { ty: "floating point", .. } => {
                format!("{at}give a number, such as 0.1")
            }
            Error::InvalidScalar { .. } => format!("{at}give a whole number"),
            Error::Unexpected { expected: "string scalar", .. } => format!("{at}give one value"),
            Error::NullIntoString { .. } => format!("{at}give a value, or leave the field out"),
            Error::DuplicateMappingKey { key, .. } => {
                format!("{at}{} is there twice", key.as_deref().unwrap_or("a field"))
            }
            other => {
                let message = other.render_with_formatter(&UserMessageFormatter);
                // Remove the position from the message: the line is added in front of it.
                let place = other
                    .location()
                    .map(|at| format!(" at line {}, column {}", at.line(), at.column()));
                let message = place
                    .as_deref()
                    .and_then(|place| message.strip_suffix(place))
                    .unwrap_or(&message);
                format!("{at}{message}")
            }
        };
        ParseError { line, message }
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.message),
            None => f.write_str(&self.message),
        }
    }
}
