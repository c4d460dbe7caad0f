//! The operations on a stream.

use bytes::Bytes;

use super::{Index, MetadataKey, StreamId};

/// The maximum size of a stream's metadata value in bytes. It is small because each segment begins
/// with a table that repeats the metadata of all streams.
pub const MAX_METADATA_BYTES: usize = 4 << 10;

/// An operation on one stream. It is durable once it succeeds. An operation that changes nothing
/// succeeds as well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamOp {
    /// Appends records. `first` must be the next index, except for a stream that never had a
    /// record, which may begin at any index.
    Append {
        stream: StreamId,
        first: Index,
        records: Vec<Bytes>,
    },
    /// Removes all records from `from` on. The next append begins there.
    Truncate {
        stream: StreamId,
        from: Index,
    },
    /// Removes all records below `before`. Future records are not affected, even below `before`.
    Purge {
        stream: StreamId,
        before: Index,
    },
    /// Removes all records, and sets the next index to `next`, which must not be below the stream's
    /// first index. For a snapshot that replaces the records.
    Restart {
        stream: StreamId,
        next: Index,
    },
    PutMetadata {
        stream: StreamId,
        key: MetadataKey,
        value: Bytes,
    },
    /// Removes the stream with its metadata, as if it had never existed.
    Drop {
        stream: StreamId,
    },
}

impl StreamOp {
    /// The size of the records or of the value, in bytes.
    pub(super) fn payload_bytes(&self) -> usize {
        match self {
            StreamOp::Append { records, .. } => records.iter().map(Bytes::len).sum(),
            StreamOp::PutMetadata { value, .. } => value.len(),
            _ => 0,
        }
    }

    pub(super) fn records(&self) -> usize {
        match self {
            StreamOp::Append { records, .. } => records.len(),
            _ => 1,
        }
    }
}
