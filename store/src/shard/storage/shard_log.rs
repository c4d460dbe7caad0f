//! A shard's stream in the node's log, with an entry for each group of commands that was proposed together.

use bytes::Bytes;
use tributary_journal::log::Index;
use tributary_journal::log::streams::{Result, StreamId, StreamReader, StreamsHandle};

pub(crate) struct ShardLog {
    streams: StreamsHandle,
    stream: StreamId,
    /// Number of bytes applied since the log was last purged.
    pub(crate) bytes: usize,
}

/// Number of bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;

impl ShardLog {
    /// `bytes`: size of the entries that were replayed at start.
    pub(crate) fn new(streams: StreamsHandle, stream: StreamId, bytes: usize) -> Self {
        ShardLog { streams, stream, bytes }
    }

    pub(crate) fn stream(&self) -> StreamId {
        self.stream
    }

    /// Appends an entry, and waits until it is durable. After an error it is not in the log.
    pub(crate) async fn append(&self, index: Index, entry: Bytes) -> Result<()> {
        self.streams.append(self.stream, index, vec![entry]).await
    }

    /// Reads entries from `from` up to `until`, or fewer if they are large.
    pub(crate) async fn read(&self, from: Index, until: Index) -> Result<Vec<(Index, Bytes)>> {
        self.streams.reader().read(self.stream, from..until, READ_BYTES).await
    }

    pub(crate) fn reader(&self) -> (StreamReader, StreamId) {
        (self.streams.reader().clone(), self.stream)
    }

    /// Purges the entries before `before`, which a checkpoint contains.
    pub(crate) async fn purge_before(&self, before: u64) -> Result<()> {
        self.streams.purge_lazily(self.stream, Index(before)).await
    }
}
