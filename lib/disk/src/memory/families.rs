//! Ordered families of the in-memory disk.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;

use super::faults::Operation;
use super::tables::Tables;
use super::{DiskState, MemoryDisk, exported, refusal};
use crate::{
    Batch, ColumnFamilies, ColumnFamilyId, DiskError, ErrorKind, KeyRange, KeyValue, Op, Result,
    Snapshot, numbered_keys, numbers_after,
};

type Names = &'static [&'static str];

#[derive(Clone)]
pub(super) struct MemoryColumnFamilies {
    opened: Arc<OpenColumnFamilies>,
}

/// The state of open column families, which they share with their snapshots. The folder cannot be
/// opened again until the families and all snapshots are dropped.
struct OpenColumnFamilies {
    disk: MemoryDisk,
    dir: String,
    names: Names,
    tables: Arc<Mutex<Tables>>,
}

struct MemorySnapshot {
    opened: Arc<OpenColumnFamilies>,
    at: u64,
}

impl MemoryColumnFamilies {
    pub(super) async fn open(disk: &MemoryDisk, dir: &str, names: Names) -> Result<Self> {
        let tables = disk.act(Operation::Open, dir, |state| open(state, dir, names)).await?;
        let opened = OpenColumnFamilies { disk: disk.clone(), dir: dir.to_owned(), names, tables };
        Ok(MemoryColumnFamilies { opened: Arc::new(opened) })
    }
}

fn open(state: &mut DiskState, dir: &str, names: Names) -> Result<Arc<Mutex<Tables>>> {
    let refuse = |kind, reason: &str| Err(DiskError::new(kind, dir, "open families", reason));
    let folder = state.tree.make(dir)?;
    state.tree.make_path_durable(dir)?;
    exported::load(&mut state.tree, &folder, dir, names)?;
    let tables = Arc::clone(folder.lock().tables.get_or_insert_default());
    let mut inner = tables.lock();
    if inner.is_open {
        return refuse(ErrorKind::Locked, "already open");
    }
    if inner.is_torn {
        return refuse(ErrorKind::Corrupt, "a part of it was removed");
    }
    if let Some(name) = inner.names().find(|name| !names.contains(name)) {
        let reason = format!("family {name:?} is not in the list of names");
        return refuse(ErrorKind::Io, &reason);
    }
    inner.add_families(names);
    inner.is_open = true;
    drop(inner);
    let known = Arc::downgrade(&tables);
    if !state.tables.iter().any(|other| other.ptr_eq(&known)) {
        state.tables.push(known);
    }
    Ok(tables)
}

#[async_trait]
impl ColumnFamilies for MemoryColumnFamilies {
    async fn write(&self, batch: Batch) -> Result<()> {
        let OpenColumnFamilies { disk, dir, names, tables } = &*self.opened;
        disk.act_or_fail(Operation::Write, dir, |_, refused| {
            check_failures(tables, dir, refused)?;
            for op in &batch.ops {
                let (Op::Put(family, ..) | Op::Delete(family, _) | Op::DeleteRange(family, ..)) =
                    op;
                check(dir, names, *family)?;
            }
            tables.lock().write(names, batch);
            Ok(())
        })
        .await
    }

    async fn flush(&self) -> Result<()> {
        let OpenColumnFamilies { disk, dir, tables, .. } = &*self.opened;
        disk.act_or_fail(Operation::Flush, dir, |state, refused| {
            check_failures(tables, dir, refused)?;
            if !state.is_within_capacity() {
                return Err(refusal(ErrorKind::Full, Operation::Flush, dir));
            }
            tables.lock().flush();
            Ok(())
        })
        .await
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        let at = self.opened.tables.lock().snapshot();
        Arc::new(MemorySnapshot { opened: Arc::clone(&self.opened), at })
    }

    async fn export(&self, dir: &str) -> Result<()> {
        self.flush().await?;
        let tables = &self.opened.tables;
        let export = |state: &mut DiskState| {
            let files = exported::files(&tables.lock());
            let bytes: usize = files.iter().map(|(_, bytes)| bytes.len()).sum();
            if bytes as u64 > state.free_bytes() {
                return Err(refusal(ErrorKind::Full, Operation::Name, dir));
            }
            exported::store(&mut state.tree, dir, files)
        };
        self.opened.disk.act(Operation::Name, dir, export).await
    }
}

#[async_trait]
impl Snapshot for MemorySnapshot {
    async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> Result<Vec<Vec<KeyValue>>> {
        self.read(family, |tables, name| {
            ranges.iter().map(|range| tables.rows(name, self.at, range, usize::MAX)).collect()
        })
        .await
    }

    async fn page(
        &self,
        family: ColumnFamilyId,
        range: KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>> {
        self.read(family, |tables, name| tables.rows(name, self.at, &range, limit)).await
    }

    async fn covering(
        &self,
        family: ColumnFamilyId,
        prefixes: Vec<Vec<u8>>,
        numbers: Arc<[u128]>,
    ) -> Result<Vec<Vec<KeyValue>>> {
        let rows_under_prefix = |tables: &Tables, name, (prefix, end): KeyRange| {
            let mut rows = Vec::new();
            let mut left = &numbers[..];
            while let Some(number) = left.first() {
                let range = ([&prefix[..], &number.to_be_bytes()].concat(), end.clone());
                let Some(row) = tables.rows(name, self.at, &range, 1).pop() else { break };
                left = numbers_after(&row.0, left);
                rows.push(row);
            }
            rows
        };
        self.read(family, |tables, name| {
            prefixes
                .into_iter()
                .map(|prefix| rows_under_prefix(tables, name, numbered_keys(prefix)))
                .collect()
        })
        .await
    }
}

impl MemorySnapshot {
    async fn read<T: Send>(
        &self,
        family: ColumnFamilyId,
        read: impl FnOnce(&Tables, &'static str) -> T + Send,
    ) -> Result<T> {
        let OpenColumnFamilies { disk, dir, names, tables } = &*self.opened;
        disk.act(Operation::Read, dir, |_| {
            check(dir, names, family)?;
            Ok(read(&tables.lock(), names[family]))
        })
        .await
    }
}

/// Whether a flush at close would succeed. Its error cannot be reported.
fn can_flush(state: &mut DiskState, dir: &str) -> bool {
    state.faults.trigger(Operation::Flush, dir).is_none() && state.is_within_capacity()
}

/// Fails if this call has an injected error, or if an earlier flush or write failed. A full disk is
/// not remembered as a failure.
fn check_failures(tables: &Mutex<Tables>, dir: &str, refused: Option<DiskError>) -> Result<()> {
    let mut tables = tables.lock();
    if let Some(error) = refused {
        tables.has_failed |= error.kind != ErrorKind::Full;
        return Err(error);
    }
    if tables.has_failed {
        let reason = "a flush or a write failed before; open the families again";
        return Err(DiskError::new(ErrorKind::Io, dir, "use families", reason));
    }
    Ok(())
}

fn check(dir: &str, names: Names, family: ColumnFamilyId) -> Result<()> {
    if family < names.len() {
        return Ok(());
    }
    let reason = format!("family {family} of {}", names.len());
    Err(DiskError::new(ErrorKind::Io, dir, "find family", reason))
}

impl Drop for MemorySnapshot {
    fn drop(&mut self) {
        let OpenColumnFamilies { disk, tables, .. } = &*self.opened;
        disk.release(|_| tables.lock().release(self.at));
    }
}

impl Drop for OpenColumnFamilies {
    fn drop(&mut self) {
        self.disk.release(|state| {
            let can_flush = self.tables.lock().is_flushed() || can_flush(state, &self.dir);
            self.tables.lock().close(can_flush);
        });
    }
}
