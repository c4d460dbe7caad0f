//! What the programs in `bin` share: a store in a folder, and an edge's part in writing to it.
//!
//! These programs call the product's crates directly. They are ordinary binaries, so that they
//! share the optimised build with the node.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use futures::future::try_join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tributary_bench::folder::Sizes;
use tributary_disk::DataDir;
use tributary_disk::real::{self, RealDisk};
use tributary_metadata::Settings;
use tributary_model::Tenant;
use tributary_proto::{
    Ack, BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_raft::{CoreOptions, DeletionTime, LinkedCore, ReplicatedStore};
use tributary_runtime::{ClusterClock, Shutdown, SystemClock};
use tributary_store::{Options, SetRetention, ShardCommand, StoreHandle};
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_128;

/// The time without changes on disk after which RocksDB counts as idle.
const QUIET: Duration = Duration::from_secs(5);
/// The longest wait for RocksDB to become idle, or for a shard to accept a message.
const AT_MOST: Duration = Duration::from_secs(600);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// A store as the node has it.
pub struct Running {
    pub disk: RealDisk,
    pub handle: StoreHandle,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    _home: DataDir,
}

impl Running {
    pub async fn open(folder: &Path, options: Options) -> anyhow::Result<Self> {
        let disk = RealDisk::open(folder.join("data"), real::Options::default())?;
        let home = DataDir::take(&disk).await?;
        let (store, handle) = if LinkedCore::has_started(&disk).await? {
            // The Raft groups of this folder have the id of its core as their only member.
            let disk = Arc::new(disk.clone());
            let core = LinkedCore::open(disk.clone(), CoreOptions::default(), None).await?;
            let node = core.join(ClusterClock::new(Arc::new(SystemClock))).await?;
            ReplicatedStore::open(disk, options, node).await?
        } else {
            ReplicatedStore::open_alone(&disk, options).await?
        };
        let (stop, stopped) = Shutdown::channel();
        Ok(Running { disk, handle, stop, task: tokio::spawn(store.run(stopped)), _home: home })
    }

    /// Waits until the files in the folder no longer change.
    pub async fn await_idle(&self, folder: &Path) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut last = Sizes::measure(folder)?;
        let mut unchanged_since = Instant::now();
        while unchanged_since.elapsed() < QUIET && began.elapsed() < AT_MOST {
            tokio::time::sleep(QUIET / 10).await;
            let now = Sizes::measure(folder)?;
            if now != last {
                last = now;
                unchanged_since = Instant::now();
            }
        }
        Ok(())
    }

    /// Stops the store once it is idle, and returns the size of the folder.
    pub async fn stop(self, folder: &Path) -> anyhow::Result<Sizes> {
        self.await_idle(folder).await?;
        self.stop.send_replace(true);
        self.task.await.context("the store did not end in peace")?;
        drop((self.handle, self.disk));
        Sizes::measure(folder)
    }
}

/// A producer that writes to a store in the same process.
pub struct BatchSender<'a> {
    store: &'a StoreHandle,
    producer: ProducerId,
    pub seqs: Vec<Seq>,
    pub bytes: u64,
}

impl<'a> BatchSender<'a> {
    /// `boot` has to differ from that of all earlier senders to this store.
    pub fn new(store: &'a StoreHandle, boot: u64) -> Self {
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId(boot.to_be_bytes()) };
        BatchSender { store, producer, seqs: vec![Seq(0); store.shards().into()], bytes: 0 }
    }

    /// Sends each shard its encoded batches, and waits until all have been acknowledged.
    pub async fn send(
        &mut self,
        by_shard: BTreeMap<u16, Vec<Vec<u8>>>,
        watermark: Timestamp,
    ) -> anyhow::Result<()> {
        let producer = self.producer;
        let watermark_ms = watermark.as_ms();
        let mut deliveries = Vec::new();
        for (shard, payloads) in by_shard {
            let last_seq = &mut self.seqs[usize::from(shard)];
            let shard = ShardId(shard);
            let mut messages = Vec::new();
            for payload in payloads.into_iter().map(Bytes::from) {
                self.bytes += payload.len() as u64;
                *last_seq = last_seq.next();
                let digest = Digest(xxh3_128(&payload));
                let batch =
                    DeltaBatch { producer, shard, seq: *last_seq, digest, watermark_ms, payload };
                messages.push(ProducerMessage::Batch(batch));
            }
            deliveries.push(deliver(self.store, shard, messages));
        }
        try_join_all(deliveries).await.map(drop)
    }

    pub async fn send_exemplars(&self, by_shard: BTreeMap<u16, Vec<u8>>) -> anyhow::Result<()> {
        let deliveries = by_shard.into_iter().map(|(shard, payload)| {
            let message =
                ProducerMessage::Exemplars { producer: self.producer, payload: payload.into() };
            deliver(self.store, ShardId(shard), vec![message])
        });
        try_join_all(deliveries).await.map(drop)
    }

    /// Tells all shards that nothing more follows, so that queries do not wait for this producer.
    pub async fn close(self) -> anyhow::Result<()> {
        let deliveries = self.seqs.iter().zip(0..).map(|(after, shard)| {
            let message = ProducerMessage::Close { producer: self.producer, after: *after };
            deliver(self.store, ShardId(shard), vec![message])
        });
        try_join_all(deliveries).await.map(drop)
    }
}

/// Expires the data of the default tenant as a core with the default settings does at this time.
pub async fn apply_default_retention(store: &StoreHandle, now: Timestamp) -> anyhow::Result<()> {
    let policy = Settings::default().retention.effective(Default::default());
    let cutoffs = tributary_control::cutoffs(&policy, DeletionTime::for_test(now));
    let command = SetRetention { tenant: Tenant::default().as_str().to_owned(), cutoffs };
    let deliveries =
        (0..store.shards()).map(|shard| deliver(store, ShardId(shard), vec![command.clone()]));
    try_join_all(deliveries).await.map(drop)
}

/// Proposes messages in order. Each is repeated while the shard is busy, as an edge would.
async fn deliver(
    store: &StoreHandle,
    shard: ShardId,
    messages: Vec<impl Into<ShardCommand> + Clone>,
) -> anyhow::Result<()> {
    for message in messages {
        let began = Instant::now();
        let ack = loop {
            match store.propose(shard, message.clone()).await {
                Err(error) if error.is_retryable() && began.elapsed() < AT_MOST => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                answer => break answer?,
            }
        };
        anyhow::ensure!(matches!(ack, Ack::Applied | Ack::Duplicate), "shard {shard}: {ack:?}");
    }
    Ok(())
}
