//! The backup of a core: its tasks, and what an operator asks of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};
use tributary_identity::NodeIdentity;
use tributary_metadata::{AuditEvent, BackupChange, BackupGap, RestoredState};
use tributary_raft::Cluster;
use tributary_runtime::{Backoff, Counter, Metric, metric_specs};
use tributary_time::{Millis, Timestamp};

use crate::error::{BackupError, Result};
use crate::listing::{BackupListing, RestorablePeriod};
use crate::objects::bucket::{Bucket, BucketSize};
use crate::objects::names::MANIFESTS;
use crate::objects::retention::{daily_moments, earliest_time, period_start};
use crate::options::Options;
use crate::restore::rebuild::{Rebuilds, Repairs};
use crate::restore::survivors::{possible_loss, take_over};
use crate::upload::log::LogUploads;
use crate::upload::metadata::MetadataUploads;
use crate::upload::tables;
use crate::upload::uploader::Uploader;
use crate::upload::verify::Upkeep;

/// The backoff after a failed round. It doubles with each further failure, up to a limit for each
/// task.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);

/// The maximum backoff of the tasks whose rounds are expensive.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

const LOOK_EVERY: Duration = Duration::from_secs(1);
const LOG_EVERY: Duration = Duration::from_secs(300);

/// The maximum length of an error text in the cluster status, in characters. It is limited because
/// a proxy may respond with a whole web page.
const MAX_PROBLEM_CHARACTERS: usize = 600;

metric_specs! {
    /// Time since the backup last had all that the shards had stored. It is normally below 20.
    Gauge "tributary_backup_lag_seconds" => LAG;
    /// Time since a verification last found nothing wrong, or since the backup began.
    Gauge "tributary_backup_unverified_seconds" => UNVERIFIED;
    /// Damaged or missing objects that the last verification has found, up to 20.
    Gauge "tributary_backup_verification_problems" => PROBLEMS;
    /// Rounds of uploads, verifications and rebuilds that have failed on this core.
    Counter "tributary_backup_failures_total" => FAILURES;
}

pub struct Backups {
    cluster: Cluster,
    /// The uploader, or `None` without a bucket. Shards can still be rebuilt from a replica that
    /// has survived.
    uploader: Option<Uploader>,
    started: Timestamp,
    failures: Counter,
    /// The last error of each task that is currently failing, by the task's name.
    problems: Mutex<BTreeMap<&'static str, String>>,
}

impl Backups {
    pub fn new(
        cluster: Cluster,
        bucket: Option<Bucket>,
        options: Options,
        identity: Option<Arc<NodeIdentity>>,
    ) -> Arc<Self> {
        let uploader = bucket.map(|bucket| Uploader {
            cluster: cluster.clone(),
            bucket,
            options,
            identity,
            stranded: Default::default(),
        });
        Arc::new(Backups {
            started: cluster.now(),
            cluster,
            uploader,
            failures: Counter::default(),
            problems: Mutex::default(),
        })
    }

    /// Runs the uploads to the backup and the rebuilds of shards, until the future is dropped.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(Box::pin(self.upload()), Box::pin(self.rebuild()));
        })
    }

    /// Describes the error of a backup task that is currently failing on this core, or returns
    /// `None` if all work.
    pub fn problem(&self) -> Option<String> {
        self.problems
            .lock()
            .iter()
            .next()
            .map(|(task, problem)| format!("cannot {task}: {problem}"))
    }

    async fn upload(&self) {
        let Some(uploader) = &self.uploader else { return };
        let log = async {
            let mut uploads = LogUploads::default();
            let mut task = self.task("upload the log", uploader.options.every);
            loop {
                task.back_off_after(uploads.round(uploader).await).await;
            }
        };
        let metadata = async {
            let mut uploads = MetadataUploads::default();
            let mut task = self.task("upload the cluster metadata", uploader.options.every);
            loop {
                task.back_off_after(uploads.round(uploader).await).await;
            }
        };
        let tables = async {
            let mut task = self.task("upload tables", MAX_BACKOFF);
            loop {
                task.back_off_after(tables::round(uploader).await).await;
            }
        };
        let upkeep = async {
            let mut upkeep = Upkeep::default();
            let mut task = self.task("verify the backup", MAX_BACKOFF);
            loop {
                task.back_off_after(upkeep.round(uploader).await).await;
            }
        };
        tokio::join!(Box::pin(log), Box::pin(metadata), Box::pin(tables), Box::pin(upkeep));
    }

    async fn rebuild(&self) {
        let cluster = &self.cluster;
        let mut rebuilds = Rebuilds::default();
        let mut repairs = Repairs::default();
        let mut task = self.task("rebuild a shard", MAX_BACKOFF);
        loop {
            let round = async {
                if self.uploader.is_some() {
                    repairs.order(cluster).await?;
                }
                rebuilds.carry_out(cluster, self.bucket()).await?;
                Ok(LOOK_EVERY)
            };
            task.back_off_after(round.await).await;
        }
    }

    fn task(&self, name: &'static str, max_backoff: Duration) -> Task<'_> {
        let now = Instant::now();
        Task {
            backups: self,
            name,
            backoff: Backoff::new(INITIAL_BACKOFF, max_backoff),
            began: now,
            log_at: now,
        }
    }

    fn bucket(&self) -> Option<&Bucket> {
        self.uploader.as_ref().map(|uploader| &uploader.bucket)
    }
}

/// The operations that an operator can request.
impl Backups {
    /// Asks the cores to upload the tables of all shards. Returns the number of this round.
    pub fn create(&self) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let (uploader, id) = self.connect().await?;
            let round = self.cluster.latest_metadata().await?.backup.tables_round + 1;
            let request = uploader.record(id, BackupChange::RequestTables { round });
            self.cluster.audited(AuditEvent::new("backup.create", ""), request).await??;
            Ok(round)
        })
    }

    /// Asks a core to read the whole backup. Returns the number of this round.
    pub fn verify(&self) -> BoxFuture<'_, Result<u64>> {
        Box::pin(async move {
            let (uploader, id) = self.connect().await?;
            let round = self.cluster.latest_metadata().await?.backup.verification.round + 1;
            let request = uploader.record(id, BackupChange::RequestVerification { round });
            self.cluster.audited(AuditEvent::new("backup.verify", ""), request).await??;
            Ok(round)
        })
    }

    /// Assigns a new generation to the state from which the surviving cores restart their cluster.
    pub async fn begin_generation(&self, state: &mut RestoredState) -> Result<()> {
        if let Some(bucket) = self.bucket() {
            return Box::pin(take_over(bucket, state)).await;
        }
        state.generation = state.generation.checked_add(1).ok_or(BackupError::TooManyRestores)?;
        // The operator may have taken the backup out of the configuration, since it is lost too.
        state.metadata.backup = Arc::default();
        Arc::make_mut(&mut state.metadata.losses).record(possible_loss(&self.cluster));
        Ok(())
    }

    pub fn list(&self) -> BoxFuture<'_, Result<BackupListing>> {
        Box::pin(async move {
            let (Uploader { bucket, options, .. }, _) = self.connect().await?;
            let state = self.cluster.metadata();
            let manifests = bucket.names(MANIFESTS).await?;
            let BucketSize { objects, bytes } = bucket.size().await?;
            let point_in_time = period_start(options.point_in_time, self.cluster.now());
            let from = earliest_time(&manifests).unwrap_or(Timestamp::MAX).max(point_in_time);
            let to = state
                .backup
                .complete_until(&state.membership)
                .map_or(Timestamp::MIN, |to| to.max(from));
            let daily = daily_moments(&manifests, state.membership.shards)
                .into_iter()
                .filter(|time| *time < from);
            let continuous = match state.backup.gap.filter(|gap| gap.to > from) {
                Some(BackupGap { from: end, to: begin }) => {
                    vec![(from, end), (begin, to)]
                }
                None => vec![(from, to)],
            };
            let periods =
                daily.map(|time| (time, time)).chain(continuous).filter(|(from, to)| from <= to);
            Ok(BackupListing {
                periods: periods.map(|(from, to)| RestorablePeriod { from, to }).collect(),
                bytes,
                objects,
            })
        })
    }

    /// Returns the metrics of the backup. A cluster without a backup has none.
    pub fn collect(&self) -> Vec<Metric> {
        let Some(bucket) = self.bucket() else { return Vec::new() };
        let state = self.cluster.metadata();
        let backup = &state.backup;
        // A shard that is not in the backup lags since the backup, or else this process, began.
        let began = if backup.id == 0 { self.started } else { backup.began };
        let complete_until =
            |shard| backup.shards.get(&shard).map_or(began, |shard| shard.complete_until);
        let complete_until =
            (0..state.membership.shards).map(complete_until).min().unwrap_or(began);
        let age = |time: Timestamp| (self.cluster.now() - time).max(Millis::ZERO).as_secs_f64();
        let mut metrics = vec![
            LAG.with_value(&[], age(complete_until)),
            UNVERIFIED.with_value(&[], age(backup.verified.max(began))),
            PROBLEMS.with_value(&[], backup.verification.problems.len() as f64),
            FAILURES.read(&[], &self.failures),
        ];
        metrics.extend(bucket.collect());
        metrics
    }

    async fn connect(&self) -> Result<(&Uploader, u64)> {
        let uploader = self.uploader.as_ref().ok_or(BackupError::NotConfigured)?;
        Ok((uploader, uploader.connect().await?))
    }
}

/// Paces the rounds of one task, and reports those that fail.
struct Task<'a> {
    backups: &'a Backups,
    /// The task's name in errors. It continues the sentence "This core cannot …".
    name: &'static str,
    backoff: Backoff,
    began: Instant,
    log_at: Instant,
}

impl Task<'_> {
    /// Records the outcome of a round, and sleeps until the next one. A round that succeeds returns
    /// the interval from its beginning to that of the next. After a failure, the backoff applies.
    async fn back_off_after(&mut self, round: Result<Duration>) {
        let backups = self.backups;
        let name = self.name;
        match round {
            Ok(interval) => {
                if backups.problems.lock().remove(name).is_some() {
                    info!("this core can {name} again");
                }
                self.backoff.reset();
                sleep_until(self.began + interval).await;
            }
            Err(error) => {
                backups.failures.add(1);
                let text = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
                let problem: String = text.chars().take(MAX_PROBLEM_CHARACTERS).collect();
                let is_new = backups.problems.lock().insert(name, problem.clone()).is_none();
                if is_new || Instant::now() >= self.log_at {
                    warn!("this core cannot {name}, and keeps trying: {problem}");
                    self.log_at = Instant::now() + LOG_EVERY;
                }
                sleep(self.backoff.next_delay()).await;
            }
        }
        self.began = Instant::now();
    }
}
