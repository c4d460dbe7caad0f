//! Write-ahead log (WAL): records in segment files. An append returns when its records are durable.
//!
//! An edge keeps its journal and its fingerprints in one log each, and a store keeps the logs of
//! all its shards in one, as [`streams`]. A [`SegmentLog`] is owned by one task, which appends in
//! batches. Each [`LogReader`] is independent of it and may be used by another task.
//!
//! ```text
//!   dir/00000000000000000000.log   │ header │ record 0 │ record 1 │ … │
//!   dir/00000000000000004711.log   │ header │ record 4711 │ …         ← appends go here
//!
//!   header   magic 8 · format 4 · first index 8 · crc 4
//!   record   crc 4 · length 4 · index 8 · synced below 8 · payload       the crc covers all that follows it
//! ```
//!
//! **Torn or damaged?** After a crash, the end of the last batch may be missing. That batch was
//! never acknowledged, so its torn end can be dropped. Any other bad record is damage: acknowledged
//! data is lost. To tell the two apart, each record carries the index below which everything had
//! been synced when its batch was written. The first index of a segment means the same. If a later
//! record or segment proves that a bad record had been synced, it is damage: readers skip it, and
//! [`Recovered`] reports it. Otherwise the torn tail begins there, and is truncated. This may
//! remove the very records that prove some damage, so a damaged segment gets no further appends:
//! the first index of the next segment is the proof from then on.
//!
//! **After a failed write** no record of the batch counts. The segment is truncated to its synced
//! length and closed, because another sync of the same bytes would prove nothing ("Can Applications
//! Recover from fsync Failures?", Rebello et al., 2020). Nothing else is written until the
//! truncation is durable. If the process dies before that, the next start may find the batch, and
//! keeps it: a write that failed for its caller may turn out to have succeeded.
//!
//! **At a start**, the records that may not have been synced are written again in place and synced.
//! So all records that a reader returns are durable, even if the last process failed to sync them.
//!
//! The owner of a log decides what to batch and what to trim. For several streams in one log see
//! [`streams`]. [`message`] is the record in which an edge's message is stored and sent.

use std::fmt;

mod error;
pub mod message;
pub mod packed_bundle;
mod read_ahead;
mod reader;
mod record;
mod recover;
mod scan;
mod segment;
mod segment_log;
pub mod streams;

#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod log_test;

pub use error::{LogError, Result};
pub use message::{decode_message, encode_message};
pub use reader::LogReader;
pub use record::MAX_RECORD_BYTES;
pub use recover::{Damage, Recovered};
pub use segment_log::SegmentLog;

/// The number of a record in its log, counted from zero without gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Index(pub u64);

impl Index {
    /// The highest valid index. No log gets this long, so a higher one is damage.
    const LAST: Index = Index(1 << 62);

    #[must_use]
    pub fn next(self) -> Self {
        Index(self.0 + 1)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size in bytes above which a segment is full, so that the next batch begins a new one.
    /// Disk space is freed by whole segments.
    pub segment_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options { segment_bytes: 64 << 20 }
    }
}
