//! Fills replicas from the bucket: first each with its tables, and then all with the log in one
//! pass over its objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use tokio::time::Instant;
use tracing::{info, warn};
use tributary_disk::{DiskError, ErrorKind};
use tributary_proto::{ShardId, Timeline};
use tributary_store::export::{ExportError, Import, Part};
use tributary_store::{Replica, ReplicaState};

use crate::error::{BackupError, Result, unless_damaged};
use crate::objects::bucket::Bucket;
use crate::objects::chain::Chain;
use crate::objects::log_tail::LogTail;
use crate::objects::names::{LOG, ManifestName, TableName};
use crate::objects::selection::Selector;

/// The number of shards whose tables are downloaded at the same time.
const DOWNLOADS: usize = 8;

/// The bytes of entries that are buffered for all shards together before they are applied.
const REPLAY_BYTES: usize = 16 << 20;

/// The maximum size of one append to the log, in bytes, unless a single entry is larger. An append
/// has to fit into a segment of the log.
const APPEND_BYTES: usize = 128 << 10;

const LOG_EVERY: Duration = Duration::from_secs(5);

/// Loads the tables and the log of shards from a backup into their replicas. It remembers which
/// replicas have their tables already, so that another attempt can resume.
pub(super) struct Filler<'a> {
    pub(super) bucket: &'a Bucket,
    pub(super) selector: Selector,
    /// The shards whose replicas have nothing but what came from this bucket.
    pub(super) resumable: BTreeSet<ShardId>,
}

impl Filler<'_> {
    /// Brings each replica to the end of its chain. Returns false if it has found damaged data,
    /// which the next selection leaves out.
    pub(super) async fn fill(&mut self, targets: &[(&Replica, &Chain)]) -> Result<bool> {
        let bucket = self.bucket;
        let imports: Vec<_> = targets
            .iter()
            .map(|&(replica, chain)| {
                let may_resume = self.resumable.contains(&replica.shard);
                async move { (chain, import_tables(bucket, replica, chain, may_resume).await) }
            })
            .collect();
        let mut imports = stream::iter(imports).buffer_unordered(DOWNLOADS);
        let mut progress =
            Progress::new("tables", targets.iter().map(|(_, chain)| chain.table_bytes).sum());
        let mut tails = BTreeMap::new();
        while let Some((chain, imported)) = imports.next().await {
            match imported {
                Ok(entries) => {
                    self.resumable.insert(chain.tables.shard);
                    tails.insert(chain.tables.shard, chain.tail_from(entries));
                }
                Err(
                    error @ (BackupError::Damaged { .. }
                    | BackupError::Store(ExportError::Damaged { .. })),
                ) => {
                    warn!(%error, "the tables of {} cannot be restored", chain.tables);
                    self.selector.exclude(chain.tables);
                }
                Err(error) => return Err(error),
            }
            progress.advance(chain.table_bytes);
        }
        Ok(tails.len() == targets.len() && Box::pin(self.replay_log(targets, tails)).await?)
    }

    /// Reads the data of chains without applying it. Returns false if it finds damaged data, which
    /// the next selection then excludes.
    pub(super) async fn is_intact(&mut self, chains: &[&Chain]) -> Result<bool> {
        for Chain { tables, .. } in chains {
            for file in self.bucket.manifest(*tables).await?.files {
                let name = TableName { shard: tables.shard, hash: file.hash };
                if unless_damaged(self.bucket.table(name).await)?.is_none() {
                    self.selector.exclude(tables);
                    return Ok(false);
                }
            }
        }
        let log = self.selector.log_with(|range| chains.iter().any(|chain| chain.needs(range)));
        let names = log.into_iter().map(|(name, _)| name).collect();
        let mut objects = std::pin::pin!(self.bucket.read_log(names));
        while let Some((name, sections)) = objects.next().await {
            if unless_damaged(sections)?.is_none() {
                self.selector.exclude(name);
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn replay_log(
        &mut self,
        targets: &[(&Replica, &Chain)],
        mut tails: BTreeMap<ShardId, LogTail>,
    ) -> Result<bool> {
        let sizes: BTreeMap<_, _> = self
            .selector
            .log_with(|range| {
                let tail = tails.get(&range.shard);
                tail.is_some_and(|tail| tail.wants(range.timeline, range.first..range.end))
            })
            .into_iter()
            .collect();
        let mut progress = Progress::new("log", sizes.values().sum());
        let mut objects = std::pin::pin!(self.bucket.read_log(sizes.keys().copied().collect()));
        let mut collected = BTreeMap::<ShardId, Vec<Bytes>>::new();
        let mut bytes = 0;
        while let Some((name, sections)) = objects.next().await {
            let Some(sections) = unless_damaged(sections)? else {
                warn!("{}", BackupError::damaged(name));
                self.selector.exclude(name);
                replay(targets, collected).await?;
                return Ok(false);
            };
            for section in sections {
                let shard = section.shard;
                let Some(tail) = tails.get_mut(&shard) else { continue };
                for record in tail.offer(section) {
                    bytes += record.len();
                    // A copy does not keep the rest of the object in memory.
                    collected.entry(shard).or_default().push(Bytes::copy_from_slice(&record));
                }
            }
            if bytes >= REPLAY_BYTES {
                replay(targets, std::mem::take(&mut collected)).await?;
                bytes = 0;
            }
            progress.advance(sizes[&name]);
        }
        replay(targets, collected).await?;
        // Only an object that has changed since its index was read can leave a tail incomplete.
        if tails.values().all(LogTail::is_complete) {
            Ok(true)
        } else {
            Err(BackupError::damaged(LOG))
        }
    }
}

/// Replaces a replica's data by the tables of a chain, and returns the number of entries that it
/// then has. If `may_resume`, it keeps what an earlier attempt has left, since an index always
/// stands for the same entry within a timeline.
async fn import_tables(
    bucket: &Bucket,
    replica: &Replica,
    chain: &Chain,
    may_resume: bool,
) -> Result<u64> {
    let ManifestName { timeline, entries, .. } = chain.tables;
    // An empty replay applies the rest of the replica's log.
    if may_resume && replica.replay(Vec::new()).await.is_ok() {
        let state = *replica.state.borrow();
        if let Some(ReplicaState { applied, .. }) = state
            && Timeline::from_term(applied.leader.term) == timeline
            && (entries.max(1)..=chain.entries).contains(&applied.entries)
        {
            return Ok(applied.entries);
        }
    }
    let part = bucket.manifest(chain.tables).await?;
    replica.replace(Some(import(bucket, part)), Vec::new()).await?;
    Ok(entries)
}

fn import(bucket: &Bucket, part: Part) -> Import {
    let bucket = bucket.clone();
    let shard = part.shard;
    let hashes: BTreeMap<_, _> =
        part.files.iter().map(|file| (file.name.clone(), file.hash)).collect();
    let read = Arc::new(move |file: String| {
        let bucket = bucket.clone();
        let name = TableName { shard, hash: hashes[&file] };
        Box::pin(async move {
            match bucket.table(name).await {
                Ok(content) => Ok(Some(content)),
                Err(BackupError::Damaged { .. }) => Ok(None),
                Err(error) => Err(DiskError::new(ErrorKind::Io, file, "download", error)),
            }
        }) as _
    });
    Import { part, read }
}

async fn replay(
    targets: &[(&Replica, &Chain)],
    mut collected: BTreeMap<ShardId, Vec<Bytes>>,
) -> Result<()> {
    let replays = targets.iter().filter_map(|(replica, _)| {
        let records = collected.remove(&replica.shard)?;
        Some(async move {
            let mut append = Vec::new();
            let mut bytes = 0;
            for record in records {
                if bytes + record.len() > APPEND_BYTES {
                    replica.replay(std::mem::take(&mut append)).await?;
                    bytes = 0;
                }
                bytes += record.len();
                append.push(record);
            }
            replica.replay(append).await
        })
    });
    try_join_all(replays.collect::<Vec<_>>()).await?;
    Ok(())
}

/// Logs from time to time how much of a download is done.
struct Progress {
    subject: &'static str,
    done_bytes: u64,
    total_bytes: u64,
    log_at: Instant,
}

impl Progress {
    fn new(subject: &'static str, total_bytes: u64) -> Self {
        Progress { subject, done_bytes: 0, total_bytes, log_at: Instant::now() + LOG_EVERY }
    }

    fn advance(&mut self, bytes: u64) {
        self.done_bytes += bytes;
        if Instant::now() >= self.log_at {
            self.log_at = Instant::now() + LOG_EVERY;
            let [done, total] =
                [self.done_bytes, self.total_bytes].map(|bytes| bytes.div_ceil(1 << 20));
            info!("{done} of {total} MiB of the {} are restored", self.subject);
        }
    }
}
