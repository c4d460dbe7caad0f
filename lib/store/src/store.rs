//! All shards of a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::warn;
use tributary_disk::{Disk, DiskError, ErrorKind};
use tributary_proto::ShardId;
use tributary_runtime::{Budget, Shutdown, TaskGroup};
use tributary_wal::LogError;
use tributary_wal::streams::{self, Damage, StreamError, StreamsHandle, StreamsService};

use crate::export::Exports;
use crate::metrics::StoreMetrics;
use crate::number::{self, Found};
use crate::shard::{
    Consensus, Place, Proposer, Replica, Shard, ShardChannels, ShardHandle, ShardOptions,
};
use crate::store_handle::StoreHandle;

#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Number of shards. It is fixed when the store is created.
    pub shards: u16,
    /// Limits the memory for data that no checkpoint has written yet, in bytes, over all shards.
    pub head_bytes: usize,
    /// Limits the memory for index rows and labels that queries have read, over all shards.
    pub index_cache_bytes: usize,
    /// Limits the memory for the hashes of indexed series, over all shards.
    pub active_series_bytes: usize,
    /// Number of shards that may write rows at the same time.
    pub writers: usize,
    pub log: streams::Options,
}

impl Default for Options {
    fn default() -> Self {
        // The segments are so large that the largest batches, of a million groups, fit many times.
        let log =
            streams::Options { segment_bytes: 64 << 20, max_bytes: 16 << 30, ..Default::default() };
        Options {
            shards: 16,
            head_bytes: 128 << 20,
            index_cache_bytes: 64 << 20,
            active_series_bytes: 128 << 20,
            writers: 2,
            log,
        }
    }
}

impl Options {
    /// A shard's share of the log for the entries after its checkpoint, in bytes. The shard may
    /// keep as much again before the checkpoint. The rest of the log is for replicas that are down.
    pub fn usual_log_bytes(&self) -> u64 {
        (self.log.max_bytes / 4).min(1 << 30) / u64::from(self.shards)
    }
}

/// Limits the log of a shard, in bytes. Beyond it the shard writes a checkpoint, as a restart has
/// to apply its log again.
const LOG_BYTES: usize = 48 << 20;
/// Number of shards that are opened at the same time. Each takes a thread.
const OPENED_AT_ONCE: usize = 16;
const LOG_DIR: &str = "log";
/// Where the last log that could not be opened is kept for inspection.
const DAMAGED_LOG_DIR: &str = "log.damaged";
const COUNT_FILE: &str = "shards/COUNT";

/// All shards of a node with their shared log, ready to be [run](Self::run).
pub struct Store {
    log: StreamsService,
    shards: Vec<Shard>,
    proposers: Vec<Proposer>,
}

/// A store, its handle, the log that its shards share, and their replicas.
type OpenedStore = (Store, StoreHandle, StreamsHandle, Vec<Replica>);

impl Store {
    /// Opens the shards of which this node holds a replica. `consensus` writes the logs of all
    /// shards, and drives the returned replicas. Each is as of its last checkpoint until later
    /// entries are applied. Also returns the log that they share. A shard without a folder starts
    /// empty if it is in `to_create`, and is absent otherwise.
    ///
    /// A shard that cannot be opened is listed by [`StoreHandle::failed_shards`]; if none can, and
    /// the node has no peers, this returns an error.
    pub fn open(
        disk: Arc<dyn Disk>,
        options: Options,
        consensus: Arc<dyn Consensus>,
        to_create: &[ShardId],
    ) -> BoxFuture<'_, tributary_disk::Result<OpenedStore>> {
        Box::pin(async move {
            let has_peers = consensus.has_peers();
            check_shard_count(&*disk, options.shards, has_peers).await?;
            let metrics = Arc::new(StoreMetrics::default());
            // Edges send batches to all shards together, so all checkpoints are due together too.
            // If they all ran at once, they would take several times the memory of the heads, and
            // all CPU threads.
            let permits = Budget::new(options.writers);
            let (log, streams) = match open_log(disk.clone(), options.log).await {
                Err(error) if has_peers && error.kind == ErrorKind::Corrupt => {
                    warn!(%error, "the log is damaged and moves to {DAMAGED_LOG_DIR}; this core copies its shards from the others");
                    disk.remove_dir(DAMAGED_LOG_DIR).await?;
                    disk.rename(LOG_DIR, DAMAGED_LOG_DIR).await?;
                    disk.sync_dir("").await?;
                    open_log(disk.clone(), options.log).await?
                }
                opened => opened?,
            };
            let exports = Arc::new(Exports::open(disk.clone()).await);
            let shard_ids = || (0..options.shards).map(ShardId);
            let opening: Vec<_> = shard_ids()
                .map(|shard| {
                    let part = options.usual_log_bytes();
                    let options = ShardOptions {
                        shard,
                        shards: options.shards,
                        head_bytes: options.head_bytes / usize::from(options.shards),
                        index_cache_bytes: options.index_cache_bytes / usize::from(options.shards),
                        active_series_bytes: options.active_series_bytes
                            / usize::from(options.shards),
                        log_bytes: usize::try_from(part).unwrap_or(usize::MAX).min(LOG_BYTES),
                        phase: phase(consensus.node_number(), shard),
                    };
                    Shard::open(
                        disk.clone(),
                        streams.clone(),
                        options,
                        to_create.contains(&shard),
                        permits.clone(),
                        metrics.clone(),
                        consensus.clone(),
                    )
                })
                .collect();
            // Wait for all shards, also when some have failed: if the process ends while RocksDB is
            // opening a database, it crashes.
            let (shards, channels): (Vec<_>, Vec<_>) =
                futures::stream::iter(opening).buffered(OPENED_AT_ONCE).unzip().await;
            let failed: Vec<_> = channels
                .iter()
                .filter_map(|channels: &ShardChannels| channels.handle.view()?.err())
                .collect();
            if !has_peers
                && failed.len() == channels.len()
                && let Some(first) = failed.into_iter().next()
            {
                return Err(first.error);
            }
            let mut handles = Vec::new();
            let mut proposers = Vec::new();
            let mut replicas = Vec::new();
            for (shard, channels) in shard_ids().zip(channels) {
                let ShardChannels { handle, proposals, replica_state } = channels;
                replicas.push(Replica {
                    shard,
                    log: streams.clone(),
                    state: replica_state,
                    published: handle.published().clone(),
                    requests: handle.requests().clone(),
                });
                proposers.push(Proposer {
                    shard,
                    requests: proposals,
                    shard_task: handle.requests().clone(),
                    published: handle.published().clone(),
                    consensus: consensus.clone(),
                    metrics: metrics.clone(),
                    next_warning: Instant::now(),
                });
                handles.push(handle);
            }
            let log_reader = streams.reader().clone();
            let queues = handles.iter().map(ShardHandle::budget);
            let budgets =
                queues.chain([streams.budget(), permits.named("shard_writers")]).collect();
            let handle = StoreHandle {
                shards: handles.into(),
                log: log_reader,
                log_seconds: log.write_seconds(),
                exports,
                metrics,
                budgets,
                clock: None,
            };
            Ok((Store { log, shards, proposers }, handle, streams, replicas))
        })
    }

    /// Deletes all shards and the log of a store that is not open. After a crash, the call has to
    /// be repeated.
    pub async fn erase(disk: &dyn Disk) -> tributary_disk::Result<()> {
        disk.remove_dir("shards").await?;
        disk.remove_dir(LOG_DIR).await?;
        disk.sync_dir("").await
    }

    /// Runs every shard until `shutdown` is requested. Returns when all have written their data.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // The log stops after the shards, since a shard whose data is being replaced writes to
            // it.
            let mut log = TaskGroup::default();
            log.spawn("the Raft log", |stop| self.log.run(stop));
            let mut shards = TaskGroup::default();
            for proposer in self.proposers {
                // A proposer keeps no state between two entries, so it can be restarted. The edges
                // resend the batches of the entry that it was building.
                let proposer = Arc::new(Mutex::new(proposer));
                shards.spawn_restarting("the proposer of a shard", move || {
                    let proposer = proposer.clone();
                    async move { proposer.lock().await.run().await }
                });
            }
            for shard in self.shards {
                shards.spawn("the task of a shard", |stop| shard.run(stop));
            }
            let supervised = shards.supervise(shutdown.requested().map(Ok));
            log.supervise(supervised.map(Ok)).await;
        })
    }
}

/// The phase of a shard on a node: a fraction below 1 that is spread evenly over the shards of a
/// node, and over consecutive nodes.
fn phase(node: u64, shard: ShardId) -> f64 {
    const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
    node.wrapping_add(shard.0.into()).wrapping_mul(GOLDEN_RATIO) as f64 / (u64::MAX as f64 + 1.0)
}

/// Opens the log that all shards share.
async fn open_log(
    disk: Arc<dyn Disk>,
    options: streams::Options,
) -> tributary_disk::Result<(StreamsService, StreamsHandle)> {
    let wrong = |kind, reason: String| DiskError::new(kind, LOG_DIR, "open the log", reason);
    let opened = StreamsService::open(disk, LOG_DIR, options).await;
    let (service, handle, recovered) = opened.map_err(|error| match error {
        StreamError::Log(LogError::Disk(error)) => error,
        error => wrong(ErrorKind::Corrupt, error.to_string()),
    })?;
    // Damage in a single stream is left to its shard, which may not need the lost records any more.
    if let Some(damage) =
        recovered.damaged.iter().find(|damage| matches!(damage, Damage::AnyStream { .. }))
    {
        return Err(wrong(ErrorKind::Corrupt, format!("{damage}; see docs/guides/backup.md")));
    }
    Ok((service, handle))
}

/// Checks that the number of shards is the one that the store was created with: with another one,
/// groups would be looked up in the wrong shard.
async fn check_shard_count(
    disk: &dyn Disk,
    shards: u16,
    has_peers: bool,
) -> tributary_disk::Result<()> {
    let wrong =
        |reason: String| Err(DiskError::new(ErrorKind::Corrupt, COUNT_FILE, "opening", reason));
    disk.create_dir("shards").await?;
    disk.sync_dir("").await?;
    let found = match number::read(disk, COUNT_FILE).await? {
        Found::Number(found) => found,
        Found::Nothing => return number::write(disk, COUNT_FILE, shards).await,
        Found::Damaged => {
            let found: BTreeSet<_> =
                Place::all(disk).await?.into_iter().map(Place::shard).collect();
            // A node with peers has the number from its cluster, and may hold any part of the
            // shards.
            if !has_peers && !found.into_iter().eq((0..shards).map(ShardId)) {
                return wrong(format!(
                    "it is damaged, and the shards' folders do not match {shards} shards: open the store with the \
                     number that it was created with"
                ));
            }
            warn!(path = COUNT_FILE, "the number of shards is damaged, and is written again");
            return number::write(disk, COUNT_FILE, shards).await;
        }
    };
    if found != shards {
        return wrong(format!(
            "the store was created with {found} shards and is opened with {shards}: open it with {found} (store.shards)"
        ));
    }
    Ok(())
}
