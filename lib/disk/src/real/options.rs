//! The settings of the real disk, and the limit on its concurrent reads.

use tributary_runtime::Budget;

/// Options that apply to all databases of a disk together.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The size of the cache for uncompressed table blocks, indexes and filters.
    pub cache_bytes: usize,
    /// The memory for rows that are not flushed yet. Beyond it, RocksDB flushes the database that
    /// was written last.
    pub write_buffer_bytes: usize,
    /// The memory for unflushed rows of a single family.
    pub memtable_bytes: usize,
    /// The number of table files that each database keeps open.
    pub open_files: i32,
    pub flush_threads: i32,
    pub compaction_threads: i32,
    /// Wraps what a read does on another thread, for example to count its memory for the query that
    /// reads.
    pub wrap_read: fn(BlockingRead) -> BlockingRead,
    /// A check that a read calls before it allocates more memory for rows, with the number of
    /// bytes. An error ends the read.
    pub check_read: CheckRead,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            cache_bytes: 64 << 20,
            write_buffer_bytes: 32 << 20,
            memtable_bytes: 4 << 20,
            open_files: 512,
            flush_threads: 1,
            compaction_threads: 1,
            wrap_read: |read| read,
            check_read: |_| Ok(()),
        }
    }
}

pub type BlockingRead = Box<dyn FnOnce() + Send>;
pub type CheckRead = fn(usize) -> Result<(), String>;

/// The resources that all reads of rows on one disk share.
#[derive(Clone)]
pub(super) struct Reads {
    pub(super) wrap: fn(BlockingRead) -> BlockingRead,
    pub(super) check: CheckRead,
    /// One slot for each read that may run. A query of many shards would otherwise take all
    /// blocking threads, and hold up the syncs of the log.
    pub(super) running: Budget,
}

impl Reads {
    pub(super) fn new(options: &Options) -> Self {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Reads {
            wrap: options.wrap_read,
            check: options.check_read,
            running: Budget::new(READS_PER_PROCESSOR * processors),
        }
    }
}

pub(super) const READS_PER_PROCESSOR: usize = 8;
