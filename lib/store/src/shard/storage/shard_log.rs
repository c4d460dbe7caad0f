//! A shard's stream in the node's log. The shard reads it; the shard's Raft group appends to it and
//! purges it.

use std::ops::Range;

use bytes::Bytes;
use tributary_disk::{DiskError, ErrorKind};
use tributary_wal::Index;
use tributary_wal::streams::{Result, StreamError, StreamId, StreamReader};

use crate::shard::storage::place::Place;

#[derive(Clone)]
pub(crate) struct ShardLog {
    reader: StreamReader,
    stream: StreamId,
}

/// Number of bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;

impl ShardLog {
    /// Opens the log of the data in `place`, whose last checkpoint contains the entries before
    /// `checkpoint`.
    pub(crate) fn open(
        reader: StreamReader,
        place: Place,
        checkpoint: Index,
    ) -> tributary_disk::Result<Self> {
        let stream = place.stream();
        // The log must reach back to the checkpoint, since it is purged only up to there.
        let Range { start, end } = reader.bounds(stream).unwrap_or_default();
        if checkpoint < start || end < checkpoint {
            let reason = format!(
                "the last checkpoint contains {checkpoint} entries, but the log has entries {start} to {end}: rows \
                 and log must come from the same data folder"
            );
            return Err(DiskError::new(ErrorKind::Corrupt, place.dir(), "read its log", reason));
        }
        Ok(ShardLog { reader, stream })
    }

    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    /// Reads entries from `from` up to `until`, or fewer if they are large.
    pub(crate) async fn read(&self, from: Index, until: Index) -> Result<Vec<(Index, Bytes)>> {
        self.reader.read(self.stream, from..until, READ_BYTES).await
    }

    /// Checks the entries from `first` on for damage, and returns their number.
    pub(crate) async fn scrub(&self, first: Index) -> Result<u64> {
        let logged = self.reader.bounds(self.stream).unwrap_or_default();
        let mut from = logged.start.max(first);
        let mut entries = 0;
        while from < logged.end {
            match self.read(from, logged.end).await {
                Ok(read) => {
                    entries += read.len() as u64;
                    from = read.last().map_or(logged.end, |(last, _)| Index(last.0 + 1));
                }
                // These entries were purged meanwhile.
                Err(StreamError::Purged { first, .. }) => from = first,
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }
}
