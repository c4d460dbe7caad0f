//! The options of one shard.

use tributary_proto::ShardId;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardOptions {
    pub shard: ShardId,
    pub shards: u16,
    /// Size of the head, in bytes, above which a checkpoint writes it as rows. 0: after each
    /// commit.
    pub head_bytes: usize,
    /// The memory for index rows and definitions that queries have read, in bytes.
    pub index_cache_bytes: usize,
    /// The memory for the cache of active series, in bytes.
    pub active_series_bytes: usize,
    /// Size of the shard's part of the log, in bytes, above which a checkpoint is due, however
    /// small the head is.
    pub log_bytes: usize,
    /// A number below 1 that differs between shards and between nodes. It spreads their checkpoints
    /// and their compaction over time.
    pub phase: f64,
}
