//! Tiered compaction: decides which compaction is due, from the catalogue and the tenants'
//! retention cutoffs.
//!
//! While a period is open, each checkpoint adds a run to it, and runs of the same level are merged.
//! Some time after its end, they become one final run. Late data adds small runs beside that, which
//! is written again only once they have a quarter of its size.
//!
//! No clock is involved. A period has ended when the shard has later data, which it received after
//! the period. If the next period is still empty, a backfill may have stopped in the middle of this
//! one, so it waits as late data does.

use tributary_model::{Tenant, WindowEnd};
use tributary_time::{Millis, Timestamp};

use super::job::{Job, MergeJob, SumsJob};
use crate::delete::TimeRange;
use crate::family::{CutoffsByTenant, RetentionCutoffs, Tier, TimePartition};
use crate::run::{Content, FINAL_LEVEL, Run, RunList, SeriesKind, overlapping};
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::tombstones::TombstoneSet;

/// The number of runs of level 0 that are merged into one. With [`LATER_FAN_IN`], a value is
/// written twice in a period with up to 7 checkpoints, three times with up to 127, and four times
/// with up to 2,047.
const FIRST_FAN_IN: usize = 8;
/// The number of runs of any level above 0 that are merged into one.
const LATER_FAN_IN: usize = 16;

/// The maximum number of input runs of one job.
const MAX_INPUTS: usize = 32;

/// The maximum number of jobs that are planned together.
const MAX_JOBS: usize = 64;

/// The memory for a merge's inputs, in bytes, from which it takes no further run. A run that needs
/// as much by itself is *full*, and is no longer merged with its neighbours.
const MAX_HELD_BYTES: u64 = 16 << 20;

/// The minimum delay after the end of a period before it becomes final. By then all but late data
/// has arrived.
const MIN_FINAL_DELAY: Millis = Millis::from_mins(10);

/// The time over which shards and replicas spread their final merges.
const FINAL_SPREAD: Millis = Millis::from_hours(2);

/// The number of checkpoints that must pass without new data for an ended period before its runs
/// are merged into a final run. This wait applies only to periods that may still get more data.
const QUIET_CHECKPOINTS: u64 = 2;

/// A final run is merged with the runs of late data in its period once it is at most this many
/// times as large as they are together. So a little late data does not rewrite a large run.
const MAX_SIZE_RATIO: u64 = 4;

/// The number of daily index parts that must be missing from a month's index of aggregates before
/// compaction builds or rebuilds that index.
const MIN_PARTS_FOR_MONTH: usize = 4;

/// The planner of compaction, which derives the due jobs from the catalogue.
#[derive(Clone, Copy)]
pub(super) struct Schedule<'a> {
    catalogue: &'a Catalogue,
    cutoffs: &'a CutoffsByTenant,
    /// The id of the last checkpoint.
    checkpoint: u64,
    /// Periods that end at this time or before can become final.
    ended: Timestamp,
}

impl<'a> Schedule<'a> {
    /// Makes a planner for the current catalogue. `received` is when the shard last received
    /// windows. It caps the time of the newest data, since an edge with a wrong clock may have sent
    /// windows for much later times.
    pub(super) fn new(
        catalogue: &'a Catalogue,
        cutoffs: &'a CutoffsByTenant,
        checkpoint: u64,
        received: Timestamp,
        phase: f64,
    ) -> Self {
        let with_data = catalogue.all().filter(|(_, list)| !list.content().is_index());
        let last_periods = with_data.filter_map(|(_, list)| periods(list.recent()).next_back());
        let last_time = |run: &Run| match run.content {
            // Samples from the future are never stored.
            Content::Samples => run.last_time,
            _ => run.last_time.min(received),
        };
        let newest = last_periods.flatten().map(last_time).max().unwrap_or(Timestamp::MIN);
        let delay = MIN_FINAL_DELAY + Millis::from_ms((phase * FINAL_SPREAD.as_ms() as f64) as i64);
        Schedule { catalogue, cutoffs, checkpoint, ended: newest.saturating_sub(delay) }
    }

    /// Plans the jobs of the most urgent kind that has any, not counting purges. No two of them
    /// share a run.
    pub(super) fn jobs(self, is_allowed: impl Fn(&Job) -> bool) -> Vec<Job> {
        let lists = || self.catalogue.all().map(|(tenant, list)| (tenant, list.recent()));
        let groups =
            || lists().flat_map(|(tenant, runs)| mergeable(runs).map(move |runs| (tenant, runs)));
        let tenants = self.catalogue.tenants();
        let kinds: [&mut dyn Iterator<Item = Job>; 6] = [
            &mut self.catalogue.all().filter_map(|(tenant, list)| self.drop(tenant, list)),
            &mut groups().filter_map(|(tenant, runs)| merge_level(tenant, runs)),
            &mut lists().flat_map(|(tenant, runs)| self.downsample(tenant, runs)),
            &mut groups().filter_map(|(tenant, runs)| self.finish(tenant, runs)),
            &mut lists().flat_map(|(tenant, runs)| self.sum_days(tenant, runs)),
            &mut tenants.flat_map(|tenant| self.index_months(tenant)),
        ];
        kinds
            .into_iter()
            .map(|jobs| Iterator::filter(jobs, &is_allowed).take(MAX_JOBS).collect::<Vec<_>>())
            .find(|jobs| !jobs.is_empty())
            .unwrap_or_default()
    }

    /// Plans the jobs that rewrite runs without their deleted data (purges). Returns the log entry
    /// up to which all deletes have been purged, and the jobs for the oldest remaining delete that
    /// has any which `is_allowed` accepts. `cleared` is the log entry that an earlier call
    /// returned.
    pub(super) fn purges(
        self,
        deletes: &TombstoneSet,
        mut cleared: u64,
        is_allowed: impl Fn(&Job) -> bool,
    ) -> (u64, Vec<Job>) {
        let known = cleared;
        let mut is_clear = true;
        for tombstone in
            deletes.iter().filter(|tombstone| tombstone.at > known && tombstone.commit.is_some())
        {
            let tenant = &tombstone.delete.tenant;
            let lists = self.catalogue.lists(tenant);
            let runs = lists.flat_map(|list| list.overlapping(tombstone.delete.range));
            let mut stale = runs.filter(|run| tombstone.may_affect(run)).peekable();
            is_clear &= stale.peek().is_none();
            if is_clear {
                cleared = tombstone.at;
            }
            let purges = stale.map(|run| Job::Purge(tenant.clone(), run.clone()));
            let purges: Vec<_> = purges.filter(&is_allowed).take(MAX_JOBS).collect();
            if !purges.is_empty() {
                return (cleared, purges);
            }
        }
        (cleared, Vec::new())
    }

    fn tenant_cutoffs(self, tenant: &Tenant) -> RetentionCutoffs {
        self.cutoffs.get(tenant).copied().unwrap_or_default()
    }

    fn expired(self, tenant: &Tenant, runs: &'a [Run]) -> &'a [Run] {
        let cutoffs = self.tenant_cutoffs(tenant);
        &runs[..runs.partition_point(|run| run.is_expired(cutoffs))]
    }

    fn drop(self, tenant: &Tenant, list: &RunList) -> Option<Job> {
        let cutoffs = self.tenant_cutoffs(tenant);
        if matches!(list.content(), Content::Deltas { .. }) || !list.first().is_expired(cutoffs) {
            return None;
        }
        let expired = list.iter().take_while(|run| run.is_expired(cutoffs));
        Some(Job::Drop(tenant.clone(), expired.take(MAX_INPUTS).collect()))
    }

    /// Plans the jobs that downsample deltas which are too old for their tier into the coarser tier
    /// that retains them. Each job has the runs of one day.
    fn downsample(self, tenant: &'a Tenant, runs: &'a [Run]) -> impl Iterator<Item = Job> {
        let cutoffs = self.tenant_cutoffs(tenant);
        let days = self.expired(tenant, runs).chunk_by(|run, next| run.day() == next.day());
        days.filter_map(move |runs| {
            let Content::Deltas { kind, layout, .. } = runs[0].content else { return None };
            // Expired hours stay until their whole month has expired, as counters need their sum.
            let is_retained = runs[0].start >= cutoffs.first_month();
            let tier =
                is_retained.then(|| cutoffs.storage_tier(WindowEnd::at(runs[0].period().to)));
            Some(merge(tenant, runs, Content::Deltas { kind, layout, tier }, 0))
        })
    }

    /// Plans the job that merges the runs of one period into a final run. Returns `None` if the
    /// period has not ended, or no merge is due.
    fn finish(self, tenant: &Tenant, runs: &[Run]) -> Option<Job> {
        let last = runs.last()?;
        let ended = match last.content {
            Content::Deltas { tier: Some(Tier::Hours), .. } => self.tenant_cutoffs(tenant).minutes,
            content if content.is_downsampled() => Timestamp::MAX,
            _ => self.ended,
        };
        let is_archived = |run: &Run| run.rows().is_archived;
        let end = last.period().to;
        let next_period = TimeRange { from: end, to: end.saturating_add(Millis::ONE) };
        let is_followed = || !self.catalogue.runs_in(tenant, last.content, next_period).is_empty();
        let may_grow = !is_archived(last) && (is_archived(&runs[0]) || !is_followed());
        let is_quiet = self.checkpoint >= last.last_checkpoint + QUIET_CHECKPOINTS;
        if end > ended || (may_grow && !is_quiet) {
            return None;
        }
        let mut later_bytes: u64 = runs.iter().map(Run::bytes).sum();
        let first = runs.iter().position(|run| {
            later_bytes -= run.bytes();
            !is_archived(run) || run.bytes() <= MAX_SIZE_RATIO * later_bytes
        })?;
        Some(merge(tenant, &runs[first..], last.content, FINAL_LEVEL))
    }

    /// Plans the jobs that make the daily sums of aggregates, for each day whose runs are final.
    /// Also plans to drop daily sums that are stale, as they are after late data.
    fn sum_days(self, tenant: &'a Tenant, runs: &'a [Run]) -> impl Iterator<Item = Job> {
        let cutoffs = self.tenant_cutoffs(tenant);
        let days = runs.chunk_by(|run, next| run.day() == next.day());
        let days = runs[0].content.day_sums().map(|content| days.map(move |runs| (content, runs)));
        days.into_iter().flatten().filter_map(move |(content, runs)| {
            if let Some(sums) = self.catalogue.day_sums(tenant, &runs[0]) {
                let is_stale = !sums.is_sum_of(runs, cutoffs);
                return is_stale.then(|| Job::Drop(tenant.clone(), vec![sums.clone()]));
            }
            let start = runs[0].day().start();
            let is_due = start + Millis::DAY <= self.ended
                && start >= content.cutoff(cutoffs)
                && (2..=MAX_INPUTS).contains(&runs.len())
                && runs.iter().all(|run| run.rows().is_archived);
            if !is_due {
                return None;
            }
            let inputs = runs.to_vec();
            Some(Job::Merge(MergeJob {
                tenant: tenant.clone(),
                inputs,
                content,
                level: FINAL_LEVEL,
            }))
        })
    }

    /// Plans the jobs that merge the daily index parts of aggregates into one index for each month
    /// that has ended. The daily parts stay.
    fn index_months(self, tenant: &'a Tenant) -> impl Iterator<Item = Job> {
        let content = Content::MonthIndex(SeriesKind::Aggregates);
        let days = self.catalogue.runs(tenant, Content::Index(SeriesKind::Aggregates));
        months(days).filter_map(move |(month, days)| {
            let known = self.catalogue.runs_in(tenant, content, month);
            let is_new = |day: &&Run| {
                known.iter().all(|month_index| day.last_checkpoint > month_index.last_checkpoint)
            };
            let inputs = days.iter().filter(is_new).chain(known);
            let is_due = month.to <= self.ended
                && month.from >= self.tenant_cutoffs(tenant).hours
                && days.iter().filter(is_new).count() >= MIN_PARTS_FOR_MONTH
                && inputs.clone().map(held_bytes).sum::<u64>() <= 2 * MAX_HELD_BYTES;
            if !is_due {
                return None;
            }
            let inputs = inputs.cloned().collect();
            Some(Job::Merge(MergeJob {
                tenant: tenant.clone(),
                inputs,
                content,
                level: FINAL_LEVEL,
            }))
        })
    }
}

/// The planning of operation sums (decision 0117). Their index shows which days have them, and of
/// which version.
impl<'a> Schedule<'a> {
    /// Plans the jobs that drop, make and merge operation sums. No two of them share a run.
    pub(super) fn operation_jobs(
        self,
        deletes: &TombstoneSet,
        is_allowed: impl Fn(&Job) -> bool,
    ) -> Vec<Job> {
        let jobs = self.catalogue.tenants().flat_map(|tenant| {
            let index = self.catalogue.runs(tenant, Content::Index(SeriesKind::Groups));
            months(index).flat_map(|(month, index)| self.sum_month(tenant, month, index, deletes))
        });
        jobs.filter(is_allowed).take(MAX_JOBS).collect()
    }

    /// Plans the next jobs for the operation sums of one month: dropping stale sums, making missing
    /// ones, or merging the days. `index` has the index parts of the month's label sets.
    fn sum_month(
        self,
        tenant: &Tenant,
        month: TimeRange,
        index: &[Run],
        deletes: &TombstoneSet,
    ) -> Vec<Job> {
        let lists = self.catalogue.group_runs(tenant);
        let lists = lists.filter(|runs| runs[0].content.is_for_operation_sums());
        let sums: Vec<_> = lists.flat_map(|runs| overlapping(runs, month)).collect();
        let parts = || sums.iter().filter(|run| run.content.is_index());
        let retained = TimeRange { from: self.tenant_cutoffs(tenant).hours, ..TimeRange::ALL };
        let last_change = |range: TimeRange| {
            self.catalogue.last_change(tenant, range.intersection(retained), deletes)
        };
        if let Some(stale) = parts().find(|part| part.version < last_change(part.period())) {
            // A run of the month has the sums of all its days.
            let is_merged = sums.iter().any(|run| run.period() == month);
            let dropped = sums.iter().filter(|run| is_merged || run.start == stale.start);
            return vec![Job::Drop(tenant.clone(), dropped.copied().cloned().collect())];
        }
        let is_missing = |day: &&[Run]| {
            day[0].start >= retained.from
                && !parts().any(|part| part.period().contains(day[0].period().to))
        };
        let missing: Vec<_> = periods(index).filter(is_missing).collect();
        if !missing.is_empty() {
            return missing.into_iter().filter_map(|index| self.sum_day(tenant, index)).collect();
        }
        // Late data would make all days of a merged month again.
        let is_quiet = || last_change(month).saturating_add(QUIET_CHECKPOINTS) <= self.checkpoint;
        if month.to > self.ended || !is_quiet() {
            return Vec::new();
        }
        // The sums come before their index, which may be too large to be merged.
        let Some(days) = sums.iter().rfind(|run| run.period() != month).map(|run| run.content)
        else {
            return Vec::new();
        };
        let content = match days {
            Content::OperationSums { layout, .. } => {
                Content::OperationSums { layout, is_month: true }
            }
            _ => Content::MonthIndex(SeriesKind::Operations),
        };
        let runs = |content| self.catalogue.runs_in(tenant, content, month);
        let inputs = [runs(content), runs(days)].concat();
        if held_bytes(&inputs[0]) >= MAX_HELD_BYTES {
            return Vec::new();
        }
        vec![merge(tenant, &inputs, content, FINAL_LEVEL)]
    }

    /// Plans the job that makes the operation sums of a day, once the day has ended and its runs
    /// are final. `index` has the day's index parts.
    fn sum_day(self, tenant: &Tenant, index: &[Run]) -> Option<Job> {
        let day = index[0].period();
        let inputs: Vec<_> = self.catalogue.label_set_runs(tenant, day).cloned().collect();
        let is_due = day.to <= self.ended
            && inputs.iter().all(|run| run.rows().is_archived)
            && index.iter().map(held_bytes).sum::<u64>() <= 2 * MAX_HELD_BYTES;
        let job = SumsJob { tenant: tenant.clone(), index: index.to_vec(), inputs };
        is_due.then_some(Job::SumOperations(job))
    }
}

/// Plans a job that merges consecutive runs of one level into a run of the next level. Returns
/// `None` if no level has enough runs.
fn merge_level(tenant: &Tenant, runs: &[Run]) -> Option<Job> {
    let is_due = |runs: &&[Run]| match runs[0].level {
        0 => runs.len() >= FIRST_FAN_IN,
        level => level < FINAL_LEVEL - 1 && runs.len() >= LATER_FAN_IN,
    };
    let runs = runs.chunk_by(|run, next| run.level == next.level).find(is_due)?;
    Some(merge(tenant, runs, runs[0].content, runs[0].level + 1))
}

/// Plans a merge of as many of these runs as one job can take, beginning with the first.
fn merge(tenant: &Tenant, runs: &[Run], content: Content, level: u8) -> Job {
    let mut inputs = Vec::new();
    let mut bytes = 0;
    for run in runs.iter().take(MAX_INPUTS) {
        inputs.push(run.clone());
        bytes += held_bytes(run);
        if bytes >= MAX_HELD_BYTES {
            break;
        }
    }
    Job::Merge(MergeJob { tenant: tenant.clone(), inputs, content, level })
}

/// The memory that a merge needs for one input run, in bytes. A merge reads an index as a whole,
/// and other runs one entry at a time.
fn held_bytes(run: &Run) -> u64 {
    if run.content.is_index() { run.bytes() } else { 4 * run.largest_entry }
}

/// Divides the runs of one content into those that may be merged with each other.
fn mergeable(runs: &[Run]) -> impl Iterator<Item = &[Run]> {
    let is_full = |run: &Run| held_bytes(run) >= MAX_HELD_BYTES;
    runs.chunk_by(move |run, next| run.start == next.start && !is_full(run) && !is_full(next))
}

/// Divides the runs of one content by month.
fn months(runs: &[Run]) -> impl Iterator<Item = (TimeRange, &[Run])> {
    TimePartition::Month
        .divide(runs, |run| run.start.saturating_add(Millis::ONE))
        .map(|(from, runs)| (TimeRange { from, to: TimePartition::Month.end(from) }, runs))
}

/// Divides the runs of one content by period.
fn periods(runs: &[Run]) -> impl DoubleEndedIterator<Item = &[Run]> {
    runs.chunk_by(|run, next| run.start == next.start)
}

#[cfg(test)]
#[path = "schedule_test.rs"]
mod tests;
