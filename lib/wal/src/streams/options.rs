//! The size limits of a log of streams.

use super::{Result, StreamError};

/// The maximum size of a segment, in bytes. Offsets within a segment have 32 bits.
const MAX_SEGMENT_BYTES: u64 = 1 << 30;
/// The minimum number of segments in a log, so that at most a quarter of it is reserved.
pub const MIN_SEGMENTS: u64 = 24;
/// The number of segments of the log's maximum size that appends may not use. They are reserved for
/// other operations, such as purges, and for copying live records forward.
const RESERVED_SEGMENTS: u64 = 6;
/// The number of reserved segments that may only be used to copy live records forward. They hold
/// the tables of streams and the longest segment, which its last append may have made twice as long
/// as intended.
const COPYING_SEGMENTS: u64 = 3;

/// The maximum size in bytes of the table of streams that begins each segment. It has to fit into
/// one record.
const MAX_TABLE_BYTES: usize = crate::MAX_RECORD_BYTES / 2;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of one segment file in bytes. It also limits the size of one append, and the tables
    /// are limited to a quarter of it.
    pub segment_bytes: u64,
    /// The size of all files in bytes, which is never exceeded. **When the log is full**, appends
    /// fail with `StreamError::Full`, and may be tried again. This begins six segments below
    /// `max_bytes`. Truncates, purges, drops and metadata succeed until three segments below it,
    /// because they free space. The last three segments are for copying live records forward. At
    /// least three quarters of the space for appends can hold live records.
    pub max_bytes: u64,
    /// The size of the queue of operations, in bytes. When it is full, writers wait.
    pub queue_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options { segment_bytes: 32 << 20, max_bytes: 4 << 30, queue_bytes: 32 << 20 }
    }
}

impl Options {
    pub(super) fn check(&self) -> Result<()> {
        let Options { segment_bytes, max_bytes, .. } = *self;
        if !(1..=MAX_SEGMENT_BYTES).contains(&segment_bytes) {
            let what = "segment_bytes is not between 1 and 1073741824";
            return Err(StreamError::Unfit { what });
        }
        if max_bytes / segment_bytes < MIN_SEGMENTS {
            return Err(StreamError::Unfit { what: "max_bytes is less than 24 segments" });
        }
        Ok(())
    }

    pub(super) fn log_options(&self) -> crate::Options {
        crate::Options { segment_bytes: self.segment_bytes }
    }

    /// The size of the log above which appends are rejected.
    pub(super) fn append_limit(&self) -> u64 {
        self.max_bytes - RESERVED_SEGMENTS * self.segment_bytes
    }

    /// The size of the log above which all operations are rejected.
    pub(super) fn op_limit(&self) -> u64 {
        self.max_bytes - COPYING_SEGMENTS * self.segment_bytes
    }

    pub(super) fn table_limit(&self) -> usize {
        usize::try_from(self.segment_bytes / 4).unwrap_or(usize::MAX).min(MAX_TABLE_BYTES)
    }
}
