//! The jobs of compaction.

use tributary_journal::disk::DeletedRange;
use tributary_model::Tenant;

use crate::family::index::{PartKey, SeriesKind};
use crate::family::recent::RecentRows;
use crate::family::tombstone::Tombstone;
use crate::family::{Day, Tier};

/// A compaction job. Long ones are done in steps, and carry the position at which the next step
/// continues.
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
    /// Frees the disk space of deleted ranges, which new snapshots do not contain any more; starts
    /// with the last one.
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
    /// The last checkpoint when the job began. Later ones may have added rows that the job did not
    /// see.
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

/// Removes the data that one tombstone hides, in steps.
#[derive(Clone, Debug)]
pub(super) struct PurgeJob {
    pub(super) tombstone: Tombstone,
    /// Rows that may contain deleted data and have not been purged yet. The last target is in
    /// progress.
    pub(super) targets: Vec<PurgeTarget>,
    /// Number of the tombstone's groups or series that have been purged in the last target.
    pub(super) purged: usize,
}

/// A set of rows that may contain deleted data. Months and days are given by their start in
/// milliseconds.
#[derive(Clone, Debug)]
pub(super) enum PurgeTarget {
    RecentRows(RecentRows),
    MonthOfBlocks(Tier, i64),
    MonthOfSamples(i64),
    HourOfExemplars(i64),
}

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
