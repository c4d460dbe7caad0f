//! Compacts recent rows. While a partition of time is open, the rows of each group or series are
//! merged into fewer; once it has ended, they move to blocks or samples.

use std::sync::Arc;

use tokio::task::yield_now;
use tracing::warn;
use tributary_journal::disk::{Batch, DeletedRange, KeyValue, Snapshot};
use tributary_model::{GroupId, Layout, SeriesId, WindowEnd};

use super::Writer;
use super::merge::{MergePolicy, add_to_partition, first_to_merge, merge_blocks};
use super::series_rows::{SeriesRows, next_series};
use crate::family::blocks::with_sums::encode_recent;
use crate::family::blocks::{self, Block, BlockKey};
use crate::family::dictionary::SeriesRef;
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::{self, Points, SampleKey};
use crate::family::totals::{CounterSum, MonthKey};
use crate::family::{
    self, Damaged, RetentionCutoffs, Tier, TimePartition, after_prefix, all_of, one,
};
use crate::shard::model::error::ShardError;
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};
use crate::shard::writer::job::{CompactionEffort, Job, MergeRecentRows};

/// Number of recent rows at which a series' samples are merged.
const SAMPLE_ROWS_TO_MERGE: usize = 8;
/// Rows of one series are not merged if their histograms take more memory than this, in bytes. That
/// takes several large ones a second.
const MAX_MERGED_BYTES: u64 = 16 << 20;

impl Writer {
    /// Merges or moves the rows of some groups or series. Returns whether anything was written.
    pub(super) async fn merge_recent(
        &mut self,
        mut job: MergeRecentRows,
    ) -> Result<bool, ShardError> {
        let snapshot = self.database.snapshot();
        let end = after_prefix(&job.recent.prefix().done());
        let mut range = (job.cursor.clone(), end);
        let prefix_len = job.recent.of_series_ref(0).done().len();
        let series = next_series(&*snapshot, family::RECENT, &mut range, prefix_len).await?;
        if series.is_empty() {
            self.end_merge(&*snapshot, &job).await?;
            return Ok(false);
        }
        let mut batch = Batch::default();
        match (job.recent.kind, job.has_ended) {
            (Kind::Deltas(id), has_ended) => {
                let key = (job.recent.tenant.clone(), id);
                let Some(layout) = self.layouts.get(&key).cloned() else {
                    let partition_ms = job.recent.partition_ms;
                    warn!(
                        layout = id.0,
                        partition_ms, "recent rows have an unknown layout and are not compacted"
                    );
                    self.end_merge(&*snapshot, &job).await?;
                    return Ok(false);
                };
                if has_ended {
                    self.move_deltas(&*snapshot, &job.recent, &layout, series, &mut batch).await?;
                } else {
                    self.merge_deltas(&job, &layout, series, &mut batch).await?;
                }
            }
            (Kind::Samples, true) => {
                self.move_samples(&*snapshot, &job.recent, series, &mut batch).await?;
            }
            (Kind::Samples, false) => self.merge_samples(&job.recent, series, &mut batch).await?,
        }
        let has_written = !batch.is_empty();
        if has_written {
            self.database.write(batch).await?;
        }
        job.cursor = range.0;
        self.job = Some(Job::RecentRows(job));
        Ok(has_written)
    }

    /// Ends a job: notes which rows are left, and frees the disk space of the deleted ones.
    async fn end_merge(
        &mut self,
        snapshot: &dyn Snapshot,
        job: &MergeRecentRows,
    ) -> Result<(), ShardError> {
        let all = job.recent.prefix().done();
        let range = (all.clone(), after_prefix(&all));
        let is_empty = snapshot.page(family::RECENT, range.clone(), 1).await?.is_empty();
        let commits = u32::try_from(self.written.id - job.since).unwrap_or(u32::MAX);
        let last = self.written.id;
        let all_recent = &mut Arc::make_mut(&mut self.catalogue).recent_rows;
        if is_empty || job.effort == CompactionEffort::Full {
            // A step of its own, as new views still contain the rows until this step is done.
            let deleted = DeletedRange { family: family::RECENT, range, is_for_good: false };
            self.job = Some(Job::Reclaim(vec![deleted]));
        }
        if is_empty {
            all_recent.remove(&job.recent);
        } else if let Some(run_count) = all_recent.get_mut(&job.recent) {
            // The rows that are left came in while the job was running.
            run_count.commits = commits;
            run_count.last = run_count.last.max(if job.has_ended { last } else { 0 });
        }
        Ok(())
    }

    /// Moves the recent rows of groups to the blocks of their tier, and adds them to the partition
    /// and monthly sums.
    async fn move_deltas(
        &mut self,
        snapshot: &dyn Snapshot,
        recent: &RecentRows,
        layout: &Layout,
        series: Vec<SeriesRows>,
        batch: &mut Batch,
    ) -> Result<(), ShardError> {
        let Kind::Deltas(id) = recent.kind else { return Ok(()) };
        let cutoffs = self.cutoffs_of(&recent.tenant);
        let deletes = self.deletes.clone();
        let month_ms = TimePartition::Month.start(recent.partition_ms.saturating_add(1));
        let keys: Vec<_> = series.iter().map(|(prefix, _)| block_key(recent, id, prefix)).collect();
        let months: Vec<_> = keys.iter().map(|key| month_key(key, month_ms).key()).collect();
        let blocks = keys.iter().map(|key| all_of(key.prefix().done())).collect();
        let blocks = snapshot.scan(family::BLOCKS, blocks).await?;
        let partitions = keys.iter().map(|key| one(key.prefix().done())).collect();
        let partitions = snapshot.scan(family::TOTALS, partitions).await?;
        let of_months = months.iter().map(|key| one(key.clone())).collect();
        let of_months = snapshot.scan(family::TOTALS, of_months).await?;
        let existing = blocks.iter().zip(&partitions).zip(&of_months);
        for (((key, month), (_, rows)), ((blocks, partition), of_month)) in
            keys.iter().zip(months).zip(&series).zip(existing)
        {
            let tombstones = deletes.of(&key.tenant, SeriesRef::Group(key.group));
            let block = merge_blocks(rows, layout, &tombstones, Tier::Raw.width_ms(layout))?;
            if block.is_empty() {
                // All of the group's data has expired.
                rows.iter().for_each(|(key, _)| batch.delete(family::RECENT, key.to_vec()));
                continue;
            }
            let added = block.sum();
            batch.put(family::TOTALS, month, sum_with(&added, of_month, layout)?.value());
            if TimePartition::Month.end(month_ms) > cutoffs.minutes_ms {
                let sum = sum_with(&added, partition, layout)?;
                batch.put(family::TOTALS, key.prefix().done(), sum.value());
            }
            let row_version = self.row_version();
            for (tier, first, block) in by_tier(block, cutoffs) {
                let partition_ms = tier.partition(layout).start(first.0);
                let key = BlockKey { tier, partition_ms, ..key.clone() };
                let of_tier;
                let existing = if tier == Tier::Raw {
                    blocks
                } else {
                    of_tier =
                        snapshot.scan(tier.family(), vec![all_of(key.prefix().done())]).await?;
                    &of_tier[0]
                };
                add_to_partition(batch, &key, layout, &tombstones, row_version, block, existing)?;
                self.add_month(&key, month_ms);
            }
            rows.iter().for_each(|(key, _)| batch.delete(family::RECENT, key.to_vec()));
            // Encoding a group's block takes about a millisecond: let other tasks run.
            yield_now().await;
        }
        Ok(())
    }

    /// Notes in the catalogue that a month has blocks.
    pub(super) fn add_month(&mut self, key: &BlockKey, month_ms: i64) {
        let month = (key.tenant.clone(), key.tier, month_ms);
        if !self.catalogue.months.contains(&month) {
            Arc::make_mut(&mut self.catalogue).months.insert(month);
        }
    }

    /// Moves the recent rows of series to the samples.
    async fn move_samples(
        &mut self,
        snapshot: &dyn Snapshot,
        recent: &RecentRows,
        series: Vec<SeriesRows>,
        batch: &mut Batch,
    ) -> Result<(), ShardError> {
        let cutoffs = self.cutoffs_of(&recent.tenant);
        let RecentRows { tenant, partition_ms, .. } = recent;
        let keys: Vec<_> = series
            .iter()
            .map(|(prefix, _)| {
                let series = SeriesId(id_of(prefix));
                SampleKey { tenant: tenant.clone(), series, partition_ms: *partition_ms }
            })
            .collect();
        let existing = keys.iter().map(|key| all_of(key.prefix().done())).collect();
        let existing = snapshot.scan(family::SAMPLES, existing).await?;
        for ((key, (_, rows)), existing) in keys.iter().zip(&series).zip(existing) {
            // If a timestamp has several values, the first one stays.
            let tombstones = self.deletes.of(tenant, SeriesRef::Series(key.series));
            let new_rows = if fit_in_one_row(existing.iter().chain(rows)) {
                existing.iter().for_each(|(key, _)| batch.delete(family::SAMPLES, key.to_vec()));
                vec![(key.row(self.row_version()), Vec::from_iter(existing.iter().chain(rows)))]
            } else {
                let version = |row: &KeyValue| row.0[row.0.len() - size_of::<u64>()..].to_vec();
                rows.iter()
                    .map(|row| ([key.prefix().done(), version(row)].concat(), vec![row]))
                    .collect()
            };
            rows.iter().for_each(|(key, _)| batch.delete(family::RECENT, key.to_vec()));
            for (row, parts) in new_rows {
                let (mut points, conflicts) = merge_points(parts, &tombstones)?;
                self.conflicts += conflicts;
                points = points.split_off(&cutoffs.samples_ms.saturating_add(1));
                if points.is_empty() {
                    continue;
                }
                batch.put(family::SAMPLES, row, samples::encode(&points));
                let month_ms = TimePartition::Month.start(partition_ms.saturating_add(1));
                let month = (tenant.clone(), month_ms);
                if !self.catalogue.months_of_samples.contains(&month) {
                    Arc::make_mut(&mut self.catalogue).months_of_samples.insert(month);
                }
            }
            yield_after_histograms(rows).await;
        }
        Ok(())
    }

    /// Merges recent rows of groups, as many as the merge policy selects.
    async fn merge_deltas(
        &self,
        job: &MergeRecentRows,
        layout: &Layout,
        series: Vec<SeriesRows>,
        batch: &mut Batch,
    ) -> Result<(), Damaged> {
        let width_ms = Tier::Raw.width_ms(layout);
        let policy = match job.effort {
            CompactionEffort::Full => MergePolicy::Idle,
            CompactionEffort::Required => MergePolicy::SizeTiered,
        };
        for (prefix, rows) in series {
            let window_counts: Vec<_> =
                rows.iter().map(|(_, value)| blocks::windows_of(value)).collect();
            let merged = &rows[first_to_merge(&window_counts, policy)..];
            let tombstones =
                self.deletes.of(&job.recent.tenant, SeriesRef::Group(GroupId(id_of(&prefix))));
            if merged.len() > 1 {
                let block = merge_blocks(merged, layout, &tombstones, width_ms)?;
                let row = (!block.is_empty()).then(|| encode_recent(&block, layout));
                self.replace(batch, &prefix, merged, row);
                yield_now().await;
            }
        }
        Ok(())
    }

    /// Merges the recent rows of each series that has at least [`SAMPLE_ROWS_TO_MERGE`].
    async fn merge_samples(
        &mut self,
        recent: &RecentRows,
        series: Vec<SeriesRows>,
        batch: &mut Batch,
    ) -> Result<(), Damaged> {
        for (prefix, rows) in series {
            let tombstones =
                self.deletes.of(&recent.tenant, SeriesRef::Series(SeriesId(id_of(&prefix))));
            if rows.len() >= SAMPLE_ROWS_TO_MERGE && fit_in_one_row(&rows) {
                let (points, conflicts) = merge_points(&rows, &tombstones)?;
                self.conflicts += conflicts;
                let row = (!points.is_empty()).then(|| samples::encode(&points));
                self.replace(batch, &prefix, &rows, row);
                yield_after_histograms(&rows).await;
            }
        }
        Ok(())
    }

    /// Replaces several rows by one, or by none if there is no value.
    fn replace(&self, batch: &mut Batch, prefix: &[u8], rows: &[KeyValue], value: Option<Vec<u8>>) {
        rows.iter().for_each(|(key, _)| batch.delete(family::RECENT, key.to_vec()));
        let key = [prefix, &self.row_version().to_be_bytes()].concat();
        if let Some(value) = value {
            batch.put(family::RECENT, key, value);
        }
    }
}

async fn yield_after_histograms(rows: &[KeyValue]) {
    if rows.iter().any(|(_, value)| samples::composite_bytes(value) > 0) {
        yield_now().await;
    }
}

fn fit_in_one_row<'a>(rows: impl IntoIterator<Item = &'a KeyValue>) -> bool {
    let sizes = rows.into_iter().map(|(_, value)| samples::composite_bytes(value));
    sizes.fold(0, u64::saturating_add) <= MAX_MERGED_BYTES
}

/// Merges rows of samples, the oldest first, without deleted ones. Also returns how many samples
/// were dropped because there was another value for the same time.
fn merge_points<'a>(
    rows: impl IntoIterator<Item = &'a KeyValue>,
    tombstones: &SeriesTombstones<'_>,
) -> Result<(Points, u64), Damaged> {
    let mut merged = Points::new();
    let mut conflicts = 0;
    for (key, value) in rows {
        let mut points = samples::decode(value)?;
        tombstones.hide_points(WriteVersion::in_row(key), &mut points);
        conflicts += samples::add_later(&mut merged, points);
    }
    Ok((merged, conflicts))
}

/// Adds to the sum in a row, if there is one.
fn sum_with(
    added: &CounterSum,
    existing: &[KeyValue],
    layout: &Layout,
) -> Result<CounterSum, Damaged> {
    let mut sum = added.clone();
    if let Some((_, value)) = existing.first() {
        sum.add_value(value, Some(layout.buckets()))?;
    }
    Ok(sum)
}

/// Divides windows of one month among the tiers that retain them. Returns the block of each tier,
/// with its first window; nothing if the whole month has expired.
pub(super) fn by_tier(
    block: Block,
    cutoffs: RetentionCutoffs,
) -> impl Iterator<Item = (Tier, WindowEnd, Block)> {
    let block = block.retained(cutoffs);
    let is_retained = |last: WindowEnd| {
        TimePartition::Month.end(TimePartition::Month.start(last.0)) > cutoffs.hours_ms
    };
    let block = if block.last().is_some_and(is_retained) { block } else { Block::default() };
    let (hours, later) = block.split(cutoffs.minutes_ms);
    let (minutes, raw) = later.split(cutoffs.raw_ms);
    let parts = [(Tier::Hours, hours), (Tier::Minutes, minutes), (Tier::Raw, raw)];
    parts.into_iter().filter_map(|(tier, block)| Some((tier, block.first()?, block)))
}

fn block_key(recent: &RecentRows, layout: tributary_model::LayoutId, prefix: &[u8]) -> BlockKey {
    let RecentRows { tenant, partition_ms, .. } = recent.clone();
    BlockKey { tenant, tier: Tier::Raw, group: GroupId(id_of(prefix)), partition_ms, layout }
}

pub(super) fn month_key(key: &BlockKey, month_ms: i64) -> MonthKey {
    let BlockKey { tenant, group, layout, .. } = key.clone();
    MonthKey { tenant, group, month_ms, layout }
}

/// Returns the id of a group or series: the last 16 bytes of the key prefix that its rows share.
pub(super) fn id_of(prefix: &[u8]) -> u128 {
    prefix.last_chunk().map_or(0, |id| u128::from_be_bytes(*id))
}
