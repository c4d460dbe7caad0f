//! The RocksDB options of all databases on this disk, and the resources that they share.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Env, InfoLogger, LogLevel,
    Options as DbOptions, WriteBufferManager,
};
use tracing::{error, warn};

use super::{Options, Reads};
use crate::ARCHIVE_FAMILY;

pub(super) struct Engine {
    pub(super) options: Options,
    pub(super) reads: Reads,
    env: Env,
    pub(super) cache: Cache,
    pub(super) buffers: WriteBufferManager,
    /// All databases that were opened. Some may be closed by now.
    databases: Mutex<Vec<Weak<DB>>>,
    /// The databases that were opened read-only, by folder. RocksDB takes no lock for them, so a
    /// second database in the same folder could delete their files.
    read_only: Mutex<BTreeMap<PathBuf, Weak<DB>>>,
}

impl Engine {
    pub(super) fn new(options: Options) -> Result<Self, rocksdb::Error> {
        let mut env = Env::new()?;
        env.set_high_priority_background_threads(options.flush_threads);
        env.set_low_priority_background_threads(options.compaction_threads);
        let cache = Cache::new_lru_cache(options.cache_bytes);
        // The write buffers never stall a writer: when they are full, RocksDB starts a flush
        // instead.
        let buffers =
            WriteBufferManager::new_write_buffer_manager(options.write_buffer_bytes, false);
        Ok(Engine {
            reads: Reads::new(&options),
            options,
            env,
            cache,
            buffers,
            databases: Mutex::default(),
            read_only: Mutex::default(),
        })
    }

    pub(super) fn opened(&self, db: &Arc<DB>) {
        let mut databases = self.databases.lock();
        databases.retain(|db| db.strong_count() > 0);
        databases.push(Arc::downgrade(db));
    }

    pub(super) fn opened_read_only(&self, folder: &Path, db: &Arc<DB>) {
        self.read_only.lock().insert(folder.to_owned(), Arc::downgrade(db));
    }

    pub(super) fn is_open_read_only(&self, folder: &Path) -> bool {
        self.read_only.lock().get(folder).is_some_and(|db| db.strong_count() > 0)
    }

    /// The databases that are open.
    pub(super) fn databases(&self) -> Vec<Arc<DB>> {
        let databases = self.databases.lock();
        databases.iter().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn database(&self, dir: &str) -> DbOptions {
        let mut db = self.with_common_options(DbOptions::default());
        db.create_if_missing(true);
        db.create_missing_column_families(true);
        db.set_env(&self.env);
        db.set_write_buffer_manager(&self.buffers);
        // There is no write-ahead log. Atomic flushes ensure that a crash keeps the same batches in
        // all families.
        db.set_atomic_flush(true);
        db.set_max_background_jobs(self.options.flush_threads + self.options.compaction_threads);
        db.set_max_open_files(self.options.open_files);
        // By default the limit is divided into 64 parts, and a full part closes files early.
        db.set_table_cache_num_shard_bits(0);
        db.set_max_file_opening_threads(1);
        db.set_bytes_per_sync(1 << 20);
        db.set_max_manifest_file_size(1 << 20);
        // Each open database preallocates this much disk space.
        db.set_manifest_preallocation_size(64 << 10);
        // Each shard has a database of its own, so housekeeping has to be cheap: there are no log
        // files and no statistics.
        db.set_info_logger(logger(dir));
        db.set_stats_dump_period_sec(0);
        db.set_stats_persist_period_sec(0);
        db
    }

    pub(super) fn family(&self, name: &str) -> DbOptions {
        if name != ARCHIVE_FAMILY {
            let mut family = self.with_common_options(DbOptions::default());
            // New rows have the highest keys. With small files, a compaction leaves most of the
            // older ones alone.
            family.set_target_file_size_base(2 << 20);
            return family;
        }
        // RocksDB would write each file of the last level once more, only to clear its sequence
        // numbers. The delay is 30 years, in seconds.
        let delayed = "bottommost_file_compaction_delay=946080000";
        let options = DbOptions::default().get_options_from_string(delayed);
        let mut family = self.with_common_options(options.expect("RocksDB has this option"));
        // No two of its files overlap, so RocksDB moves each to the last level without rewriting
        // it. That requires the same compression in both levels.
        family.set_num_levels(2);
        family.set_compression_type(DBCompressionType::Zstd);
        family.set_write_buffer_size(4 * self.options.memtable_bytes);
        family
    }

    fn with_common_options(&self, mut family: DbOptions) -> DbOptions {
        let mut table = BlockBasedOptions::default();
        // A newer RocksDB may default to a format that the previous release cannot read.
        table.set_format_version(7);
        table.set_block_cache(&self.cache);
        table.set_block_size(16 << 10);
        table.set_cache_index_and_filter_blocks(true);
        table.set_pin_l0_filter_and_index_blocks_in_cache(true);

        family.set_block_based_table_factory(&table);
        family.set_write_buffer_size(self.options.memtable_bytes);
        family.set_max_write_buffer_number(3);
        // Many families are nearly empty. They allocate memory in blocks of this size.
        family.set_arena_block_size(64 << 10);
        family.set_compression_type(DBCompressionType::Lz4);
        family.set_bottommost_compression_type(DBCompressionType::Zstd);
        family.set_target_file_size_base(16 << 20);
        // Each checkpoint adds a small table to two families of a shard. With 64 shards, each table
        // that may wait for compaction therefore takes 128 open files.
        family.set_level_zero_file_num_compaction_trigger(2);
        family
    }
}

/// Forwards RocksDB's warnings and errors to our log.
fn logger(dir: &str) -> InfoLogger {
    let dir = dir.to_owned();
    InfoLogger::new_callback_logger(LogLevel::Warn, move |level, message| match level {
        LogLevel::Warn => warn!(dir, "RocksDB: {}", message.trim_end()),
        LogLevel::Error | LogLevel::Fatal => error!(dir, "RocksDB: {}", message.trim_end()),
        // Other messages, for example the options at open.
        _ => {}
    })
}
