//! The disk space of a tenant's data by day, from which a core forecasts when its disk is full.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;

use tributary_journal::disk::{self, ColumnFamilyId};
use tributary_model::Tenant;
use tributary_proto::DAY_MS;

use crate::family::index::SeriesKind;
use crate::family::recent::Kind;
use crate::family::{self, Day, KeyWriter, all_of};
use crate::shard::model::view::View;

/// The approximate bytes of one day, by the retention after which they are freed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayBytes {
    pub raw: u64,
    pub minutes: u64,
    /// The sums by the hour, and all else that stays for as long as the day has span metrics.
    pub hours: u64,
    pub exemplars: u64,
    pub samples: u64,
}

impl AddAssign for DayBytes {
    fn add_assign(&mut self, other: Self) {
        self.raw += other.raw;
        self.minutes += other.minutes;
        self.hours += other.hours;
        self.exemplars += other.exemplars;
        self.samples += other.samples;
    }
}

impl View {
    /// The approximate bytes on disk of each day that has data, by the days since 1970. It reads no
    /// rows. Compacted rows lie by month, so their bytes are divided evenly among the days that
    /// retain their kind of data.
    pub async fn daily_bytes(&self, tenant: &Tenant) -> disk::Result<BTreeMap<i64, DayBytes>> {
        let cutoffs = self.cutoffs(tenant);
        let mut days = BTreeMap::<i64, DayBytes>::new();
        let raw = [family::BLOCKS];
        for (day, bytes) in self.divide(tenant, &raw, SeriesKind::Groups, cutoffs.raw_ms).await? {
            days.entry(day).or_default().raw = bytes;
        }
        let hours = [family::DICTIONARY, family::TOTALS, family::ROLLUPS, family::INDEX];
        let hours = self.divide(tenant, &hours, SeriesKind::Groups, cutoffs.hours_ms).await?;
        for (day, bytes) in hours {
            days.entry(day).or_default().hours = bytes;
        }
        let exemplars =
            self.divide(tenant, &[family::EXEMPLARS], SeriesKind::Groups, cutoffs.exemplars_ms);
        for (day, bytes) in exemplars.await? {
            days.entry(day).or_default().exemplars = bytes;
        }
        let samples =
            self.divide(tenant, &[family::SAMPLES], SeriesKind::Series, cutoffs.samples_ms);
        for (day, bytes) in samples.await? {
            days.entry(day).or_default().samples = bytes;
        }
        let all_recent = Vec::from_iter(self.catalogue.recent_rows_before(tenant, i64::MAX));
        for recent in all_recent {
            let bytes = self.snapshot.bytes(family::RECENT, all_of(recent.prefix().done())).await?;
            let day = days.entry(recent.partition_ms.div_euclid(DAY_MS)).or_default();
            match recent.kind {
                Kind::Deltas(_) => day.raw += bytes,
                Kind::Samples => day.samples += bytes,
            }
        }
        Ok(days)
    }

    /// Divides the bytes of some families among the days after `cutoff_ms` that have an index.
    async fn divide(
        &self,
        tenant: &Tenant,
        families: &[ColumnFamilyId],
        kind: SeriesKind,
        cutoff_ms: i64,
    ) -> disk::Result<Vec<(i64, u64)>> {
        let retained = Day::of(cutoff_ms.saturating_add(1))..=Day(i32::MAX);
        let parts = self.catalogue.parts_of(tenant, kind, retained);
        let days: BTreeSet<_> = parts.map(|part| i64::from(part.day.0)).collect();
        let mut bytes = 0;
        for family in families {
            bytes += self.snapshot.bytes(*family, all_of(KeyWriter::tenant(tenant).done())).await?;
        }
        Ok(days.iter().map(|day| (*day, bytes / days.len() as u64)).collect())
    }
}
