//! Ordered families in one RocksDB database.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{ColumnFamilyDescriptor, CompactOptions, DB, DEFAULT_COLUMN_FAMILY_NAME, LiveFile};
use tracing::warn;

use super::engine::Engine;
use super::open_snapshots::{OpenSnapshots, key_before};
use super::snapshot::{DatabaseInfo, RealSnapshot};
use super::sys::set_max_open_files;
use super::{manifest, resolve, run_blocking};
use crate::{Batch, ColumnFamilies, DeletedRange, DiskError, ErrorKind, Op, Result, Snapshot};

pub(super) struct RealColumnFamilies {
    db: Arc<DB>,
    info: Arc<DatabaseInfo>,
    /// The root folder of the disk.
    root: Arc<Path>,
    open_files: i32,
    is_read_only: bool,
}

/// The least number of open files that RocksDB can be given.
const FEWEST_OPEN_FILES: i32 = 20;

pub(super) fn open(
    engine: &Engine,
    root: &Arc<Path>,
    dir: &str,
    names: &'static [&'static str],
) -> Result<RealColumnFamilies> {
    let full = &resolve(root, dir)?;
    std::fs::create_dir_all(full).map_err(|error| DiskError::io(dir, "make folder", &error))?;
    let info = DatabaseInfo {
        dir: dir.to_owned(),
        names,
        open_snapshots: OpenSnapshots::default(),
        reads: engine.reads.clone(),
    };
    manifest::cut_torn_end(dir, full)?;
    if engine.is_open_read_only(full) {
        let reason = "queries still use the read-only database";
        return Err(DiskError::new(ErrorKind::Locked, dir, "open families", reason));
    }
    // RocksDB always opens the default family. Without options here it would get larger buffers.
    let families = || {
        let all_names = [DEFAULT_COLUMN_FAMILY_NAME].iter().chain(names);
        all_names.map(|name| ColumnFamilyDescriptor::new(*name, engine.family(name)))
    };
    let options = engine.database(dir);
    let opened = DB::open_cf_descriptors(&options, full, families());
    let is_read_only = opened.is_err();
    let db = match opened.map_err(|error| info.error("open families", &error)) {
        Ok(db) => Arc::new(db),
        // Opening for writes needs space for a new manifest.
        Err(error) if error.kind == ErrorKind::Full => {
            let opened = DB::open_cf_descriptors_read_only(&options, full, families(), false);
            let db = Arc::new(opened.map_err(|_| error)?);
            warn!(dir, "the disk is full, so the database is read-only until there is space");
            engine.opened_read_only(full, &db);
            db
        }
        // The folder exists, so CURRENT or MANIFEST names a missing file.
        Err(error) if error.reason.contains("No such file") => {
            return Err(DiskError { kind: ErrorKind::Corrupt, ..error });
        }
        Err(error) => return Err(error),
    };
    engine.opened(&db);
    let open_files = engine.options.open_files;
    let root = Arc::clone(root);
    Ok(RealColumnFamilies { db, info: Arc::new(info), root, open_files, is_read_only })
}

/// Removes the file with RocksDB's options when the database is closed. It takes 50 KB for each
/// database, and this code sets all options anyway.
impl Drop for RealColumnFamilies {
    fn drop(&mut self) {
        let Ok(dir) = resolve(&self.root, &self.info.dir) else { return };
        for file in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            if file.file_name().as_encoded_bytes().starts_with(b"OPTIONS-") {
                // RocksDB writes the file again when the database is opened.
                drop(std::fs::remove_file(file.path()));
            }
        }
    }
}

#[async_trait]
impl ColumnFamilies for RealColumnFamilies {
    async fn write(&self, batch: Batch) -> Result<()> {
        let db = Arc::clone(&self.db);
        let info = Arc::clone(&self.info);
        run_blocking(move || {
            info.put(&db, &batch)?;
            if batch.ops.iter().any(|op| matches!(op, Op::DeleteRange(..))) {
                info.open_snapshots.note_delete();
            }
            Ok(())
        })
        .await
    }

    async fn flush(&self) -> Result<()> {
        let db = Arc::clone(&self.db);
        let info = Arc::clone(&self.info);
        run_blocking(move || info.flush(&db)).await
    }

    async fn reclaim(&self, deleted: DeletedRange) -> Result<bool> {
        let db = Arc::clone(&self.db);
        let info = Arc::clone(&self.info);
        let DeletedRange { family: family_id, range: (from, to), is_for_good } = deleted;
        run_blocking(move || {
            let family = info.family(&db, family_id)?;
            if info.open_snapshots.may_see_deleted() {
                return Ok(false);
            }
            // A table with both the delete and newer rows would overlap all tables between them,
            // and RocksDB would rewrite these.
            info.flush(&db)?;
            if is_for_good {
                // Delete the range again. The first delete may have been compacted into one of the
                // tables that are removed next, and would then be gone.
                let again = Op::DeleteRange(family_id, from.clone(), to.clone());
                info.put(&db, &Batch { ops: vec![again] })?;
                // Flush first: the removal of tables is durable at once, and must not be ahead of a
                // write that moved the rows elsewhere.
                info.flush(&db)?;
                db.delete_file_in_range_cf(family, from.clone(), key_before(&to))
                    .map_err(|error| info.error("remove tables", &error))?;
            }
            // The remaining deleted rows share tables with other rows. Compact these.
            let mut options = CompactOptions::default();
            options.set_exclusive_manual_compaction(false);
            db.compact_range_cf_opt(family, Some(&from), Some(&to), &options);
            let tables = db.live_files().map_err(|error| info.error("list tables", &error))?;
            Ok(is_compacted(&tables, info.names[family_id], &from, &to))
        })
        .await
    }

    fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    async fn close_idle_files(&self) -> Result<()> {
        let db = Arc::clone(&self.db);
        let open_files = self.open_files;
        let closed = run_blocking(move || {
            Ok(set_max_open_files(&db, FEWEST_OPEN_FILES).and(set_max_open_files(&db, open_files)))
        });
        closed
            .await?
            .map_err(|reason| DiskError::new(ErrorKind::Io, &self.info.dir, "close files", reason))
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(RealSnapshot::take(&self.db, &self.info))
    }

    /// Exports the rows as a RocksDB checkpoint, which links the table files, since they never
    /// change, and copies the rest.
    async fn export(&self, dir: &str) -> Result<()> {
        let db = Arc::clone(&self.db);
        let info = Arc::clone(&self.info);
        let full = resolve(&self.root, dir)?;
        run_blocking(move || {
            let exported = Checkpoint::new(&*db).and_then(|new| new.create_checkpoint(&full));
            exported.map_err(|error| info.error("export", &error))
        })
        .await
    }
}

/// Whether a manual compaction of a key range has succeeded, which RocksDB's C interface does not
/// tell. It leaves all tables of the range in one level below the first.
fn is_compacted(tables: &[LiveFile], family: &str, from: &[u8], to: &[u8]) -> bool {
    let overlaps = |table: &&LiveFile| {
        table.column_family_name == family
            && table.start_key.as_deref().is_some_and(|first| first < to)
            && table.end_key.as_deref().is_some_and(|last| last > from)
    };
    let levels: BTreeSet<_> = tables.iter().filter(overlaps).map(|table| table.level).collect();
    levels.len() <= 1 && !levels.contains(&0)
}
