//! Applies the retention cutoffs to rows. Blocks whose tier has expired are downsampled to a
//! coarser tier; data that is not retained in any tier is dropped, and so are expired samples and
//! exemplars.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::yield_now;
use tributary_journal::disk::{Batch, DeletedRange, KeyValue};
use tributary_model::Tenant;

use super::Writer;
use super::merge::{add_to_partition, read_block};
use super::merge_recent::by_tier;
use super::series_rows::next_series;
use crate::family::blocks::summary::{Resolution, delete_block};
use crate::family::blocks::{Block, BlockKey};
use crate::family::dictionary::SeriesRef;
use crate::family::exemplars::ExemplarKey;
use crate::family::samples::SampleKey;
use crate::family::{self, RetentionCutoffs, Tier, TimePartition, after_prefix, all_of};
use crate::shard::model::error::ShardError;
use crate::shard::writer::job::{DownsampleJob, Job};

impl Writer {
    /// Downsamples a page of groups, or drops the month's rows if no group is left. Returns whether
    /// it wrote anything.
    pub(super) async fn downsample(&mut self, mut job: DownsampleJob) -> Result<bool, ShardError> {
        let cutoffs = self.cutoffs_of(&job.tenant);
        let month = BlockKey::of_month(&job.tenant, job.tier, job.month_ms);
        let prefix_len = month.clone().u128(0).done().len();
        let month = month.done();
        let end = after_prefix(&month);
        let mut batch = Batch::default();
        if TimePartition::Month.end(job.month_ms) > cutoffs.hours_ms {
            let from = if job.cursor.is_empty() { month.clone() } else { job.cursor.clone() };
            let mut range = (from, end.clone());
            let snapshot = self.database.snapshot();
            let family = job.tier.family();
            let groups = next_series(&*snapshot, family, &mut range, prefix_len).await?;
            if !groups.is_empty() {
                for (_, rows) in groups {
                    self.downsample_group(&rows, cutoffs, &mut batch).await?;
                    yield_now().await;
                }
                self.database.write(batch).await?;
                job.cursor = range.0;
                self.job = Some(Job::Downsample(job));
                return Ok(true);
            }
        }
        // All groups have been moved, or the whole month has expired.
        batch.delete_range(job.tier.family(), month.clone(), end.clone());
        let deleted_range = |family, range| DeletedRange { family, range, is_for_good: true };
        let mut deleted = vec![deleted_range(job.tier.family(), (month, end))];
        let mut totals = Vec::new();
        if job.tier == Tier::Raw {
            totals.extend(
                Resolution::ALL.map(|resolution| resolution.of_month(&job.tenant, job.month_ms)),
            );
        }
        if TimePartition::Month.end(job.month_ms) <= cutoffs.minutes_ms {
            totals.push(BlockKey::of_month(&job.tenant, Tier::Raw, job.month_ms));
        }
        for (from, to) in totals.into_iter().map(|prefix| all_of(prefix.done())) {
            batch.delete_range(family::TOTALS, from.clone(), to.clone());
            deleted.push(deleted_range(family::TOTALS, (from, to)));
        }
        self.database.write(batch).await?;
        let months = &mut Arc::make_mut(&mut self.catalogue).months;
        months.remove(&(job.tenant, job.tier, job.month_ms));
        self.job = Some(Job::Reclaim(deleted));
        Ok(true)
    }

    pub(super) async fn drop_samples(
        &mut self,
        tenant: Tenant,
        month_ms: i64,
    ) -> Result<bool, ShardError> {
        let range = all_of(SampleKey::of_month(&tenant, month_ms).done());
        self.drop_rows(DeletedRange { family: family::SAMPLES, range, is_for_good: true }).await?;
        Arc::make_mut(&mut self.catalogue).months_of_samples.remove(&(tenant, month_ms));
        Ok(true)
    }

    pub(super) async fn drop_exemplars(
        &mut self,
        tenant: Tenant,
        day_ms: i64,
    ) -> Result<bool, ShardError> {
        let range = all_of(ExemplarKey::of_day(&tenant, day_ms).done());
        // Late data may still add rows for this day.
        self.drop_rows(DeletedRange { family: family::EXEMPLARS, range, is_for_good: false })
            .await?;
        Arc::make_mut(&mut self.catalogue).days_of_exemplars.remove(&(tenant, day_ms));
        Ok(true)
    }

    /// Deletes a range of rows, and then frees its disk space in a job of its own.
    pub(super) async fn drop_rows(&mut self, deleted: DeletedRange) -> Result<(), ShardError> {
        let mut batch = Batch::default();
        let (from, to) = deleted.range.clone();
        batch.delete_range(deleted.family, from, to);
        self.database.write(batch).await?;
        self.job = Some(Job::Reclaim(vec![deleted]));
        Ok(())
    }

    async fn downsample_group(
        &mut self,
        rows: &[KeyValue],
        cutoffs: RetentionCutoffs,
        batch: &mut Batch,
    ) -> Result<(), ShardError> {
        let mut wide = BTreeMap::<BlockKey, Block>::new();
        for row in rows {
            let Some((key, _)) = BlockKey::decode(&row.0) else { continue };
            let Some(layout) = self.layouts.get(&(key.tenant.clone(), key.layout)) else {
                continue;
            };
            let tombstones = self.deletes.of(&key.tenant, SeriesRef::Group(key.group));
            let block = read_block(row, layout, &tombstones, key.tier.width_ms(layout))?;
            for (tier, first, block) in by_tier(block, cutoffs) {
                let partition_ms = tier.partition(layout).start(first.0);
                let key = BlockKey { tier, partition_ms, ..key.clone() };
                wide.entry(key).or_default().add(block);
            }
        }
        for (row, _) in rows {
            match BlockKey::decode(row) {
                Some((key, _)) => delete_block(batch, &key, row),
                None => batch.delete(family::BLOCKS, row.to_vec()),
            }
        }
        for (key, block) in wide {
            let layout = self.layouts[&(key.tenant.clone(), key.layout)].clone();
            let existing = vec![all_of(key.prefix().done())];
            let existing =
                self.database.snapshot().scan(key.tier.family(), existing).await?.concat();
            let tombstones = self.deletes.of(&key.tenant, SeriesRef::Group(key.group));
            let row_version = self.row_version();
            add_to_partition(batch, &key, &layout, &tombstones, row_version, block, &existing)?;
            let month_ms = TimePartition::Month.start(key.partition_ms.saturating_add(1));
            self.add_month(&key, month_ms);
        }
        Ok(())
    }
}
