//! Purges deleted data from rows, so that its disk space is freed even if no other job rewrites
//! these rows.
//!
//! A purged row keeps its key, and with it the version that says which tombstones apply. So the
//! tombstone is applied again whenever the row is read. This changes nothing, as the data is gone
//! already.

use tokio::task::yield_now;
use tributary_journal::disk::{Batch, ColumnFamilyId, KeyRange, KeyValue};
use tributary_model::codec::DecodeError;
use tributary_model::{GroupId, Tenant};

use super::Writer;
use crate::family::blocks::summary::{delete_block, put_block};
use crate::family::blocks::with_sums::encode_recent;
use crate::family::blocks::{Block, BlockKey};
use crate::family::commit::StateRow;
use crate::family::dictionary::SeriesRef;
use crate::family::exemplars::{self, ExemplarKey};
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::{self, SampleKey};
use crate::family::tombstone::Tombstone;
use crate::family::{self, Damaged, HOUR, Tier, TimePartition, all_of};
use crate::shard::model::error::ShardError;
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};
use crate::shard::writer::job::{PurgeJob, PurgeTarget};

/// Number of groups or series that are purged in one step. Their rows are in memory together.
const SERIES_PER_STEP: usize = 32;

impl Writer {
    /// Returns the job for the oldest tombstone that has not been purged yet.
    pub(super) fn next_purge(&self) -> Option<PurgeJob> {
        let is_due =
            |tombstone: &&Tombstone| tombstone.at > self.cleared && tombstone.commit.is_some();
        let tombstone = self.deletes.iter().find(is_due)?.clone();
        let delete = &tombstone.delete;
        let overlaps_month = |month_ms: i64| {
            month_ms < delete.range.to_ms
                && TimePartition::Month.end(month_ms) > delete.range.from_ms
        };
        // An exemplar is stored under the end of its minute.
        let overlaps_hour = |hour_ms: i64| {
            hour_ms <= delete.range.to_ms && HOUR.end(hour_ms) > delete.range.from_ms
        };
        let recent_rows =
            self.catalogue.recent_rows_before(&delete.tenant, delete.range.to_ms).cloned();
        let months_of_blocks = self.catalogue.months.iter();
        let months_of_blocks = months_of_blocks
            .filter(|(tenant, _, month_ms)| *tenant == delete.tenant && overlaps_month(*month_ms))
            .map(|(_, tier, month_ms)| PurgeTarget::MonthOfBlocks(*tier, *month_ms));
        let months_of_samples = self.catalogue.months_of_samples.iter();
        let months_of_samples = months_of_samples
            .filter(|(tenant, month_ms)| *tenant == delete.tenant && overlaps_month(*month_ms))
            .map(|(_, month_ms)| PurgeTarget::MonthOfSamples(*month_ms));
        let days_of_exemplars = self.catalogue.days_of_exemplars.iter();
        let hours_of_exemplars = days_of_exemplars
            .filter(|(tenant, _)| *tenant == delete.tenant)
            .flat_map(|(_, day_ms)| ExemplarKey::hours_of(*day_ms))
            .filter(|hour_ms| overlaps_hour(*hour_ms))
            .map(PurgeTarget::HourOfExemplars);
        let targets = recent_rows
            .map(PurgeTarget::RecentRows)
            .chain(months_of_blocks)
            .chain(months_of_samples)
            .chain(hours_of_exemplars)
            .collect();
        Some(PurgeJob { tombstone, targets, purged: 0 })
    }

    /// Does one step of the job: purges the rows of some groups or series. Returns whether anything
    /// was written.
    pub(super) async fn purge(&mut self, mut job: PurgeJob) -> Result<bool, ShardError> {
        let mut batch = Batch::default();
        let Some(target) = job.targets.last() else {
            let cleared = StateRow::Cleared(job.tombstone.at);
            batch.put(family::COMMIT, cleared.key(), cleared.value());
            self.database.write(batch).await?;
            self.cleared = job.tombstone.at;
            return Ok(true);
        };
        let series_refs = target.series_refs(&job.tombstone, job.purged);
        let ranges = series_refs
            .iter()
            .map(|series_ref| target.key_range(&job.tombstone, *series_ref))
            .collect();
        let found = self.database.snapshot().scan(target.family(), ranges).await?;
        for (series_ref, rows) in series_refs.iter().zip(found) {
            let tombstones = self.deletes.of(&job.tombstone.delete.tenant, *series_ref);
            for row in &rows {
                self.purge_row(target, row, &tombstones, &mut batch)?;
            }
            yield_now().await;
        }
        job.purged += series_refs.len();
        if series_refs.is_empty() {
            job.targets.pop();
            job.purged = 0;
        }
        let has_written = !batch.is_empty();
        if has_written {
            self.database.write(batch).await?;
        }
        self.job = Some(super::job::Job::Purge(job));
        Ok(has_written)
    }

    fn purge_row(
        &self,
        target: &PurgeTarget,
        (key, value): &KeyValue,
        tombstones: &SeriesTombstones<'_>,
        batch: &mut Batch,
    ) -> Result<(), Damaged> {
        let family = target.family();
        let version = WriteVersion::in_row(key);
        // Returns the block of the row with its layout, if the tombstones have changed it.
        let purged = |tenant: &Tenant, layout, tier: Tier| {
            let Some(layout) = self.layouts.get(&(tenant.clone(), layout)) else { return Ok(None) };
            let mut block = Block::decode(value, layout, tier.width_ms(layout))?;
            Ok::<_, Damaged>(
                tombstones.hide(version, &mut block, layout).then_some((block, layout)),
            )
        };
        match target {
            PurgeTarget::RecentRows(RecentRows { tenant, kind: Kind::Deltas(layout), .. }) => {
                match purged(tenant, *layout, Tier::Raw)? {
                    Some((block, _)) if block.is_empty() => batch.delete(family, key.to_vec()),
                    Some((block, layout)) => {
                        batch.put(family, key.to_vec(), encode_recent(&block, layout));
                    }
                    None => {}
                }
            }
            PurgeTarget::MonthOfBlocks(..) => {
                let (of_block, _) = BlockKey::decode(key).ok_or(DecodeError::Bad("key"))?;
                match purged(&of_block.tenant, of_block.layout, of_block.tier)? {
                    Some((block, _)) if block.is_empty() => delete_block(batch, &of_block, key),
                    Some((block, layout)) => {
                        put_block(batch, &of_block, key.to_vec(), &block, layout);
                    }
                    None => {}
                }
            }
            PurgeTarget::HourOfExemplars(_) => {
                let mut exemplars = exemplars::decode(value)?;
                if tombstones.hide_exemplars(version, &mut exemplars) {
                    if exemplars.is_empty() {
                        batch.delete(family, key.to_vec());
                    } else {
                        batch.put(family, key.to_vec(), exemplars::encode(&exemplars));
                    }
                }
            }
            PurgeTarget::RecentRows(_) | PurgeTarget::MonthOfSamples(_) => {
                let mut points = samples::decode(value)?;
                if tombstones.hide_points(version, &mut points) {
                    if points.is_empty() {
                        batch.delete(family, key.to_vec());
                    } else {
                        batch.put(family, key.to_vec(), samples::encode(&points));
                    }
                }
            }
        }
        Ok(())
    }
}

impl PurgeTarget {
    fn family(&self) -> ColumnFamilyId {
        match self {
            PurgeTarget::RecentRows(_) => family::RECENT,
            PurgeTarget::MonthOfBlocks(tier, _) => tier.family(),
            PurgeTarget::MonthOfSamples(_) => family::SAMPLES,
            PurgeTarget::HourOfExemplars(_) => family::EXEMPLARS,
        }
    }

    /// Returns the next groups or series of the tombstone that may have rows here, after the
    /// `purged` first ones.
    fn series_refs(&self, tombstone: &Tombstone, purged: usize) -> Vec<SeriesRef> {
        let groups = &tombstone.delete.groups;
        let series = &tombstone.delete.series;
        match self {
            PurgeTarget::RecentRows(RecentRows { kind: Kind::Samples, .. })
            | PurgeTarget::MonthOfSamples(_) => series
                .iter()
                .skip(purged)
                .take(SERIES_PER_STEP)
                .map(|id| SeriesRef::Series(*id))
                .collect(),
            PurgeTarget::RecentRows(_)
            | PurgeTarget::MonthOfBlocks(..)
            | PurgeTarget::HourOfExemplars(_) => groups
                .iter()
                .skip(purged)
                .take(SERIES_PER_STEP)
                .map(|id| SeriesRef::Group(*id))
                .collect(),
        }
    }

    /// The keys of the rows of one group or series.
    fn key_range(&self, tombstone: &Tombstone, series_ref: SeriesRef) -> KeyRange {
        let tenant = &tombstone.delete.tenant;
        let key_prefix = match self {
            PurgeTarget::RecentRows(recent) => recent.of_series_ref(series_ref.id()),
            PurgeTarget::MonthOfBlocks(tier, month_ms) => {
                BlockKey::of_month(tenant, *tier, *month_ms).u128(series_ref.id())
            }
            PurgeTarget::MonthOfSamples(month_ms) => {
                SampleKey::of_month(tenant, *month_ms).u128(series_ref.id())
            }
            PurgeTarget::HourOfExemplars(hour_ms) => {
                let group = GroupId(series_ref.id());
                ExemplarKey { tenant: tenant.clone(), hour_ms: *hour_ms, group }.prefix()
            }
        };
        all_of(key_prefix.done())
    }
}
