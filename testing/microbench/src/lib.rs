//! What the programs in `bin` share: a store in a folder, and an edge's part in writing to it.
//!
//! These programs call the product's crates directly. They are ordinary binaries, so that they
//! share the optimised build with the node.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use futures::future::try_join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_bench::folder::Sizes;
use tributary_journal::DataDir;
use tributary_journal::disk::real::{self, RealDisk};
use tributary_model::DeltaSet;
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId, Shutdown,
};
use tributary_raft::ReplicatedStore;
use tributary_store::{Options, StoreHandle};
use xxhash_rust::xxh3::xxh3_128;

pub const PRODUCER: ProducerId = ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) };

/// The time without changes on disk after which RocksDB counts as idle.
const QUIET: Duration = Duration::from_secs(5);
/// The longest wait for RocksDB to become idle.
const AT_MOST: Duration = Duration::from_secs(600);

/// A store as the node has it.
pub struct Running {
    pub disk: RealDisk,
    pub handle: StoreHandle,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    _home: DataDir,
}

impl Running {
    pub async fn open(folder: &Path) -> anyhow::Result<Self> {
        let disk = RealDisk::open(folder.join("data"), real::Options::default())?;
        let home = DataDir::take(&disk).await?;
        let (store, handle) = ReplicatedStore::open_alone(&disk, Options::default()).await?;
        let (stop, stopped) = Shutdown::channel();
        Ok(Running { disk, handle, stop, task: tokio::spawn(store.run(stopped)), _home: home })
    }

    /// Stops the store once it is idle, and returns the size of the folder.
    pub async fn stop(self, folder: &Path) -> anyhow::Result<Sizes> {
        let began = Instant::now();
        let mut last = Sizes::of(folder)?;
        let mut unchanged_since = Instant::now();
        while unchanged_since.elapsed() < QUIET && began.elapsed() < AT_MOST {
            tokio::time::sleep(QUIET / 10).await;
            let now = Sizes::of(folder)?;
            if now != last {
                (last, unchanged_since) = (now, Instant::now());
            }
        }
        self.stop.send_replace(true);
        self.task.await.context("the store did not end in peace")?;
        drop((self.handle, self.disk));
        Sizes::of(folder)
    }
}

pub struct BatchSender<'a> {
    store: &'a StoreHandle,
    pub seqs: Vec<Seq>,
    pub bytes: u64,
}

impl<'a> BatchSender<'a> {
    pub fn new(store: &'a StoreHandle) -> Self {
        BatchSender { store, seqs: vec![Seq(0); store.shards().into()], bytes: 0 }
    }

    /// Sends each shard its part, and waits until all have acknowledged it.
    pub async fn propose(
        &mut self,
        by_shard: impl IntoIterator<Item = (&u16, &DeltaSet)>,
        watermark_ms: i64,
    ) -> anyhow::Result<()> {
        let mut proposals = Vec::new();
        for (shard, part) in by_shard {
            let payload = Bytes::from(part.encode());
            self.bytes += payload.len() as u64;
            let seq = &mut self.seqs[usize::from(*shard)];
            *seq = seq.next();
            let shard = ShardId(*shard);
            let digest = Digest(xxh3_128(&payload));
            let batch =
                DeltaBatch { producer: PRODUCER, shard, seq: *seq, digest, watermark_ms, payload };
            proposals.push(self.store.propose(shard, ProducerMessage::Batch(batch)));
        }
        let answers = try_join_all(proposals).await?;
        anyhow::ensure!(answers.iter().all(|a| *a == Ack::Applied), "answered: {answers:?}");
        Ok(())
    }
}
