//! Snapshots of a RocksDB database.

use std::cell::Cell;
use std::sync::Arc;

use async_trait::async_trait;
use rocksdb::{ColumnFamily, DB, FlushOptions, Range, WriteBatch, WriteOptions};
use tokio::task::yield_now;

use super::open_snapshots::OpenSnapshots;
use super::range_reader::{RangeReader, Reach, Stop};
use super::sys::OwnedSnapshot;
use super::{Reads, run_blocking, run_read};
use crate::{
    Batch, ColumnFamilyId, DiskError, ErrorKind, KeyRange, KeyValue, Op, Result, Snapshot,
    numbered_keys,
};

/// The work, in seeks, after which a thread that reads from memory yields to other tasks. That is
/// about 0.25 ms, since a yield costs as much as a small read.
const SEEKS_PER_YIELD: usize = 32;

thread_local! {
    static SEEKS_SINCE_YIELD: Cell<usize> = const { Cell::new(0) };
}

pub(super) struct RealSnapshot {
    version: Arc<Version>,
}

/// Which rows of each range a read returns.
enum Rows {
    All,
    /// At most this number of rows from the start of the range. They are read only once, so their
    /// blocks are not added to the cache.
    First(usize),
    Covering(Arc<[u128]>),
}

struct Version {
    snapshot: OwnedSnapshot,
    info: Arc<DatabaseInfo>,
    /// The number of batches that had deleted ranges when the snapshot was taken, as returned by
    /// `OpenSnapshots::open`.
    deletes_before: u64,
}

impl Drop for Version {
    fn drop(&mut self) {
        self.info.open_snapshots.close(self.deletes_before);
    }
}

impl RealSnapshot {
    pub(super) fn take(db: &Arc<DB>, info: &Arc<DatabaseInfo>) -> Self {
        let deletes_before = info.open_snapshots.open();
        let info = Arc::clone(info);
        let snapshot = OwnedSnapshot::take(Arc::clone(db));
        RealSnapshot { version: Arc::new(Version { snapshot, info, deletes_before }) }
    }

    /// Returns the wanted rows of each range. A switch of threads costs more than a short read,
    /// so the first ranges are read on this thread, as far as RocksDB has them in memory.
    async fn read(
        &self,
        family: ColumnFamilyId,
        mut ranges: Vec<KeyRange>,
        wanted: Rows,
    ) -> Result<Vec<Vec<KeyValue>>> {
        let (mut found, seeks) = self.version.scan(family, &ranges, &wanted, Reach::Memory)?;
        if found.len() == ranges.len() {
            // Callers count on other tasks running between their reads.
            SEEKS_SINCE_YIELD.set(SEEKS_SINCE_YIELD.get() + 1 + seeks);
            if SEEKS_SINCE_YIELD.get() >= SEEKS_PER_YIELD {
                SEEKS_SINCE_YIELD.set(0);
                yield_now().await;
            }
            return Ok(found);
        }
        let rest = ranges.split_off(found.len());
        let version = Arc::clone(&self.version);
        let (from_disk, _) = run_read(&self.version.info.reads, move || {
            version.scan(family, &rest, &wanted, Reach::Disk)
        })
        .await?;
        found.extend(from_disk);
        Ok(found)
    }
}

#[async_trait]
impl Snapshot for RealSnapshot {
    async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> Result<Vec<Vec<KeyValue>>> {
        self.read(family, ranges, Rows::All).await
    }

    async fn page(
        &self,
        family: ColumnFamilyId,
        range: KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        Ok(self.read(family, vec![range], Rows::First(limit)).await?.pop().unwrap_or_default())
    }

    async fn covering(
        &self,
        family: ColumnFamilyId,
        prefixes: Vec<Vec<u8>>,
        numbers: Arc<[u128]>,
    ) -> Result<Vec<Vec<KeyValue>>> {
        let ranges = prefixes.into_iter().map(numbered_keys).collect();
        self.read(family, ranges, Rows::Covering(numbers)).await
    }

    /// Estimates the size from the indexes of the table files.
    async fn bytes(&self, family: ColumnFamilyId, (from, to): KeyRange) -> Result<u64> {
        let version = Arc::clone(&self.version);
        run_blocking(move || {
            let db = version.snapshot.db();
            let handle = version.info.family(db, family)?;
            Ok(db.get_approximate_sizes_cf(handle, &[Range::new(&from, &to)]).iter().sum())
        })
        .await
    }
}

impl Version {
    /// Reads ranges with one iterator, since creating an iterator costs more than moving it. It
    /// stops before the first range that is beyond its reach. It also returns its work, as a
    /// number of seeks.
    fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: &[KeyRange],
        wanted: &Rows,
        reach: Reach,
    ) -> Result<(Vec<Vec<KeyValue>>, usize)> {
        let family = self.info.family(self.snapshot.db(), family)?;
        let mut options = reach.options(ranges);
        options.fill_cache(!matches!(wanted, Rows::First(_)));
        let iterator = self.snapshot.get().raw_iterator_cf_opt(family, options);
        let mut reader = RangeReader::new(iterator, reach, self.info.reads.check);
        let mut found = Vec::with_capacity(ranges.len());
        for range in ranges {
            let rows = match wanted {
                Rows::All => reader.rows(range, usize::MAX),
                Rows::First(limit) => reader.rows(range, *limit),
                Rows::Covering(numbers) => reader.covering(range, numbers),
            };
            match rows {
                Ok(rows) => found.push(rows),
                Err(Stop::OutOfReach) => break,
                Err(Stop::OverBudget(reason)) => {
                    return Err(DiskError::new(
                        ErrorKind::OverBudget,
                        &self.info.dir,
                        "scan",
                        reason,
                    ));
                }
                Err(Stop::Failed(error)) => return Err(self.info.error("scan", &error)),
            }
        }
        Ok((found, reader.work_in_seeks()))
    }
}

/// The folder, family names and shared state of one database, with which its operations look up
/// families and describe errors.
pub(super) struct DatabaseInfo {
    pub(super) dir: String,
    pub(super) names: &'static [&'static str],
    pub(super) open_snapshots: OpenSnapshots,
    pub(super) reads: Reads,
}

impl DatabaseInfo {
    pub(super) fn family<'a>(
        &self,
        db: &'a DB,
        family: ColumnFamilyId,
    ) -> Result<&'a ColumnFamily> {
        self.names.get(family).and_then(|name| db.cf_handle(name)).ok_or_else(|| {
            let reason = format!("family {family} of {}", self.names.len());
            DiskError::new(ErrorKind::Io, &self.dir, "find family", reason)
        })
    }

    pub(super) fn encode(&self, db: &DB, batch: &Batch) -> Result<WriteBatch> {
        let mut out = WriteBatch::default();
        for op in &batch.ops {
            match op {
                Op::Put(family, key, value) => out.put_cf(self.family(db, *family)?, key, value),
                Op::Delete(family, key) => out.delete_cf(self.family(db, *family)?, key),
                Op::DeleteRange(family, from, to) => {
                    let family = self.family(db, *family)?;
                    // RocksDB rejects a range that ends before it starts.
                    if from < to {
                        out.delete_range_cf(family, from, to);
                    }
                }
            }
        }
        Ok(out)
    }

    pub(super) fn put(&self, db: &DB, batch: &Batch) -> Result<()> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        db.write_opt(self.encode(db, batch)?, &options)
            .map_err(|error| self.error("write batch", &error))
    }

    pub(super) fn flush(&self, db: &DB) -> Result<()> {
        let families: Vec<&ColumnFamily> =
            (0..self.names.len()).map(|family| self.family(db, family)).collect::<Result<_>>()?;
        db.flush_cfs_opt(&families, &FlushOptions::default())
            .map_err(|error| self.error("flush", &error))
    }

    pub(super) fn error(&self, doing: &'static str, error: &rocksdb::Error) -> DiskError {
        let mut reason = error.to_string();
        if reason.contains("read only mode") {
            reason = "the database is read-only, since the disk was full when it was opened".into();
        }
        let kind = match error.kind() {
            rocksdb::ErrorKind::Corruption => ErrorKind::Corrupt,
            _ if reason.contains("No space left") => ErrorKind::Full,
            _ if reason.contains("lock hold by") || reason.contains("While lock file") => {
                ErrorKind::Locked
            }
            _ => ErrorKind::Io,
        };
        DiskError::new(kind, &self.dir, doing, reason)
    }
}
