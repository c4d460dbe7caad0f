//! Writes a shard's runs: checkpoints and compaction. The writer owns the shard's database, and
//! works beside the task that applies entries.
//!
//! ```text
//!       checkpoint            merge              its period ends             its tier expires
//! head ───────────▶ level 0 ────────▶ level 1 ──────────────────▶ final ────────────────────▶ coarser
//!                  ╰──── the family `recent` ───╯                ╰────── the family `archive` ──────╯
//! ```
//!
//! Each arrow writes a new run, in one or several batches. The last batch also changes the
//! catalogue. So a delta is in exactly one run for every reader, and after every crash. Only a
//! checkpoint writes new data. Compaction changes where data is but not what a query returns, so it
//! can run at any time. It leaves out deleted data.

mod checkpoint;
mod combiner;
mod garbage;
mod head_runs;
mod index;
mod job;
mod merge;
mod operation_sums;
mod schedule;
mod scrub;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;
use tributary_disk::{Batch, Snapshot};
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_time::Timestamp;

use self::garbage::Garbage;
use self::job::Job;
use self::merge::Merge;
use self::schedule::Schedule;
use crate::family::commit::{CheckpointRow, StateRow};
use crate::family::{self, CutoffsByTenant};
use crate::late_periods::LatePeriodsByTenant;
use crate::run::Run;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::error::ShardError;
use crate::shard::model::ingested_samples::IngestedSamples;
use crate::shard::model::layouts::Layouts;
use crate::shard::model::tombstones::TombstoneSet;
use crate::shard::model::view::ViewData;
use crate::shard::storage::database::Database;
use crate::shard::storage::load::LoadedShard;

/// Writes checkpoints and compacts runs, one step at a time.
pub(crate) struct Writer {
    pub(crate) database: Database,
    /// The last checkpoint that is known to be durable.
    pub(crate) written: CheckpointRow,
    catalogue: Arc<Catalogue>,
    // This field and the next three hold the state as of the last checkpoint.
    cutoffs: Arc<CutoffsByTenant>,
    layouts: Arc<Layouts>,
    deletes: Arc<TombstoneSet>,
    ingested: IngestedSamples,
    /// The late periods that the database has. Below format level 3 they are only in memory.
    late_periods: LatePeriodsByTenant,
    /// When the last windows that a checkpoint has written were received.
    received: Timestamp,
    /// The fraction that spreads the compaction of shards over time. See
    /// [`ShardOptions::phase`](crate::shard::ShardOptions::phase).
    phase: f64,
    /// The number of the next run.
    next_number: u64,
    /// The numbers of the runs of a checkpoint that has failed. The next attempt deletes whatever
    /// was written of them.
    unconfirmed: Vec<u64>,
    /// The log entry of the last purged tombstone. No run still has data that this tombstone or an
    /// earlier one hides.
    cleared: u64,
    /// The counts of the writer's work since the store's metrics were last updated.
    pub(crate) done: WriterCounts,
    /// The format level up to which the writer may write.
    format_level: u32,
    /// The merge that is in progress.
    merge: Option<Merge>,
    /// The planned jobs that have not begun yet.
    jobs: VecDeque<Job>,
    garbage: Garbage,
    /// The compaction debt: the number of bytes that compaction still has to read before the next
    /// checkpoint may begin. It is ignored while compaction has no work.
    debt_bytes: u64,
    /// The compaction jobs that have failed, by the number of their first run. Each has the time
    /// until which it is skipped, so that other jobs can run.
    postponed: BTreeMap<u64, Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriterCounts {
    /// The number of samples that were dropped because there was another value for the same time.
    pub(crate) conflicts: u64,
    pub(crate) written_bytes: u64,
}

/// How long a failed job is skipped. The first checkpoint after that plans it again.
const POSTPONED_TIME: Duration = Duration::from_secs(30 * 60);

/// The compaction debt for each byte that a checkpoint writes: compaction has to read this many
/// bytes before the next checkpoint, unless it has nothing left to do. That is more than it needs
/// on average, so a backfill cannot outrun it.
const DEBT_FACTOR: u64 = 6;

/// The minimum number of bytes by which each step reduces the debt of compaction, so that many tiny
/// runs cannot hold up a checkpoint for long.
const MIN_PAYMENT_BYTES: u64 = 64 << 10;

/// The size in bytes from which a run of the archive gets RocksDB files of its own, so that
/// dropping it rewrites nothing. Smaller runs share a file.
const OWN_FILES_BYTES: u64 = 1 << 20;

impl Writer {
    pub(crate) fn new(database: Database, loaded: &LoadedShard, phase: f64) -> Self {
        let ViewData { catalogue, cutoffs, layouts, ingested, late_periods, .. } =
            (*loaded.view).clone();
        let runs = catalogue.all().flat_map(|(_, list)| list.iter()).map(|run| run.number);
        let numbers = runs.chain(loaded.garbage.iter().map(|rows| rows.number));
        let last_used = loaded.view.layouts_last_used.values().copied().max();
        let mut writer = Writer {
            database,
            written: loaded.written,
            next_number: numbers.max().map_or(0, |last| last + 1),
            catalogue,
            cutoffs,
            layouts,
            deletes: loaded.deletes.clone(),
            ingested,
            late_periods,
            received: last_used.unwrap_or(Timestamp::MIN),
            phase,
            unconfirmed: Vec::new(),
            cleared: 0,
            done: WriterCounts::default(),
            format_level: Levels::SUPPORTED.oldest,
            merge: None,
            jobs: VecDeque::new(),
            garbage: Garbage::new(loaded.garbage.clone()),
            debt_bytes: 0,
            postponed: BTreeMap::new(),
        };
        writer.plan();
        writer
    }

    /// Makes a new writer for the same database, after that was opened again. Failed jobs stay
    /// postponed, or a merge would fill the disk again and again.
    pub(crate) fn reloaded(self, loaded: &LoadedShard) -> Self {
        let mut writer = Writer::new(self.database, loaded, self.phase);
        writer.postponed = self.postponed;
        writer.plan();
        writer
    }

    /// Lets the writer use the formats of this level from now on.
    pub(crate) fn allow_level(&mut self, level: u32) {
        if level > self.format_level {
            self.format_level = level;
            self.plan();
        }
    }

    pub(crate) fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.database.snapshot()
    }

    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        self.catalogue.clone()
    }

    /// When the next step of compaction is due. `None` if there is nothing to do.
    pub(crate) fn compaction_due(&self) -> Option<Instant> {
        if self.has_job() { Some(Instant::now()) } else { self.garbage.due() }
    }

    /// Whether compaction is lagging, so that it has to go on before the next checkpoint.
    pub(crate) fn is_lagging(&self) -> bool {
        self.debt_bytes > 0 && self.has_job()
    }

    /// Whether the next step only frees disk space. The database does that in a thread of its own,
    /// and may take long.
    pub(crate) fn is_collecting(&self) -> bool {
        self.merge.is_none() && (self.jobs.is_empty() || self.garbage.is_urgent())
    }

    /// Does one step of compaction. Returns whether it wrote anything.
    pub(crate) async fn compact(&mut self) -> Result<bool, ShardError> {
        self.debt_bytes = self.debt_bytes.saturating_sub(MIN_PAYMENT_BYTES);
        if self.is_collecting() {
            return self.garbage.collect(&mut self.database, &self.catalogue).await;
        }
        let first_run = self.merge.as_ref().map(Merge::first_run);
        let first_run = first_run.or(self.jobs.front().map(Job::first_run));
        let stepped = self.step().await;
        if stepped.is_err() {
            // A disk that cannot read some rows may still read others.
            if let Some(first_run) = first_run {
                self.postponed.insert(first_run, Instant::now() + POSTPONED_TIME);
            }
        }
        if !self.has_job() {
            self.plan();
        }
        match stepped {
            Err(error) if !self.database.has_failed() && !error.is_damage() => {
                warn!(%error, "compaction of some runs failed, and is tried again later");
                Ok(false)
            }
            stepped => stepped.map(|()| true),
        }
    }

    fn has_job(&self) -> bool {
        self.merge.is_some() || !self.jobs.is_empty()
    }

    async fn step(&mut self) -> Result<(), ShardError> {
        if let Some(merge) = self.merge.take() {
            return self.continue_merge(merge).await;
        }
        match self.jobs.pop_front() {
            Some(Job::Merge(job)) if job.content.is_index() => self.merge_index(job).await,
            Some(Job::Merge(job)) => self.begin_merge(job).await,
            Some(Job::Purge(tenant, run)) => self.purge(tenant, run).await,
            Some(Job::Drop(tenant, runs)) => {
                self.replace(&tenant, Batch::default(), &runs, Vec::new()).await
            }
            Some(Job::SumOperations(job)) => self.sum_operations(job).await,
            None => Ok(()),
        }
    }

    /// Plans the next jobs. It must be called after the last job, and after each checkpoint.
    fn plan(&mut self) {
        self.postponed.retain(|_, until| Instant::now() < *until);
        self.catalogue.pack();
        let Writer { catalogue, cutoffs, written, received, phase, .. } = &*self;
        let schedule = Schedule::new(catalogue, cutoffs, written.id, *received, *phase);
        // Dropping a run needs neither its rows nor disk space.
        let is_allowed = |job: &Job| {
            matches!(job, Job::Drop(..)) || !self.postponed.contains_key(&job.first_run())
        };
        let (cleared, purges) = schedule.purges(&self.deletes, self.cleared, is_allowed);
        let mut jobs = schedule.jobs(is_allowed);
        if jobs.is_empty() {
            jobs = purges;
        }
        if jobs.is_empty() && self.format_level >= Levels::OPERATION_SUMS {
            jobs = schedule.operation_jobs(&self.deletes, is_allowed);
        }
        // A merge in progress will replace runs that these jobs name, and is followed by a new
        // plan.
        self.jobs = if self.merge.is_some() { VecDeque::new() } else { jobs.into() };
        self.cleared = cleared;
    }

    fn take_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// Atomically replaces the runs `replaced` by the `new` ones, on disk and in the catalogue.
    /// `batch` has the last rows of the new runs. After an error nothing has changed.
    async fn replace(
        &mut self,
        tenant: &Tenant,
        mut batch: Batch,
        replaced: &[Run],
        new: Vec<Run>,
    ) -> Result<(), ShardError> {
        for run in replaced {
            Garbage::retire(run.rows(), &mut batch);
        }
        for run in &new {
            put_state(&mut batch, &StateRow::Run(tenant.clone(), run.clone()));
        }
        self.write(batch).await?;
        let is_merged_again = new.iter().any(|run| !run.rows().is_archived);
        let catalogue = Arc::make_mut(&mut self.catalogue);
        for run in replaced {
            catalogue.remove(tenant, run);
            self.garbage.add_retired(run, !is_merged_again);
        }
        for run in new {
            catalogue.insert(tenant, run);
        }
        Ok(())
    }

    async fn write(&mut self, batch: Batch) -> Result<(), ShardError> {
        let bytes = batch.bytes() as u64;
        self.database.write(batch).await?;
        self.done.written_bytes += bytes;
        Ok(())
    }

    /// Ends the current file of the archive, before and after a large run is written to it.
    async fn end_file(&mut self, run: &Run, bytes: u64) -> Result<(), ShardError> {
        if run.rows().is_archived && bytes >= OWN_FILES_BYTES {
            self.database.flush().await?;
        }
        Ok(())
    }
}

fn put_state(batch: &mut Batch, row: &StateRow) {
    batch.put(family::COMMIT, row.key(), row.value());
}
