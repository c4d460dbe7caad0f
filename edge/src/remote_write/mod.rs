//! Turns the body of a remote write request, of version 1.0 or 2.0, into samples for the journal.

mod checks;
mod decode;

pub(crate) use checks::MAX_NAME_CHARS;
pub use checks::{Rejected, SeriesChecks};
pub use decode::{Decoded, Format, HaReplica, decode};
