//! Deletes the expired log and metadata once a day, looks for missing objects twice an hour, and
//! reads the whole backup once a week. The leader of the cluster metadata does one after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use tokio::time::Instant;
use tracing::{error, info, warn};
use tributary_metadata::{BackupChange, Verification};
use tributary_time::{Millis, Timestamp};

use super::check::check_restore;
use super::uploader::Uploader;
use crate::error::{BackupError, Result};
use crate::objects::names::{
    LOG, LogName, MANIFESTS, METADATA, ManifestName, ObjectName, RULES, StateName, TABLES,
    TableName, shard_folder,
};
use crate::objects::retention::{Retention, by_shard, day_of};
use crate::objects::selection::Selector;

const LOOK_EVERY: Duration = Duration::from_secs(1);
const CHECK_EVERY: Millis = Millis::from_mins(30);
const VERIFY_EVERY: Millis = Millis::from_days(7);
const REPORT_EVERY: Duration = Duration::from_secs(2);

/// The most problems that the cluster metadata lists. All are logged.
const MAX_PROBLEMS: usize = 20;

#[derive(Default)]
pub(crate) struct Upkeep {
    /// The day up to which the log has expired, as of the last pruning.
    pruned_to_day: Option<i64>,
    checked: Timestamp,
    selector: Selector,
}

impl Upkeep {
    /// Runs the maintenance of the backup that is due: deleting expired objects, looking for
    /// missing ones, or verifying all. Returns the delay until the next round.
    pub(crate) async fn round(&mut self, uploader: &Uploader) -> Result<Duration> {
        let cluster = &uploader.cluster;
        let now = uploader.now();
        let state = cluster.metadata();
        let backup = &state.backup;
        if !cluster.leads_metadata() || backup.id == 0 {
            self.selector = Selector::default();
            return Ok(LOOK_EVERY);
        }
        if let Some(retention) = uploader.retention()
            && self.pruned_to_day != Some(day_of(retention.point_in_time))
        {
            uploader.connect().await?;
            self.pruned_to_day = Some(day_of(retention.point_in_time));
            // A bucket that forbids deletes still takes backups.
            if let Err(error) = prune(uploader, retention).await {
                warn!(%error, "the expired log cannot be deleted from the backup; will retry tomorrow");
            }
        }
        let Verification { round, ended, .. } = backup.verification;
        let is_interrupted = round > 0 && ended == Timestamp::EPOCH;
        if round < backup.verification_round
            || is_interrupted
            || now - ended.max(backup.began) >= VERIFY_EVERY
        {
            let id = uploader.connect().await?;
            let round = backup.verification_round.max(round + u64::from(!is_interrupted));
            let progress = Verification { round, ..Verification::default() };
            let verifier = Verifier { uploader, id, progress, report_at: Instant::now() };
            Box::pin(verifier.run(&mut self.selector)).await?;
        } else if now.abs_diff(self.checked) >= CHECK_EVERY {
            Box::pin(self.look_for_missing_objects(uploader)).await?;
            self.checked = now;
        }
        Ok(LOOK_EVERY)
    }

    /// Checks from the listings that a restore would be complete, and requests new tables if not.
    /// The problems that it finds are added to those of the last verification, and stay until the
    /// next.
    async fn look_for_missing_objects(&mut self, uploader: &Uploader) -> Result<()> {
        let id = uploader.connect().await?;
        let problems = check_restore(uploader, &mut self.selector).await?;
        if problems.is_empty() {
            return Ok(());
        }
        request_tables(uploader, id).await?;
        let mut last = uploader.cluster.metadata().backup.verification.clone();
        for problem in problems {
            note_problem(&mut last, problem);
        }
        uploader.record(id, BackupChange::Verified(last)).await
    }
}

/// Asks all cores to upload new tables. That repairs the backup, since new tables need neither the
/// damaged files nor the log in front of them.
async fn request_tables(uploader: &Uploader, id: u64) -> Result<()> {
    let round = uploader.cluster.metadata().backup.tables_round + 1;
    uploader.record(id, BackupChange::RequestTables { round }).await
}

fn note_problem(Verification { problems, .. }: &mut Verification, problem: String) {
    error!("the backup is damaged: {problem}");
    if problems.len() < MAX_PROBLEMS && !problems.contains(&problem) {
        problems.push(problem);
    }
}

async fn prune(Uploader { bucket, .. }: &Uploader, retention: Retention) -> Result<()> {
    let from = retention.log_from(&bucket.names(MANIFESTS).await?);
    let log: Vec<LogName> = bucket.names(LOG).await?;
    bucket.delete(log.into_iter().filter(|name| name.time < from).collect()).await?;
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
    async fn run(mut self, selector: &mut Selector) -> Result<()> {
        let Uploader { bucket, cluster, .. } = self.uploader;
        let manifests = by_shard(&bucket.names(MANIFESTS).await?);
        let log = bucket.list_log(Timestamp::EPOCH, Timestamp::MAX).await?;
        let tables = bucket.list::<TableName>(TABLES).await?;
        self.progress.total_bytes = log
            .iter()
            .map(|(_, bytes)| *bytes)
            .chain(tables.iter().map(|(_, file)| file.size))
            .sum();
        for folder in [METADATA, RULES] {
            for name in bucket.names(folder).await? {
                self.check(bucket.state(name).await)?;
            }
        }
        for names in manifests.values() {
            self.verify_tables(names).await?;
        }
        self.verify_log(log).await?;
        for problem in check_restore(self.uploader, selector).await? {
            note_problem(&mut self.progress, problem);
        }
        if self.progress.problems.is_empty() {
            info!(bytes = self.progress.total_bytes, "the backup is verified");
        } else {
            request_tables(self.uploader, self.id).await?;
        }
        let finished = Verification {
            ended: cluster.steady_now(),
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

    async fn verify_log(&mut self, log: Vec<(LogName, u64)>) -> Result<()> {
        let (names, sizes): (Vec<_>, Vec<_>) = log.into_iter().unzip();
        let mut objects = std::pin::pin!(self.uploader.bucket.read_log(names));
        let mut sizes = sizes.into_iter();
        while let Some((_, sections)) = objects.next().await {
            self.check(sections)?;
            self.advance(sizes.next().unwrap_or_default()).await?;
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
        if bucket.names(&shard_folder(MANIFESTS, manifest.shard)).await?.contains(manifest) {
            note_problem(&mut self.progress, format!("{error}, so {manifest} cannot be restored"));
            let _ = bucket.delete(vec![name]).await;
        }
        Ok(None)
    }

    /// Takes note of a damaged object. Any other error ends the verification.
    fn check<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Err(error @ BackupError::Damaged { .. }) => {
                note_problem(&mut self.progress, error.to_string());
                Ok(None)
            }
            // The object is intact, and its key has been replaced since.
            Err(BackupError::OtherKey { .. }) => Ok(None),
            read => read.map(Some),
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
