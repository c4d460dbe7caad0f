//! Chooses the next compaction job, from the catalogue of rows and the tenants' retention cutoffs.

use std::time::Duration;

use tributary_model::Tenant;

use super::Writer;
use crate::family::RetentionCutoffs;
use crate::family::recent::RecentRows;
use crate::shard::model::catalogue::RecentRunCount;
use crate::shard::writer::job::{CompactionEffort, DownsampleJob, Job, MergeRecentRows};

/// How often to try again to free the disk space of rows that a reader's snapshot still contained.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(5);
/// Number of checkpoints after which the recent rows of a partition are merged.
const CHECKPOINTS_PER_MERGE: u32 = 8;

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
            let RecentRunCount { commits, last, .. } = *run_count;
            // An ended partition may receive late data for a while: wait until none has come in for
            // some checkpoints.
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

    /// Whether a partition has ended: the tenant has newer data of the same kind, in a later
    /// partition. Reads rely on this: see `Catalogue::blocks_until_ms`.
    fn has_ended(&self, recent: &RecentRows) -> bool {
        let following = self.catalogue.recent_rows.range(recent..).map(|(other, _)| other);
        let mut of_tenant = following.take_while(|other| other.tenant == recent.tenant);
        of_tenant.any(|other| other.kind == recent.kind && other.partition_ms > recent.partition_ms)
    }

    fn months_to_downsample(&self) -> impl Iterator<Item = DownsampleJob> {
        self.catalogue.months_gone(&self.cutoffs).map(|(tenant, tier, month_ms)| {
            let tenant = tenant.clone();
            let tier = *tier;
            let month_ms = *month_ms;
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
