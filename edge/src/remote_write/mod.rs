//! Stores the samples of remote write requests, of version 1.0 or 2.0 (decision 0071).
//!
//! ```text
//! body ─▶ decompress ─▶ find HA replicas ─▶ elections ─▶ decode, check, add labels ─▶ journal
//! ```
//!
//! A request is acknowledged once its samples are in the journal. A series that is invalid or
//! exceeds a limit is rejected alone.

mod checks;
mod consumer;
mod decode;
mod elections;
mod message;
mod series_reader;

pub(crate) use checks::MAX_NAME_CHARS;
pub use checks::{Rejected, SeriesChecks};
pub use consumer::RemoteWrite;
pub use decode::{Decoded, Decoder, Verdict, Verdicts};
pub use message::{WriteMessage, decompress};
pub use series_reader::Replica;
