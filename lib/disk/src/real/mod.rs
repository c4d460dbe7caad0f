//! The real disk: files of the operating system, and RocksDB for families.
//!
//! Blocking calls run on the blocking threads of the runtime, with one switch of threads for each
//! call. Only short reads of rows that RocksDB has in memory stay on their caller's thread.
//! Operations on one file run one after another. An operation that has started is completed even if
//! its caller is dropped, so the next one finds it done.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use engine::Engine;
use options::Reads;
pub use options::{BlockingRead, CheckRead, Options};
use tributary_runtime::NamedBudget;

use super::{ColumnFamilies, Disk, DiskError, ErrorKind, Result};

mod engine;
mod families;
mod file;
mod files;
mod manifest;
mod open_snapshots;
mod options;
mod range_reader;
mod sizes;
mod snapshot;
mod sys;

#[derive(Clone)]
pub struct RealDisk {
    root: Arc<Path>,
    engine: Arc<Engine>,
}

impl RealDisk {
    /// Opens the disk, and creates its root folder if it is missing. This takes no lock: use
    /// [`Files::lock`](super::Files::lock) to exclude other processes.
    pub fn open(root: PathBuf, options: Options) -> Result<Self> {
        let name = root.display().to_string();
        if root.is_file() {
            return Err(DiskError::new(ErrorKind::Io, &name, "make folder", "it is a file"));
        }
        fs::create_dir_all(&root).map_err(|error| DiskError::io(&name, "make folder", &error))?;
        let root =
            root.canonicalize().map_err(|error| DiskError::io(&name, "find folder", &error))?;
        if let Some(above) = root.parent() {
            files::sync_folder(above)
                .map_err(|error| DiskError::io(&name, "sync folder above", &error))?;
        }
        let engine = Engine::new(options)
            .map_err(|error| DiskError::new(ErrorKind::Io, &name, "set up rocksdb", error))?;
        Ok(RealDisk { root: root.into(), engine: Arc::new(engine) })
    }

    /// The memory that RocksDB's block cache has in use, in bytes.
    pub fn block_cache_bytes(&self) -> usize {
        self.engine.cache.get_usage()
    }

    /// The memory of the rows that RocksDB has not flushed yet, in bytes.
    pub fn write_buffer_bytes(&self) -> usize {
        self.engine.buffers.get_usage()
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![self.engine.reads.running.named("disk_reads")]
    }

    /// The absolute path of a path on this disk.
    pub fn resolve(&self, path: &str) -> Result<PathBuf> {
        resolve(&self.root, path)
    }
}

fn resolve(root: &Path, path: &str) -> Result<PathBuf> {
    let mut full = root.to_path_buf();
    for part in path.split('/').filter(|part| !part.is_empty()) {
        if matches!(part, "." | "..") {
            let reason = "a path goes down only, without . and ..";
            return Err(DiskError::new(ErrorKind::Io, path, "find", reason));
        }
        full.push(part);
    }
    Ok(full)
}

#[async_trait]
impl Disk for RealDisk {
    async fn families(
        &self,
        dir: &str,
        names: &'static [&'static str],
    ) -> Result<Arc<dyn ColumnFamilies>> {
        let full = self.resolve(dir)?;
        let root = Arc::clone(&self.root);
        let engine = Arc::clone(&self.engine);
        let dir = dir.to_owned();
        let opened = run_blocking(move || {
            let db = families::open(&engine, &root, &dir, names)?;
            // RocksDB syncs its own folder, but not the folders above, which hold its name.
            for above in full.ancestors().skip(1).take_while(|above| above.starts_with(&root)) {
                files::sync_folder(above)
                    .map_err(|error| DiskError::io(&dir, "sync folder above", &error))?;
            }
            Ok(db)
        })
        .await?;
        Ok(Arc::new(opened))
    }
}

/// Runs a blocking function on a blocking thread.
async fn run_blocking<T: Send + 'static>(
    act: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    match tokio::task::spawn_blocking(act).await {
        Ok(answer) => answer,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        Err(error) => Err(DiskError::new(ErrorKind::Io, "disk", "wait for a thread", error)),
    }
}

/// Runs a read on a blocking thread, once the disk has a free slot for reads, and wrapped in
/// [`Options::wrap_read`].
async fn run_read<T: Send + 'static>(
    reads: &Reads,
    read: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (send, receive) = std::sync::mpsc::channel();
    let permit = reads.running.acquire(1).await;
    let wrapped = (reads.wrap)(Box::new(move || {
        let _permit = permit;
        // The receiver is there until the read has ended.
        let _ = send.send(read());
    }));
    run_blocking(move || {
        wrapped();
        receive.recv().map_err(|error| DiskError::new(ErrorKind::Io, "disk", "read", error))
    })
    .await?
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use bytes::Bytes;

    use super::*;
    use crate::{ARCHIVE_FAMILY, Batch, Files};

    const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

    /// Prints the times without checking them, since they depend on the machine. Checks only the
    /// number of files.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn many_databases_cost_little() {
        let dir = tempfile::tempdir().unwrap();
        for round in 0..2 {
            let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
            let start = Instant::now();
            let opening: Vec<_> = (0..16)
                .map(|n| {
                    let disk = disk.clone();
                    tokio::spawn(async move { disk.families(&format!("s/{n}/db"), &NAMES).await })
                })
                .collect();
            let mut databases = Vec::new();
            for opened in opening {
                databases.push(opened.await.unwrap().unwrap());
            }
            println!("round {round}: opened in {:?}", start.elapsed());
            for families in &databases {
                let mut batch = Batch::default();
                for family in 0..6 {
                    batch.put(family, "key", "value");
                }
                families.write(batch).await.unwrap();
                families.flush().await.unwrap();
            }
            println!("with one flush each {:?}", start.elapsed());
        }
        let names = std::fs::read_dir(dir.path().join("s/0/db")).unwrap().count();
        assert!(names < 40, "{names} files in one database");
    }

    #[tokio::test]
    async fn ranges_in_any_order_have_the_same_rows_from_the_disk_and_from_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let key = |number: u32| number.to_be_bytes().to_vec();
        let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
        let families = disk.families("db", &NAMES).await.unwrap();
        let mut stored = std::collections::BTreeMap::new();
        // The three tables overlap, and have more bytes than a read copies on its own thread.
        for table in 0..3 {
            let mut batch = Batch::default();
            for number in (table..6000).step_by(5) {
                let value = vec![number as u8; number as usize * 37 % 1500];
                batch.put(0, key(number), value.clone());
                stored.insert(key(number), value);
            }
            families.write(batch).await.unwrap();
            families.flush().await.unwrap();
        }
        let neighbours = (0..3100).map(|at| (2 * at, 2 * at + 2));
        let with_gaps = (0..70).map(|at| (at * at, at * at + 3));
        let overlapping = (0..500).map(|at| (at, at + 7));
        let descending = (0..500).rev().map(|at| (13 * at, 13 * at + at % 9));
        let lists: [Vec<_>; 4] = [
            with_gaps.collect(),
            descending.collect(),
            overlapping.collect(),
            neighbours.collect(),
        ];
        let snapshot = families.snapshot();
        for list in lists.iter().chain(&lists) {
            let ranges: Vec<_> = list.iter().map(|(from, to)| (key(*from), key(*to))).collect();
            let stored_rows = |(from, to): &(Vec<u8>, Vec<u8>)| {
                let rows = stored.range(from.clone()..to.clone());
                rows.map(|(key, value)| (key.clone().into(), value.clone().into()))
                    .collect::<Vec<_>>()
            };
            let expected: Vec<Vec<(Bytes, Bytes)>> = ranges.iter().map(stored_rows).collect();
            assert!(snapshot.scan(0, ranges).await.unwrap() == expected);
        }
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it finds the open files in /proc")]
    async fn reading_all_rows_once_leaves_no_blocks_in_the_cache_and_few_files_open() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
        let families = disk.families("db", &[ARCHIVE_FAMILY]).await.unwrap();
        for table in 0..100_u8 {
            let mut batch = Batch::default();
            batch.put(0, [table], vec![table; 100_000]);
            families.write(batch).await.unwrap();
            families.flush().await.unwrap();
        }
        // RocksDB keeps the first files that it writes open for good.
        drop(families);
        let families = disk.families("db", &[ARCHIVE_FAMILY]).await.unwrap();
        let open_tables = || {
            let links = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            let files = links.filter_map(|link| link.path().read_link().ok());
            files
                .filter(|file| {
                    file.starts_with(dir.path()) && file.extension() == Some("sst".as_ref())
                })
                .count()
        };
        let read_all =
            async || families.snapshot().page(0, (vec![], vec![255]), 999).await.unwrap();
        for _ in 0..2 {
            assert_eq!(read_all().await.len(), 100);
            assert_eq!(open_tables(), 100);
            families.close_idle_files().await.unwrap();
            assert!(open_tables() < 20, "{}", open_tables());
        }
        assert!(disk.block_cache_bytes() < 1 << 20, "{}", disk.block_cache_bytes());
    }

    #[tokio::test]
    async fn a_failed_replacement_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
        disk.create_dir("taken/by").await.unwrap();
        disk.replace("taken", Bytes::from_static(b"a folder is there")).await.unwrap_err();
        assert_eq!(disk.list("").await.unwrap(), ["taken"]);
    }

    #[tokio::test]
    async fn a_cancelled_call_is_completed_before_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(dir.path().to_owned(), Options::default()).unwrap();
        for round in 0..50 {
            let file = disk.open(&format!("f{round}")).await.unwrap();
            {
                let mut append = file.append_sync(Bytes::from(vec![1; 100_000]));
                let mut context = std::task::Context::from_waker(std::task::Waker::noop());
                let _ = append.as_mut().poll(&mut context);
            }
            file.truncate(0).await.unwrap();
            file.append(Bytes::from_static(b"mine")).await.unwrap();
            assert_eq!(&file.read_at(0, 9).await.unwrap()[..], b"mine");
        }
    }
}
