//! The store under test and its disk. This file adapts the store's interface for the histories.

use std::sync::Arc;

use tributary_disk::memory::{Fault, MemoryDisk, Operation};
use tributary_proto::{Ack, ProposeError, ShardId};
use tributary_runtime::testing::ManualClock;
use tributary_store::export::ExportError;
use tributary_store::{Options, StoreMetrics, View};
use tributary_time::Timestamp;
use tributary_wal::streams;

use crate::histories::history::edges::Proposal;
use crate::histories::history::{Crash, FaultKind, Trouble};
use crate::histories::names::SHARDS;
use crate::support::RunningStore;

pub(crate) enum Backend {
    Memory(MemoryDisk),
    #[cfg(feature = "rocksdb")]
    RocksDb(tempfile::TempDir),
}

pub(crate) struct Subject {
    backend: Backend,
    options: Options,
    life: Option<RunningStore>,
    /// The totals of the store's metrics from earlier starts.
    pub(crate) counted: Counted,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counted {
    pub(crate) commits: u64,
    pub(crate) checkpoints: u64,
    pub(crate) compactions: u64,
    pub(crate) reopened: u64,
}

impl Subject {
    pub(crate) async fn open(backend: Backend, head_bytes: usize) -> Result<Self, String> {
        // Segments of a few entries, so that the log is trimmed and copied forward.
        let log = streams::Options {
            segment_bytes: 256 << 10,
            max_bytes: 8 << 20,
            ..streams::Options::default()
        };
        // The cache is so small that it evicts entries all the time.
        let index_cache_bytes = SHARDS * (8 << 10);
        let options = Options {
            shards: SHARDS as u16,
            head_bytes,
            index_cache_bytes,
            log,
            ..Options::default()
        };
        let mut subject = Subject { backend, options, life: None, counted: Counted::default() };
        subject.begin().await?;
        Ok(subject)
    }

    /// Whether the disk supports injected faults and crashes.
    pub(crate) fn is_in_memory(&self) -> bool {
        self.memory_disk().is_some()
    }

    fn memory_disk(&self) -> Option<&MemoryDisk> {
        match &self.backend {
            Backend::Memory(disk) => Some(disk),
            #[cfg(feature = "rocksdb")]
            Backend::RocksDb(_) => None,
        }
    }

    pub(crate) async fn propose(&self, proposal: &Proposal) -> Result<Ack, ProposeError> {
        let clock = ManualClock::at(Timestamp::from_ms(proposal.came_ms));
        let handle = self.handle().with_clock(Arc::new(clock));
        match handle.propose(ShardId(proposal.shard as u16), proposal.entry.clone()).await {
            // The oracle checks the dropped samples by what the shard holds afterwards.
            Ok(Ack::AppliedInPart) => Ok(Ack::Applied),
            response => response,
        }
    }

    pub(crate) async fn checkpoint(&self) -> Result<(), ProposeError> {
        self.handle().checkpoint().await
    }

    pub(crate) fn view(&self, shard: usize) -> View {
        self.handle().views().remove(shard)
    }

    /// Exports all shards.
    pub(crate) async fn export(&self, name: &str) -> Result<(), ExportError> {
        let shards: Vec<_> = (0..SHARDS as u16).map(ShardId).collect();
        self.handle().export(name, &shards).await.map(drop)
    }

    pub(crate) async fn exports(&self) -> Result<Vec<String>, String> {
        let listed = self.handle().exports().await.map_err(|error| error.to_string())?;
        Ok(listed.into_iter().map(|(name, _)| name).collect())
    }

    pub(crate) async fn release(&self, name: &str) -> Result<(), ExportError> {
        self.handle().release(name).await
    }

    pub(crate) async fn import(
        &self,
        shard: usize,
        from: &Subject,
        name: &str,
    ) -> Result<(), ExportError> {
        self.handle().import(ShardId(shard as u16), from.handle(), name).await
    }

    pub(crate) async fn drop_shard(&self, shard: usize) -> Result<(), ExportError> {
        self.handle().drop_shard(ShardId(shard as u16)).await
    }

    /// Opens an empty store on the same kind of disk.
    pub(crate) async fn another(&self) -> Result<Subject, String> {
        let backend = match &self.backend {
            Backend::Memory(_) => Backend::Memory(MemoryDisk::new()),
            #[cfg(feature = "rocksdb")]
            Backend::RocksDb(_) => Backend::RocksDb(tempfile::tempdir().expect("a folder")),
        };
        Subject::open(backend, self.options.head_bytes).await
    }

    /// Stops the store and starts it again. All readers must be closed first.
    pub(crate) async fn restart(&mut self) -> Result<(), String> {
        self.end().await;
        self.begin().await
    }

    /// Crashes the disk. All operations fail from now on, until [`Subject::restart`].
    pub(crate) fn crash(&self, crash: Crash) {
        match self.memory_disk() {
            Some(disk) if crash.power => disk.crash(crash.seed),
            Some(disk) => disk.kill(crash.seed),
            None => {}
        }
    }

    pub(crate) fn trouble(&self, trouble: Trouble) {
        let Some(disk) = self.memory_disk() else { return };
        match trouble.what {
            FaultKind::NoSpace => disk.set_capacity(Some(0)),
            FaultKind::Fails { on, kind, after, times } => {
                let shard_dir = trouble.shard.map(|shard| format!("shards/{shard:05}"));
                let under = match on {
                    Operation::Write | Operation::Flush | Operation::Read => {
                        shard_dir.unwrap_or("shards/".into())
                    }
                    Operation::Name | Operation::Replace | Operation::SyncDir => {
                        shard_dir.unwrap_or("exports".into())
                    }
                    _ => "log".to_owned(),
                };
                disk.fail(Fault { on, under, after, times, kind });
            }
        }
    }

    pub(crate) fn heal(&self) {
        let Some(disk) = self.memory_disk() else { return };
        disk.clear_faults();
        disk.set_capacity(None);
    }

    pub(crate) async fn end(&mut self) {
        let Some(store) = self.life.take() else { return };
        self.counted.add(store.metrics());
        store.stop().await;
    }

    pub(crate) async fn begin(&mut self) -> Result<(), String> {
        let opened = match &mut self.backend {
            Backend::Memory(disk) => {
                *disk = disk.reopen();
                RunningStore::start(disk, self.options).await
            }
            #[cfg(feature = "rocksdb")]
            Backend::RocksDb(folder) => {
                RunningStore::start(&rocksdb::disk(folder)?, self.options).await
            }
        };
        self.life = Some(opened.map_err(|error| format!("it does not open: {error}"))?);
        Ok(())
    }

    fn handle(&self) -> &RunningStore {
        self.life.as_ref().expect("between a beginning and an end")
    }
}

impl Counted {
    fn add(&mut self, metrics: &StoreMetrics) {
        self.commits += metrics.commits.get();
        self.checkpoints += metrics.checkpoints.get();
        self.compactions += metrics.compactions.get();
        self.reopened += metrics.reopened.get();
    }
}

#[cfg(feature = "rocksdb")]
mod rocksdb {
    use tributary_disk::real::{Options, RealDisk};

    /// Opens a disk whose memtables are so small that RocksDB also flushes by itself.
    pub(super) fn disk(folder: &tempfile::TempDir) -> Result<RealDisk, String> {
        let options = Options { memtable_bytes: 64 << 10, ..Options::default() };
        let disk = RealDisk::open(folder.path().to_owned(), options);
        disk.map_err(|error| format!("the folder does not open: {error}"))
    }
}
