//! Shared write-ahead log (WAL): many streams in one log. Each stream has contiguous indexes of its
//! own, and all of them share each sync (group commit).
//!
//! The shards keep their logs here. [`Streams`] writes the log, and has no tasks: it turns a batch
//! of operations on any streams into one append to the [`SegmentLog`], and so one sync.
//! [`StreamsService`] is a task that owns it. Writers hold a [`StreamsHandle`], and readers a
//! [`StreamReader`].
//!
//! ```text
//!   shard 0 ─┐ append, truncate, purge, metadata
//!   shard 1 ─┼──▶ bounded queue ──▶ Streams::write ──▶ one append and sync ──▶ acks for the whole batch
//!   shard 7 ─┘                                                   │
//!                                                                ▼
//!   segment  │ Table │ Copied 7/12 │ Data 0/90 │ Data 0/91 │ Truncate 1/40 │ BatchEnd │ Data 1/40 │ BatchEnd │ …
//!            │       │             └── stream 0, index 90
//!            │       └── still live in the oldest segment, which can be removed after this copy
//!            └── the state of every stream when the segment began
//! ```
//!
//! The index of a record in the segment log is its *position*. Its number within its stream is its
//! [`Index`].
//!
//! **A stream** has the records `[first, next)`. An append states its first index, and is rejected
//! if that is not the next one. So a writer may send several appends without waiting, and if one
//! fails, the later ones fail as well. *Truncate* removes records from the end, *purge* from the
//! beginning. Metadata are small values with a key, of which only the latest counts. A record is
//! *live* until it is truncated or purged, and *dead* from then on.
//!
//! **Tables.** Each segment begins with a table, which has the first and next index and the
//! metadata of every stream. It replaces all that earlier segments said about them, so a stream
//! without records keeps its next index for only 30 bytes in each segment. The last two tables are
//! always kept, in case one is damaged.
//!
//! **Copying forward.** Disk space is freed by whole segments, oldest first. Once little of the
//! oldest segment is live, or the log is nearly full, its live records are copied to the end, a few
//! with each batch, and the segment is removed. So a stream with old records does not stop others
//! from freeing space. See `copying`.
//!
//! **The end of a batch** is a record that lists the others. If a record is damaged, this tells
//! which stream lost which index; a damaged truncate, purge or drop is still applied. If the list
//! is lost too, gaps in the indexes and the next table show what is missing. What these cannot show
//! is reported as damage of *any stream*. See `replay`.
//!
//! **Memory**: 16 bytes for each live record, up to four times as much after a purge, and some
//! ranges of indexes for each stream and segment.
//!
//! The log does not interpret the bytes, and does not decide what to purge. The owner of each
//! stream does.
//!
//! [`SegmentLog`]: super::SegmentLog

use std::fmt;

mod copying;
mod damage;
mod error;
mod handle;
mod op;
mod options;
mod reader;
mod records;
mod replay;
mod segments;
mod service;
mod staging;
mod state;
mod stream;
#[cfg(test)]
mod tests;
mod writer;

pub use damage::{Damage, Recovered};
pub use error::{Result, StreamError};
pub use handle::{Ack, StreamsHandle};
pub use op::{MAX_METADATA_BYTES, StreamOp};
pub use options::{MIN_SEGMENTS, Options};
pub use reader::StreamReader;
pub use service::StreamsService;
pub use state::Usage;
pub use writer::Streams;

use super::Index;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u32);

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The key of a metadata value within its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataKey(pub u8);

impl fmt::Display for MetadataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The index of a record in the segment log, whatever its stream is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position(u64);

impl From<Index> for Position {
    fn from(index: Index) -> Self {
        Position(index.0)
    }
}
