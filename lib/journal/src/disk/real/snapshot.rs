//! Snapshots of a RocksDB database.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use rocksdb::{
    ColumnFamily, DB, DBRawIterator, FlushOptions, Range, ReadOptions, WriteBatch, WriteOptions,
};

use super::open_snapshots::OpenSnapshots;
use super::sys::OwnedSnapshot;
use super::{Reads, run_blocking, run_read};
use crate::disk::{
    Batch, ColumnFamilyId, DiskError, ErrorKind, KeyRange, KeyValue, Op, Result, Snapshot,
};

pub(super) struct RealSnapshot {
    version: Arc<Version>,
}

struct Version {
    snapshot: OwnedSnapshot,
    info: Arc<DatabaseInfo>,
    /// The value from `OpenSnapshots::open`.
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
}

#[async_trait]
impl Snapshot for RealSnapshot {
    async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> Result<Vec<Vec<KeyValue>>> {
        let version = Arc::clone(&self.version);
        run_read(&self.version.info.reads, move || version.scan(family, &ranges, usize::MAX)).await
    }

    async fn page(
        &self,
        family: ColumnFamilyId,
        range: KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        let version = Arc::clone(&self.version);
        let rows =
            run_read(&self.version.info.reads, move || version.scan(family, &[range], limit))
                .await?;
        Ok(rows.into_iter().flatten().collect())
    }

    async fn firsts(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> Result<Vec<Option<KeyValue>>> {
        let version = Arc::clone(&self.version);
        let rows =
            run_read(&self.version.info.reads, move || version.scan(family, &ranges, 1)).await?;
        Ok(rows.into_iter().map(|mut rows| rows.pop()).collect())
    }

    /// Estimates the size from the indexes of the table files.
    async fn bytes(&self, family: ColumnFamilyId, (from, to): KeyRange) -> Result<u64> {
        let version = Arc::clone(&self.version);
        run_blocking(move || {
            let db = version.snapshot.db();
            let of = version.info.family(db, family)?;
            Ok(db.get_approximate_sizes_cf(of, &[Range::new(&from, &to)]).iter().sum())
        })
        .await
    }
}

impl Version {
    /// Reads all ranges with one iterator, since creating an iterator costs more than moving it.
    fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: &[KeyRange],
        limit: usize,
    ) -> Result<Vec<Vec<KeyValue>>> {
        let family = self.info.family(self.snapshot.db(), family)?;
        let mut options = ReadOptions::default();
        if let Some((least, _)) = ranges.iter().min() {
            options.set_iterate_lower_bound(least.clone());
        }
        if let Some(most) = ranges.iter().map(|(_, to)| to).max() {
            options.set_iterate_upper_bound(most.clone());
        }
        let mut iterator = self.snapshot.get().raw_iterator_cf_opt(family, options);
        ranges.iter().map(|range| self.rows(&mut iterator, range, limit)).collect()
    }

    fn rows(
        &self,
        iterator: &mut DBRawIterator<'_>,
        (from, to): &KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        let info = &self.info;
        let refused = |reason| DiskError::new(ErrorKind::OverBudget, &info.dir, "scan", reason);
        let mut buffer = RowBuffer::default();
        if from < to && limit > 0 {
            iterator.seek(from);
            while let Some((key, value)) = iterator.item().filter(|(key, _)| *key < to.as_slice()) {
                if let Some(bytes) = buffer.growth_for(key.len() + value.len()) {
                    (info.reads.check)(bytes).map_err(refused)?;
                }
                buffer.push(key, value);
                if buffer.ends.len() == limit {
                    break;
                }
                iterator.next();
            }
            iterator.status().map_err(|error| info.error("scan", &error))?;
        }
        Ok(buffer.rows())
    }
}

/// The rows of one range in a single buffer. This takes two allocations in all, not two for each
/// row.
#[derive(Default)]
struct RowBuffer {
    bytes: Vec<u8>,
    ends: Vec<(usize, usize)>,
}

impl RowBuffer {
    /// The bytes that the buffer allocates for a row of this size. `None` if it has room.
    fn growth_for(&self, row_bytes: usize) -> Option<usize> {
        let capacity = self.bytes.capacity();
        (self.bytes.len() + row_bytes > capacity).then_some(capacity.max(row_bytes))
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.ends.push((key_end, self.bytes.len()));
    }

    fn rows(self) -> Vec<KeyValue> {
        let bytes = Bytes::from(self.bytes);
        let mut at = 0;
        let row = |(key_end, end): (usize, usize)| {
            let row = (bytes.slice(at..key_end), bytes.slice(key_end..end));
            at = end;
            row
        };
        self.ends.into_iter().map(row).collect()
    }
}

/// Identifies the database in lookups and errors.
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
        let reason = error.to_string();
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
