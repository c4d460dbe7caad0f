//! Writes a shard's rows: checkpoints and compaction. The writer owns the shard's database, and
//! works beside the task that applies entries.
//!
//! ```text
//!      checkpoint         merge         move                  downsample          drop
//! head ─────────▶ recent ──────▶ recent ─────▶ blocks, totals ──────────▶ rollups ────▶
//!                 many rows      fewer   when the               when the tier
//!                                        partition ends         expires
//! ```
//!
//! Each arrow is one batch of writes, or several that each move some groups. So a delta is in
//! exactly one place for every reader, and after every crash. Only a checkpoint writes new data.
//! Compaction changes where rows are but not what a query returns, so it can run at any time. A
//! step that moves rows leaves out deleted data; [`purge`] removes it from rows that do not move.

mod checkpoint;
mod downsample;
mod exemplars;
mod expire;
mod index;
pub(crate) mod job;
mod merge;
mod merge_recent;
mod purge;
mod schedule;
mod scrub;
mod series_rows;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;
use tracing::warn;
use tributary_journal::disk::{DeletedRange, Snapshot};

use crate::family::CutoffsByTenant;
use crate::family::commit::{CheckpointRow, row_version};
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::error::ShardError;
use crate::shard::model::ingested_samples::IngestedSamples;
use crate::shard::model::tombstones::TombstoneSet;
use crate::shard::model::view::{Layouts, View};
use crate::shard::storage::database::Database;
use crate::shard::storage::load::LoadedShard;
use crate::shard::writer::job::{CompactionEffort, Job, JobKey};

/// Writes checkpoints and compacts rows, one step at a time.
pub(crate) struct Writer {
    pub(crate) database: Database,
    /// The last checkpoint that is known to be durable.
    pub(crate) written: CheckpointRow,
    catalogue: Arc<Catalogue>,
    /// This field and the next three hold the state as of that checkpoint.
    cutoffs: Arc<CutoffsByTenant>,
    layouts: Arc<Layouts>,
    deletes: Arc<TombstoneSet>,
    ingested: Arc<IngestedSamples>,
    /// The log entry of the last purged tombstone. Rows contain no data any more that it or an
    /// earlier one hides.
    cleared: u64,
    /// Number of samples that were dropped because there was another value for the same time. Reset
    /// when the metric is updated.
    pub(crate) conflicts: u64,
    /// The job that is in progress.
    job: Option<Job>,
    /// Deleted ranges that still take disk space, mostly because a reader's snapshot contains their
    /// rows.
    unreclaimed: Vec<DeletedRange>,
    /// When it last failed to free such a range.
    last_reclaim: Instant,
    /// Jobs that failed, with the checkpoint until which each is skipped so that others can run.
    postponed: BTreeMap<JobKey, u64>,
}

/// Number of checkpoints for which a failed job is skipped.
const POSTPONED_CHECKPOINTS: u64 = 32;

impl Writer {
    pub(crate) fn new(
        database: Database,
        LoadedShard { written, cleared, view, deletes }: &LoadedShard,
    ) -> Self {
        let View { catalogue, cutoffs, layouts, ingested, .. } = view.clone();
        Writer {
            database,
            written: *written,
            catalogue,
            cutoffs,
            layouts,
            deletes: deletes.clone(),
            ingested,
            cleared: *cleared,
            conflicts: 0,
            job: None,
            unreclaimed: Vec::new(),
            last_reclaim: Instant::now(),
            postponed: BTreeMap::new(),
        }
    }

    pub(crate) fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.database.snapshot()
    }

    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        self.catalogue.clone()
    }

    /// The version of rows that compaction writes now. Tombstones of the last checkpoint and of
    /// earlier ones do not apply to such rows.
    fn row_version(&self) -> u64 {
        row_version(self.written.id)
    }

    /// Does one step of compaction. Returns whether it wrote anything.
    pub(crate) async fn compact(&mut self, effort: CompactionEffort) -> Result<bool, ShardError> {
        let Some(job) = self.job.take().or_else(|| self.next_job(effort)) else { return Ok(false) };
        let key = job.key();
        match self.run(job).await {
            Err(error) if !self.database.has_failed() && !error.is_damage() => {
                warn!(%error, "compaction of some rows failed, and is tried again later");
                self.postpone(key);
                Ok(false)
            }
            done => done,
        }
    }

    /// Skips a failed job for a while: a disk that cannot read some rows may still read others.
    fn postpone(&mut self, key: JobKey) {
        self.postponed.insert(key, self.written.id + POSTPONED_CHECKPOINTS);
    }

    async fn run(&mut self, job: Job) -> Result<bool, ShardError> {
        match job {
            Job::RecentRows(job) => self.merge_recent(job).await,
            Job::Downsample(job) => self.downsample(job).await,
            Job::Purge(job) => self.purge(job).await,
            Job::DropSamples { tenant, month_ms } => self.drop_samples(tenant, month_ms).await,
            Job::DropExemplars { tenant, day_ms } => self.drop_exemplars(tenant, day_ms).await,
            Job::MergeParts(parts) => self.merge_parts(parts).await,
            Job::DropParts(parts) => self.drop_parts(parts).await,
            Job::Reclaim(mut ranges) => {
                if let Some(deleted) = ranges.pop() {
                    self.unreclaimed.retain(|other| *other != deleted);
                    let reclaimed = self.database.reclaim(deleted.clone()).await;
                    if !matches!(reclaimed, Ok(true)) {
                        self.unreclaimed.push(deleted);
                        self.last_reclaim = Instant::now();
                    }
                    // The data is deleted in any case, so this is not a failure of the job.
                    if let Err(error) = reclaimed {
                        warn!(%error, "disk space could not be freed; it is tried again later");
                    }
                }
                self.job = (!ranges.is_empty()).then_some(Job::Reclaim(ranges));
                Ok(false)
            }
        }
    }

    /// Whether the next step only frees disk space. The database does that in a thread of its own,
    /// and may take long.
    pub(crate) fn is_reclaiming(&self, effort: CompactionEffort) -> bool {
        match &self.job {
            Some(job) => matches!(job, Job::Reclaim(..)),
            None => matches!(self.next_job(effort), Some(Job::Reclaim(..))),
        }
    }

    /// Whether the only work left may be to free disk space that readers' snapshots still need.
    pub(crate) fn waits_for_readers(&self) -> bool {
        self.job.is_none() && !self.unreclaimed.is_empty()
    }

    pub(crate) fn has_compaction_work(&self, effort: CompactionEffort) -> bool {
        self.job.is_some() || self.next_job(effort).is_some()
    }
}
