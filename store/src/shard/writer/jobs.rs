//! Chooses the next compaction job, from the catalogue of rows and the tenants' retention cutoffs.

use std::time::Duration;

use tributary_journal::disk::DeletedRange;
use tributary_spanmetrics::Tenant;

use super::Writer;
use super::purge::PurgeJob;
use crate::family::index::{PartKey, SeriesKind};
use crate::family::recent::RecentRows;
use crate::family::{Day, RetentionCutoffs, Tier};
use crate::shard::storage::catalogue::RecentRunCount;

/// A compaction job. Long ones are done in steps, and carry the position at which the next step continues.
#[derive(Clone, Debug)]
pub(super) enum Job {
    RecentRows(MergeRecentRows),
    Downsample(DownsampleJob),
    Purge(PurgeJob),
    /// Deletes an expired month of samples.
    DropSamples {
        tenant: Tenant,
        month_ms: i64,
    },
    /// Deletes an expired day of exemplars.
    DropExemplars {
        tenant: Tenant,
        day_ms: i64,
    },
    /// Merges parts of one day's index.
    MergeParts(Vec<PartKey>),
    /// Deletes the index of a tenant's expired days.
    DropParts(Vec<PartKey>),
    /// Frees the disk space of deleted ranges, which new snapshots do not contain any more; starts with the last one.
    Reclaim(Vec<DeletedRange>),
}

/// How much to compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CompactionEffort {
    /// Only what keeps the number of rows within limits.
    Required,
    /// Everything that reduces the number of rows. For times when the shard has nothing else to do.
    Full,
}

/// Merges the recent rows of each group or series in a partition.
#[derive(Clone, Debug)]
pub(super) struct MergeRecentRows {
    pub(super) recent: RecentRows,
    /// Whether the partition has ended, so that the rows move to blocks or samples.
    pub(super) has_ended: bool,
    pub(super) effort: CompactionEffort,
    /// The last checkpoint when the job began. Later ones may have added rows that the job did not see.
    pub(super) since: u64,
    /// The key at which the next step continues.
    pub(super) cursor: Vec<u8>,
}

/// Moves a month of blocks to a coarser tier, since its own tier has expired.
#[derive(Clone, Debug)]
pub(super) struct DownsampleJob {
    pub(super) tenant: Tenant,
    pub(super) tier: Tier,
    pub(super) month_ms: i64,
    /// The key at which the next step continues; empty at the beginning.
    pub(super) cursor: Vec<u8>,
}

/// How often to try again to free the disk space of rows that a reader's snapshot still contained.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);
/// Number of checkpoints after which the recent rows of a partition are merged.
const CHECKPOINTS_PER_MERGE: u32 = 8;

/// Identifies a job, regardless of its progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum JobKey {
    RecentRows(RecentRows),
    Downsample(Tenant, Tier, i64),
    Purge,
    DropSamples(Tenant, i64),
    DropExemplars(Tenant, i64),
    MergeParts(Tenant, SeriesKind, Day),
    DropParts(Tenant, SeriesKind),
    Reclaim,
}

impl Job {
    pub(super) fn key(&self) -> JobKey {
        match self {
            Job::RecentRows(MergeRecentRows { recent, .. }) => JobKey::RecentRows(recent.clone()),
            Job::Downsample(job) => JobKey::Downsample(job.tenant.clone(), job.tier, job.month_ms),
            Job::Purge(_) => JobKey::Purge,
            Job::DropSamples { tenant, month_ms } => JobKey::DropSamples(tenant.clone(), *month_ms),
            Job::DropExemplars { tenant, day_ms } => JobKey::DropExemplars(tenant.clone(), *day_ms),
            Job::MergeParts(parts) => {
                let PartKey { tenant, of, day, .. } = parts[0].clone();
                JobKey::MergeParts(tenant, of, day)
            }
            Job::DropParts(parts) => JobKey::DropParts(parts[0].tenant.clone(), parts[0].of),
            Job::Reclaim(..) => JobKey::Reclaim,
        }
    }
}

impl Writer {
    /// Returns the most urgent job, without those that failed lately.
    pub(super) fn next_job(&self, effort: CompactionEffort) -> Option<Job> {
        let is_postponed = |job: &Job| {
            let until = self.postponed.get(&job.key());
            until.is_some_and(|until| self.written.id < *until)
        };
        let jobs = self.recent_to_merge(effort).map(Job::RecentRows);
        let jobs = jobs.chain(self.months_to_downsample().map(Job::Downsample));
        let jobs = jobs.chain(self.samples_to_drop());
        let jobs = jobs.chain(self.exemplars_to_drop());
        // After the expired months, which are dropped together with the deleted data in them.
        let jobs = jobs.chain(self.next_purge().map(Job::Purge));
        let jobs = jobs.chain(self.parts_to_drop().map(Job::DropParts));
        let jobs = jobs.chain(self.parts_to_merge().map(Job::MergeParts));
        let is_due =
            effort == CompactionEffort::Full || self.last_reclaim.elapsed() > RECLAIM_INTERVAL;
        let reclaim = (is_due && !self.unreclaimed.is_empty())
            .then(|| Job::Reclaim(self.unreclaimed.clone()));
        let mut jobs = jobs.chain(reclaim);
        jobs.find(|job| self.postponed.is_empty() || !is_postponed(job))
    }

    fn recent_to_merge(&self, effort: CompactionEffort) -> impl Iterator<Item = MergeRecentRows> {
        self.catalogue.recent_rows.iter().filter_map(move |(recent, run_count)| {
            let has_ended = self.has_ended(recent);
            let RecentRunCount { commits, last } = *run_count;
            // An ended partition may receive late data for a while: wait until none has come in for some checkpoints.
            let is_settled =
                has_ended && self.written.id >= last + u64::from(CHECKPOINTS_PER_MERGE);
            let is_due = match effort {
                CompactionEffort::Required => commits >= CHECKPOINTS_PER_MERGE || is_settled,
                CompactionEffort::Full => commits > 1 || (has_ended && commits > 0),
            };
            is_due.then(|| MergeRecentRows {
                recent: recent.clone(),
                has_ended,
                effort,
                since: self.written.id,
                cursor: recent.prefix().done(),
            })
        })
    }

    /// Whether a partition has ended: the tenant has newer data of the same kind, in a later partition.
    fn has_ended(&self, recent: &RecentRows) -> bool {
        let following = self.catalogue.recent_rows.range(recent..).map(|(other, _)| other);
        let mut of_tenant = following.take_while(|other| other.tenant == recent.tenant);
        of_tenant.any(|other| other.kind == recent.kind && other.partition_ms > recent.partition_ms)
    }

    fn months_to_downsample(&self) -> impl Iterator<Item = DownsampleJob> {
        self.catalogue.months_gone(&self.cutoffs).map(|(tenant, tier, month_ms)| {
            let (tenant, tier, month_ms) = (tenant.clone(), *tier, *month_ms);
            DownsampleJob { tenant, tier, month_ms, cursor: Vec::new() }
        })
    }

    fn samples_to_drop(&self) -> impl Iterator<Item = Job> {
        let months = self.catalogue.months_of_samples_gone(&self.cutoffs);
        months.map(|(tenant, month_ms)| Job::DropSamples {
            tenant: tenant.clone(),
            month_ms: *month_ms,
        })
    }

    fn exemplars_to_drop(&self) -> impl Iterator<Item = Job> {
        let days = self.catalogue.days_of_exemplars_gone(&self.cutoffs);
        days.map(|(tenant, day_ms)| Job::DropExemplars { tenant: tenant.clone(), day_ms: *day_ms })
    }

    pub(super) fn cutoffs_of(&self, tenant: &Tenant) -> RetentionCutoffs {
        self.cutoffs.get(tenant).copied().unwrap_or_default()
    }
}
