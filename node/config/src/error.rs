//! Errors in a configuration file, or in the file of a tenant.

use std::fmt;
use std::path::PathBuf;

use thiserror::Error;

use crate::checks::InvalidValue;
use crate::read::ParseError;

#[derive(Debug, Error)]
pub enum Error {
    #[error("configuration file {}: {source}", file.display())]
    Unreadable { file: PathBuf, source: std::io::Error },
    #[error("configuration file {}: {error}", file.display())]
    Malformed { file: PathBuf, error: ParseError },
    #[error("configuration file {}: {}", file.display(), Lines(values))]
    Invalid { file: PathBuf, values: Vec<(Option<u64>, InvalidValue)> },
}

/// Displays a single invalid value on the same line, and several of them on a line each.
struct Lines<'a>(&'a [(Option<u64>, InvalidValue)]);

impl fmt::Display for Lines<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.0.len() > 1 { "\n  " } else { "" };
        for (line, invalid) in self.0 {
            f.write_str(separator)?;
            // A default may be invalid together with other values. It has no line.
            if let Some(line) = line {
                write!(f, "line {line}: ")?;
            }
            let InvalidValue { path, value, accepted } = invalid;
            write!(f, "{path}: {value} is not accepted; give {accepted}")?;
        }
        Ok(())
    }
}
