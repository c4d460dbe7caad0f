//! Deletes the expired log and metadata once a day, and reads the whole backup once a week. The
//! leader of the cluster metadata does both, one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use tokio::time::Instant;
use tracing::{error, info, warn};
use tributary_metadata::{BackupChange, ClusterMetadata, Verification};
use tributary_proto::{DAY_MS, ShardId};

use super::uploader::Uploader;
use crate::error::{BackupError, Result};
use crate::objects::log_tail::LogTail;
use crate::objects::names::{
    LOG, LogName, MANIFESTS, METADATA, ManifestName, ObjectName, RULES, StateName, TABLES,
    TableName, of_shard,
};
use crate::objects::retention::{Retention, by_shard, day_of};

const LOOK_EVERY: Duration = Duration::from_secs(1);
const VERIFY_EVERY_MS: i64 = 7 * DAY_MS;
const REPORT_EVERY: Duration = Duration::from_secs(2);

/// The most problems that the cluster metadata lists. All are logged.
const MAX_PROBLEMS: usize = 20;

#[derive(Default)]
pub(crate) struct Upkeep {
    pruned_on_day: i64,
}

impl Upkeep {
    /// Runs one round of upkeep, and returns the delay until the next one.
    pub(crate) async fn round(&mut self, uploader: &Uploader) -> Result<Duration> {
        let cluster = &uploader.cluster;
        let now_ms = uploader.cluster.now_ms();
        let state = cluster.metadata();
        let backup = &state.backup;
        if !cluster.leads_metadata() || backup.id == 0 {
            return Ok(LOOK_EVERY);
        }
        if let Some(retention) = uploader.retention()
            && self.pruned_on_day != day_of(now_ms)
        {
            uploader.connect().await?;
            self.pruned_on_day = day_of(now_ms);
            // A bucket that forbids deletes still takes backups.
            if let Err(error) = prune(uploader, retention).await {
                warn!(%error, "the expired log cannot be deleted from the backup; will retry tomorrow");
            }
        }
        let Verification { round, ended_ms, .. } = backup.verification;
        let is_interrupted = round > 0 && ended_ms == 0;
        if round < backup.verification_round
            || is_interrupted
            || now_ms - ended_ms.max(backup.began_ms) >= VERIFY_EVERY_MS
        {
            let id = uploader.connect().await?;
            let round = backup.verification_round.max(round + u64::from(!is_interrupted));
            let progress = Verification { round, ..Verification::default() };
            Box::pin(Verifier { uploader, id, progress, report_at: Instant::now() }.run(&state))
                .await?;
        }
        Ok(LOOK_EVERY)
    }
}

async fn prune(Uploader { bucket, .. }: &Uploader, retention: Retention) -> Result<()> {
    let from_ms = retention.log_from_ms(&bucket.names(MANIFESTS).await?);
    let log: Vec<LogName> = bucket.names(LOG).await?;
    bucket.delete(log.into_iter().filter(|name| name.time_ms < from_ms).collect()).await?;
    for folder in [METADATA, RULES] {
        let (_, expired) = retention.divide::<StateName>(&bucket.names(folder).await?);
        bucket.delete(expired).await?;
    }
    Ok(())
}

struct Verifier<'a> {
    uploader: &'a Uploader,
    id: u64,
    progress: Verification,
    report_at: Instant,
}

impl Verifier<'_> {
    /// `state` is from before the listings, so the bucket must have all that it claims.
    async fn run(mut self, state: &ClusterMetadata) -> Result<()> {
        let Uploader { bucket, cluster, .. } = self.uploader;
        let manifests = by_shard(&bucket.names(MANIFESTS).await?);
        let log = bucket.list_log(0, i64::MAX).await?;
        let tables = bucket.list::<TableName>(TABLES).await?;
        self.progress.total_bytes = log
            .iter()
            .map(|(_, bytes)| *bytes)
            .chain(tables.iter().map(|(_, file)| file.size))
            .sum();
        for folder in [METADATA, RULES] {
            let names = bucket.names(folder).await?;
            if folder == METADATA && names.is_empty() && state.backup.metadata_ms > 0 {
                self.note_problem("the cluster metadata is missing".into());
            }
            for name in names {
                self.check(bucket.state(name).await)?;
            }
        }
        for names in manifests.values() {
            self.verify_tables(names).await?;
        }
        self.verify_log(state, &manifests, log).await?;
        if self.progress.problems.is_empty() {
            info!(bytes = self.progress.total_bytes, "the backup is verified");
        } else {
            // New tables need neither the damaged files nor the log in front of them.
            let round = cluster.metadata().backup.tables_round + 1;
            self.uploader.record(self.id, BackupChange::RequestTables { round }).await?;
        }
        let finished = Verification {
            ended_ms: cluster.now_ms(),
            read_bytes: self.progress.total_bytes,
            ..self.progress
        };
        self.uploader.record(self.id, BackupChange::Verified(finished)).await
    }

    /// Reads the manifests of one shard, and each of their files once.
    async fn verify_tables(&mut self, manifests: &[ManifestName]) -> Result<()> {
        let bucket = &self.uploader.bucket;
        let mut seen = BTreeSet::new();
        for manifest in manifests {
            let read = bucket.manifest(*manifest).await;
            let Some(part) = self.check_or_delete(read, *manifest, manifest).await? else {
                continue;
            };
            for file in part.files {
                let name = TableName { shard: manifest.shard, hash: file.hash };
                if !seen.insert(name) {
                    continue;
                }
                self.check_or_delete(bucket.table(name).await, name, manifest).await?;
                self.advance(file.bytes).await?;
            }
        }
        Ok(())
    }

    /// Reads all log objects, and checks that they continue the latest tables of each shard as far
    /// as `state` says.
    async fn verify_log(
        &mut self,
        state: &ClusterMetadata,
        manifests: &BTreeMap<ShardId, Vec<ManifestName>>,
        log: Vec<(LogName, u64)>,
    ) -> Result<()> {
        let latest = manifests.values().filter_map(|names| {
            let is_known =
                |name: &&ManifestName| state.backup.of(name.shard.0, name.timeline).is_some();
            names
                .iter()
                .rfind(is_known)
                .map(|name| (name.shard, (name.log_from_ms, LogTail::after(name))))
        });
        let mut tails = BTreeMap::from_iter(latest);
        let (names, sizes): (Vec<_>, Vec<_>) = log.into_iter().unzip();
        let mut objects = std::pin::pin!(self.uploader.bucket.read_log(names));
        let mut sizes = sizes.into_iter();
        while let Some((name, runs)) = objects.next().await {
            for run in self.check(runs)?.unwrap_or_default() {
                if let Some((_, tail)) =
                    tails.get_mut(&run.shard).filter(|(from_ms, _)| *from_ms <= name.time_ms)
                {
                    tail.offer(run, name.time_ms);
                }
            }
            self.advance(sizes.next().unwrap_or_default()).await?;
        }
        for (shard, backup) in &state.backup.shards {
            match tails.get(&ShardId(*shard)) {
                None => self.note_problem(format!("the tables of shard {shard} are missing")),
                Some((_, tail)) if tail.entries < backup.entries => {
                    self.note_problem(format!(
                        "the log of shard {shard} lacks the entry {}",
                        tail.entries
                    ));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Deletes a damaged manifest or table, so that the next upload writes it again if the replica
    /// still has it.
    async fn check_or_delete<T>(
        &mut self,
        read: Result<T>,
        name: impl ObjectName,
        manifest: &ManifestName,
    ) -> Result<Option<T>> {
        let Err(error @ BackupError::Damaged { .. }) = read else { return read.map(Some) };
        let bucket = &self.uploader.bucket;
        // The core that uploads the shard may have deleted an expired manifest and its files
        // meanwhile.
        if bucket.names(&of_shard(MANIFESTS, manifest.shard)).await?.contains(manifest) {
            self.note_problem(format!("{error}, so {manifest} cannot be restored"));
            let _ = bucket.delete(vec![name]).await;
        }
        Ok(None)
    }

    /// Takes note of a damaged object. Any other error ends the verification.
    fn check<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Err(error @ BackupError::Damaged { .. }) => {
                self.note_problem(error.to_string());
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn note_problem(&mut self, problem: String) {
        error!("the backup is damaged: {problem}");
        if self.progress.problems.len() < MAX_PROBLEMS {
            self.progress.problems.push(problem);
        }
    }

    async fn advance(&mut self, bytes: u64) -> Result<()> {
        self.progress.read_bytes += bytes;
        if Instant::now() >= self.report_at {
            self.uploader.record(self.id, BackupChange::Verified(self.progress.clone())).await?;
            self.report_at = Instant::now() + REPORT_EVERY;
        }
        Ok(())
    }
}
