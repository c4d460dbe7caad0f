//! A shard's RocksDB column families, which can be opened again after a disk error.
//!
//! Once a flush or a write has failed, the families reject all writes, even if the disk works
//! again. So they are closed, and opened as after a crash. What was not flushed may be lost then,
//! but none of it is missing from the log.
//!
//! A full disk is different: the next flush succeeds once there is space. But sometimes RocksDB
//! does not notice, and each flush returns the first error again. So after several such errors the
//! families are opened again too, once there is space for a small file. The same goes for families
//! that were opened read-only.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_disk::{
    Batch, ColumnFamilies, ColumnFamilyId, DeletedRange, Disk, DiskError, ErrorKind, KeyRange,
    KeyValue, Snapshot,
};

use crate::family;
use crate::shard::model::damage::Damage;

/// The bytes that are written to test whether the disk works again. They are about as many as
/// opening the column families writes.
const TEST_WRITE: &[u8] = &[0; 64 << 10];

pub(crate) struct Database {
    disk: Arc<dyn Disk>,
    dir: Arc<str>,
    /// The open RocksDB column families. `None` while the database is closed.
    families: Option<Arc<dyn ColumnFamilies>>,
    has_failed: bool,
    /// Number of writes and flushes that failed because the disk was full, since the last
    /// successful flush.
    full_errors: u32,
    pub(crate) damage: Damage,
}

/// Number of disk-full errors after which the database must be opened again.
const MAX_FULL_ERRORS: u32 = 3;

impl Database {
    pub(crate) async fn open(disk: Arc<dyn Disk>, dir: Arc<str>) -> tributary_disk::Result<Self> {
        let families = disk.families(&dir, family::NAMES).await?;
        let has_failed = families.is_read_only();
        let families = Some(families);
        let damage = Damage::default();
        Ok(Database { disk, dir, families, has_failed, full_errors: 0, damage })
    }

    pub(crate) fn dir(&self) -> &Arc<str> {
        &self.dir
    }

    /// Whether the database rejects writes until it has been opened again.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(crate) async fn write(&mut self, batch: Batch) -> tributary_disk::Result<()> {
        let written = self.families()?.write(batch).await;
        self.record(written)
    }

    pub(crate) async fn flush(&mut self) -> tributary_disk::Result<()> {
        let flushed = self.families()?.flush().await;
        self.record(flushed)?;
        self.full_errors = 0;
        Ok(())
    }

    /// Frees the disk space of a deleted range. Correctness does not depend on the result.
    pub(crate) async fn reclaim(&self, deleted: DeletedRange) -> tributary_disk::Result<bool> {
        self.families()?.reclaim(deleted).await
    }

    pub(crate) async fn close_idle_files(&self) -> tributary_disk::Result<()> {
        self.families()?.close_idle_files().await
    }

    /// Exports the database into the new folder `dir`. The database is flushed first, so this can
    /// fail as a flush does.
    pub(crate) async fn export(&mut self, dir: &str) -> tributary_disk::Result<()> {
        let exported = self.families()?.export(dir).await;
        self.record(exported)
    }

    pub(crate) fn snapshot(&self) -> Arc<dyn Snapshot> {
        match self.families() {
            Ok(families) => Arc::new(ReportingSnapshot {
                snapshot: families.snapshot(),
                damage: self.damage.clone(),
            }),
            Err(closed) => Arc::new(ClosedSnapshot(closed)),
        }
    }

    /// Closes the database to new queries. On an error the disk does not work yet, and the database
    /// stays open.
    pub(crate) async fn close(&mut self) -> tributary_disk::Result<()> {
        if self.is_closed() {
            return Ok(());
        }
        let path = format!("{}.probe", self.dir);
        self.disk.replace(&path, Bytes::from_static(TEST_WRITE)).await?;
        self.disk.remove(&path).await?;
        self.families = None;
        Ok(())
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.families.is_none()
    }

    /// Opens the database again. Fails while a query still uses the old one.
    pub(crate) async fn reopen(&mut self) -> tributary_disk::Result<()> {
        self.families = Some(self.disk.families(&self.dir, family::NAMES).await?);
        Ok(())
    }

    /// Allows writes again, after the caller has checked the reopened database. Fails if the disk
    /// was still too full.
    pub(crate) fn allow_writes(&mut self) -> tributary_disk::Result<()> {
        if self.families()?.is_read_only() {
            let reason = "the database is read-only until the disk has space";
            return Err(DiskError::new(ErrorKind::Full, &*self.dir, "open again", reason));
        }
        self.has_failed = false;
        self.full_errors = 0;
        Ok(())
    }

    fn families(&self) -> tributary_disk::Result<&dyn ColumnFamilies> {
        self.families.as_deref().ok_or_else(|| {
            let reason =
                "it is closed after a disk error until running queries have ended: ask again";
            DiskError::new(ErrorKind::Io, &*self.dir, "use", reason)
        })
    }

    fn record(&mut self, done: tributary_disk::Result<()>) -> tributary_disk::Result<()> {
        match done.as_ref().map_err(|error| error.kind) {
            Ok(()) => {}
            Err(ErrorKind::Full) => self.full_errors += 1,
            Err(_) => self.has_failed = true,
        }
        self.has_failed |= self.full_errors >= MAX_FULL_ERRORS;
        done.map_err(|error| self.damage.note(error))
    }
}

/// The snapshot of a closed database: every read returns an error.
struct ClosedSnapshot(DiskError);

#[async_trait]
impl Snapshot for ClosedSnapshot {
    async fn scan(
        &self,
        _: ColumnFamilyId,
        _: Vec<KeyRange>,
    ) -> tributary_disk::Result<Vec<Vec<KeyValue>>> {
        Err(self.0.clone())
    }

    async fn page(
        &self,
        _: ColumnFamilyId,
        _: KeyRange,
        _: usize,
    ) -> tributary_disk::Result<Vec<KeyValue>> {
        Err(self.0.clone())
    }

    async fn covering(
        &self,
        _: ColumnFamilyId,
        _: Vec<Vec<u8>>,
        _: Arc<[u128]>,
    ) -> tributary_disk::Result<Vec<Vec<KeyValue>>> {
        Err(self.0.clone())
    }
}

/// A snapshot that records damage found by its reads.
struct ReportingSnapshot {
    snapshot: Arc<dyn Snapshot>,
    damage: Damage,
}

#[async_trait]
impl Snapshot for ReportingSnapshot {
    async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> tributary_disk::Result<Vec<Vec<KeyValue>>> {
        self.snapshot.scan(family, ranges).await.map_err(|error| self.damage.note(error))
    }

    async fn page(
        &self,
        family: ColumnFamilyId,
        range: KeyRange,
        limit: usize,
    ) -> tributary_disk::Result<Vec<KeyValue>> {
        self.snapshot.page(family, range, limit).await.map_err(|error| self.damage.note(error))
    }

    async fn covering(
        &self,
        family: ColumnFamilyId,
        prefixes: Vec<Vec<u8>>,
        numbers: Arc<[u128]>,
    ) -> tributary_disk::Result<Vec<Vec<KeyValue>>> {
        let rows = self.snapshot.covering(family, prefixes, numbers).await;
        rows.map_err(|error| self.damage.note(error))
    }

    async fn bytes(&self, family: ColumnFamilyId, range: KeyRange) -> tributary_disk::Result<u64> {
        self.snapshot.bytes(family, range).await.map_err(|error| self.damage.note(error))
    }
}
