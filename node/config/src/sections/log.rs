//! The section `log`: format and level of the log on standard error.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::yaml::{choice, section};

section! {
    /// The log on standard error.
    pub struct Log {
        /// The log format: text, or json with one object per line. --log-format and
        /// TRIBUTARY_LOG_FORMAT override it.
        pub format: Format = Format::Text,
        /// error, warn, info, debug or trace; of libraries at most info. RUST_LOG wins.
        pub level: Level = Level::Info,
    }
}

choice! {
    /// The format of the log.
    pub enum Format { Text = "text", Json = "json", }
}

choice! {
    /// The minimum level of log messages.
    pub enum Level {
        Error = "error",
        Warn = "warn",
        Info = "info",
        Debug = "debug",
        Trace = "trace",
    }
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("expected text or json")]
pub struct InvalidFormat;

impl FromStr for Format {
    type Err = InvalidFormat;

    fn from_str(text: &str) -> Result<Self, InvalidFormat> {
        Format::ALL.iter().copied().find(|format| format.word() == text).ok_or(InvalidFormat)
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
