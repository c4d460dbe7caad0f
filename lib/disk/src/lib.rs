//! The interface to the disk. All data that survives a restart goes through it.
//!
//! It has two parts. **Files** can be appended to, synced, truncated, renamed, removed and linked;
//! the segment log uses them. **Column families** are ordered key-value tables, like RocksDB's
//! column families: atomic batches over several families, snapshots, deletes of ranges. Their
//! writes are durable only after a flush. The shards use them.
//!
//! ```text
//!            SegmentLog            Shard
//!                │                   │
//!              Files             ColumnFamilies     this interface
//!             ┌──┴───┐           ┌───┴────┐
//!           real   memory     RocksDB   memory
//! ```
//!
//! The in-memory disk has no threads. It keeps synced and unsynced data apart, and a simulated
//! crash loses or tears what was not synced. `conformance` runs the same tests on both disks.
//!
//! Paths are relative to the disk's root, with `/` between their parts. [`DataDir`] holds the lock
//! and the format version of a node's data folder.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;

#[cfg(test)]
mod conformance;
mod data_dir;
mod error;
#[cfg(feature = "testing")]
pub mod memory;
#[cfg(feature = "rocksdb")]
pub mod real;
#[cfg(all(feature = "testing", feature = "rocksdb"))]
pub mod rig;

pub use data_dir::{DataDir, DataDirError};
pub use error::{DiskError, ErrorKind};

pub type Result<T> = std::result::Result<T, DiskError>;

/// The disk of one node.
#[async_trait]
pub trait Disk: Files {
    /// Opens the column families with these names in the folder `dir`, and creates what is missing.
    /// The name of `dir` is durable afterwards.
    async fn families(
        &self,
        dir: &str,
        names: &'static [&'static str],
    ) -> Result<Arc<dyn ColumnFamilies>>;
}

#[async_trait]
pub trait Files: Send + Sync + 'static {
    /// Opens a file for appending and reading, and creates it if it is missing. A new file survives
    /// a crash only after a `sync` of the file and a `sync_dir` of its folder.
    async fn open(&self, path: &str) -> Result<Arc<dyn File>>;

    /// Reads a whole file, which should be small; `None` if it does not exist.
    async fn read(&self, path: &str) -> Result<Option<Bytes>>;

    /// Replaces a small file atomically: after a crash it has either the old or the new bytes. Once
    /// this returns, the new bytes are durable.
    async fn replace(&self, path: &str, bytes: Bytes) -> Result<()>;

    /// The sorted names in a folder. A missing folder counts as empty.
    async fn list(&self, dir: &str) -> Result<Vec<String>>;

    /// Creates a folder, with all missing folders above it. The names are durable only after a
    /// `sync_dir` of the folders that contain them.
    async fn create_dir(&self, dir: &str) -> Result<()>;
    /// Makes the names in a folder durable.
    async fn sync_dir(&self, dir: &str) -> Result<()>;
    async fn rename(&self, from: &str, to: &str) -> Result<()>;
    /// Removes a file. A missing file is not an error, so a removal can be repeated.
    async fn remove(&self, path: &str) -> Result<()>;
    /// Removes a folder with all its contents, including families. A missing folder is not an
    /// error. A crash may leave a part of the contents; rename the folder first if it has to vanish
    /// atomically.
    async fn remove_dir(&self, dir: &str) -> Result<()>;
    /// Creates a hard link.
    async fn link(&self, from: &str, to: &str) -> Result<()>;

    /// Locks `path` against all other processes until the guard is dropped or the process ends.
    async fn lock(&self, path: &str) -> Result<Box<dyn Lock>>;
}

/// A guard that holds a lock until it is dropped.
pub trait Lock: Send + Sync + fmt::Debug {}

#[async_trait]
pub trait File: Send + Sync {
    fn len(&self) -> u64;
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Appends `bytes`. After an error, any part of them may be at the end of the file.
    async fn append(&self, bytes: Bytes) -> Result<()>;
    /// Makes all appends and truncations so far durable. After an error, the bytes since the last
    /// successful sync may or may not be durable, and another sync does not change that.
    async fn sync(&self) -> Result<()>;
    async fn truncate(&self, len: u64) -> Result<()>;
    /// Appends and syncs in one step.
    async fn append_sync(&self, bytes: Bytes) -> Result<()> {
        self.append(bytes).await?;
        self.sync().await
    }
    /// Writes the bytes from `offset` on again, unchanged, so that the next sync covers them. This
    /// is for bytes that an earlier process may have failed to sync: Linux marks such pages as
    /// clean, and a sync alone would not write them.
    async fn rewrite(&self, offset: u64) -> Result<()>;
    /// Reads up to `len` bytes; fewer only at the end of the file.
    async fn read_at(&self, offset: u64, len: usize) -> Result<Bytes>;
}

/// Identifies a column family by its position in the list of names with which it was opened.
pub type ColumnFamilyId = usize;

/// The name of the column family whose rows are written once, in the order of their keys, and
/// deleted in ranges. RocksDB then has no reason to merge its files.
pub const ARCHIVE_FAMILY: &str = "archive";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put(ColumnFamilyId, Vec<u8>, Vec<u8>),
    Delete(ColumnFamilyId, Vec<u8>),
    /// Deletes all keys from the first (included) to the second (excluded).
    DeleteRange(ColumnFamilyId, Vec<u8>, Vec<u8>),
}

/// Writes that are applied atomically, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    pub ops: Vec<Op>,
}

impl Batch {
    pub fn put(
        &mut self,
        family: ColumnFamilyId,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) {
        self.ops.push(Op::Put(family, key.into(), value.into()));
    }

    pub fn delete(&mut self, family: ColumnFamilyId, key: impl Into<Vec<u8>>) {
        self.ops.push(Op::Delete(family, key.into()));
    }

    pub fn delete_range(
        &mut self,
        family: ColumnFamilyId,
        from: impl Into<Vec<u8>>,
        to: impl Into<Vec<u8>>,
    ) {
        self.ops.push(Op::DeleteRange(family, from.into(), to.into()));
    }

    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// The size of all keys and values, in bytes.
    pub fn bytes(&self) -> usize {
        self.ops
            .iter()
            .map(|op| match op {
                Op::Put(_, key, value) | Op::DeleteRange(_, key, value) => key.len() + value.len(),
                Op::Delete(_, key) => key.len(),
            })
            .sum()
    }
}

#[async_trait]
pub trait ColumnFamilies: Send + Sync + 'static {
    /// Applies a batch atomically, and makes it visible to new snapshots at once. It is not durable
    /// yet: a crash keeps only a prefix of the batches since the last `flush`, the same one in all
    /// families.
    async fn write(&self, batch: Batch) -> Result<()>;
    /// Makes all batches written so far durable. If this or a `write` fails for another reason than
    /// a full disk, all later writes and flushes fail until the families are opened again;
    /// unflushed batches may then be lost as in a crash. Reads keep working.
    async fn flush(&self) -> Result<()>;
    /// Whether the families are open only for reads, because the disk was too full to open them for
    /// writes. They have to be opened again once there is space.
    fn is_read_only(&self) -> bool {
        false
    }
    /// A view of the current rows that later writes do not change.
    fn snapshot(&self) -> Arc<dyn Snapshot>;
    /// Frees the disk space of deleted rows. Returns `false` if a snapshot still reads them, or if
    /// there was no free space to rewrite the rows beside them: call it again later. The default
    /// does nothing, for memory that frees them anyway.
    async fn reclaim(&self, _deleted: DeletedRange) -> Result<bool> {
        Ok(true)
    }
    /// Closes the files that reads have left open, each of which takes some memory. Later reads
    /// open them again.
    async fn close_idle_files(&self) -> Result<()> {
        Ok(())
    }
    /// Flushes, and writes a copy of all rows to the new folder `dir`, in files that never change.
    /// [`Disk::families`] can open a copy of that folder. The folder above `dir` has to exist. The
    /// files are durable; the name `dir` is not.
    async fn export(&self, dir: &str) -> Result<()>;
}

/// A range of keys, from the first (included) to the second (excluded).
pub type KeyRange = (Vec<u8>, Vec<u8>);
pub type KeyValue = (Bytes, Bytes);

/// A key range that was deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedRange {
    pub family: ColumnFamilyId,
    pub range: KeyRange,
    /// Whether no row will ever be written to this range again.
    pub is_for_good: bool,
}

#[async_trait]
pub trait Snapshot: Send + Sync {
    /// All rows of each range, in key order. There is no limit, so the caller has to choose small
    /// ranges.
    async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> Result<Vec<Vec<KeyValue>>>;
    /// Returns the first `limit` rows of a range. To continue, start after the last key. This is
    /// meant for rows that are read once, so they take no space in a cache.
    async fn page(
        &self,
        family: ColumnFamilyId,
        range: KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>>;
    /// Finds, under each prefix, the first row at or after each of `numbers`, which must ascend.
    /// The keys of these rows are a prefix and a number of 16 bytes. A row that several numbers
    /// find is returned once. So a row covers all numbers since that of the row before it: with
    /// rows at 10, 20 and 30, the numbers 3, 10 and 11 find the rows 10 and 20.
    async fn covering(
        &self,
        family: ColumnFamilyId,
        prefixes: Vec<Vec<u8>>,
        numbers: Arc<[u128]>,
    ) -> Result<Vec<Vec<KeyValue>>>;

    /// The approximate size of the rows in a range, in bytes.
    async fn bytes(&self, family: ColumnFamilyId, range: KeyRange) -> Result<u64> {
        let rows = self.scan(family, vec![range]).await?;
        Ok(rows.iter().flatten().map(|(key, value)| (key.len() + value.len()) as u64).sum())
    }
}

/// The range of the keys that consist of a prefix and a number of 16 bytes.
#[cfg(any(feature = "testing", feature = "rocksdb"))]
fn numbered_keys(prefix: Vec<u8>) -> KeyRange {
    let end = [&prefix[..], &[0xff; 17]].concat();
    (prefix, end)
}

/// The rest of the ascending `numbers` that the row with this key does not cover: those above the
/// number in its last 16 bytes.
#[cfg(any(feature = "testing", feature = "rocksdb"))]
fn numbers_after<'a>(key: &[u8], numbers: &'a [u128]) -> &'a [u128] {
    let covered = key.last_chunk().map_or(u128::MAX, |number| u128::from_be_bytes(*number));
    // The first number has found this row, whatever its key looks like.
    &numbers[numbers.partition_point(|number| *number <= covered).max(1)..]
}
