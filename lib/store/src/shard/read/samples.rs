//! Reads the samples of stored series.

use std::ops::RangeInclusive;

use tokio::task::yield_now;
use tributary_journal::disk::{self, ColumnFamilyId, KeyRange};
use tributary_model::codec::DecodeError;
use tributary_model::{Point, SeriesId, Tenant, keep_first_values};

use crate::family::dictionary::SeriesRef;
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::{self, SampleKey};
use crate::family::{self, OF_SAMPLES, TimePartition, all_of};
use crate::shard::model::read_counters::ReadCounts;
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};
use crate::shard::model::view::View;

/// The size that a float has in a query, with its time.
const FLOAT_BYTES: usize = size_of::<(i64, f64)>();
const CHARGED_AT_ONCE_BYTES: usize = 64 << 10;

impl View {
    /// Returns the samples of each series, in the order of `series`, with
    /// `from_ms < time <= to_ms`. Their times ascend.
    pub async fn samples(
        &self,
        tenant: &Tenant,
        series: &[SeriesId],
        from_ms: i64,
        to_ms: i64,
    ) -> disk::Result<Vec<Vec<Point>>> {
        let mut histories = vec![Vec::new(); series.len()];
        let tombstones = series.iter().map(|id| self.deletes.of(tenant, SeriesRef::Series(*id)));
        let tombstones: Vec<_> = tombstones.collect();
        let from_ms = from_ms.max(self.cutoffs(tenant).samples_ms);
        if from_ms >= to_ms {
            return Ok(histories);
        }
        let times = from_ms + 1..=to_ms;
        let first = OF_SAMPLES.start(*times.start());
        let months = self.catalogue.months_of_samples.iter().filter(|(of, month_ms)| {
            of == tenant && *month_ms < to_ms && TimePartition::Month.end(*month_ms) > from_ms
        });
        for (_, month_ms) in months {
            let of_series = |id: SeriesId| SampleKey::of_month(tenant, *month_ms).u128(id.0);
            let inside = series
                .iter()
                .map(|id| (of_series(*id).time(first).done(), of_series(*id).time(to_ms).done()));
            self.add_samples(
                family::SAMPLES,
                inside.collect(),
                &times,
                &tombstones,
                &mut histories,
            )
            .await?;
        }
        let all_recent = self.catalogue.recent_rows_before(tenant, to_ms);
        let is_wanted =
            |recent: &&RecentRows| recent.kind == Kind::Samples && recent.partition_ms >= first;
        for recent in all_recent.filter(is_wanted) {
            let rows = series.iter().map(|id| all_of(recent.of_series_ref(id.0).done()));
            self.add_samples(family::RECENT, rows.collect(), &times, &tombstones, &mut histories)
                .await?;
        }
        let mut counts = ReadCounts::default();
        for (entry, head_batch) in self.head.by_entry(tenant) {
            for ((history, id), tombstones) in histories.iter_mut().zip(series).zip(&tombstones) {
                let Some(later) = head_batch.samples.get(*id) else { continue };
                let wanted = later.filter(|(time_ms, _)| times.contains(time_ms));
                let visible = tombstones.visible_points(WriteVersion::Entry(entry), wanted);
                counts.head_bytes += self.add_from_head(visible, history)? as u64;
            }
        }
        for history in &mut histories {
            keep_first_values(history);
            counts.samples += history.len() as u64;
        }
        self.count(counts);
        Ok(histories)
    }

    /// Returns the size of the points in bytes.
    fn add_from_head(
        &self,
        points: impl Iterator<Item = Point>,
        history: &mut Vec<Point>,
    ) -> disk::Result<usize> {
        let mut charged = 0;
        let mut uncharged = 0;
        for point in points {
            uncharged += FLOAT_BYTES + point.1.heap_bytes();
            history.push(point);
            if uncharged >= CHARGED_AT_ONCE_BYTES {
                charged += uncharged;
                self.charge(std::mem::take(&mut uncharged))?;
            }
        }
        self.charge(uncharged)?;
        Ok(charged + uncharged)
    }

    async fn add_samples(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
        times: &RangeInclusive<i64>,
        tombstones: &[SeriesTombstones<'_>],
        histories: &mut [Vec<Point>],
    ) -> disk::Result<()> {
        let scanned = self.scan(family, ranges).await?;
        let mut later = Vec::new();
        for ((history, tombstones), rows) in histories.iter_mut().zip(tombstones).zip(&scanned) {
            for (key, value) in rows {
                let mut charged = Ok(());
                let decoded = samples::decode_into(value, times, &mut later, |bytes| {
                    charged = self.charge(bytes);
                    if charged.is_ok() { Ok(()) } else { Err(DecodeError::Bad("over budget")) }
                });
                // A read that the budget has ended says nothing about the row.
                charged?;
                decoded.map_err(|damage| self.damaged(family, key, damage))?;
                self.charge(later.len() * FLOAT_BYTES)?;
                history
                    .extend(tombstones.visible_points(WriteVersion::in_row(key), later.drain(..)));
                if samples::is_slow_to_decode(value) {
                    yield_now().await;
                }
            }
        }
        Ok(())
    }
}
