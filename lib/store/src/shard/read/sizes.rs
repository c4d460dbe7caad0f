//! The disk space of a shard's data, by tenant and by day. It follows from the catalogue, so no
//! rows are read.

use std::collections::BTreeMap;
use std::ops::AddAssign;

use tributary_model::Tenant;

use crate::family::{self, DAY, HOUR, Tier, day_number};
use crate::run::{Content, Run, RunList, SeriesKind, Stream};
use crate::shard::model::view::View;

/// The approximate disk space of one day's data in bytes, divided by the retention setting that
/// frees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayBytes {
    pub raw: u64,
    pub minutes: u64,
    /// The size of the hourly sums, and of all other data that is kept for as long as the day has
    /// span metrics.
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
    /// The approximate size of a tenant's runs, in bytes.
    pub async fn bytes(&self, tenant: &Tenant) -> tributary_disk::Result<u64> {
        let bytes = self.catalogue.stored_bytes(tenant);
        Ok((bytes as f64 * self.compression().await?) as u64)
    }

    /// The approximate size of the runs of all tenants and of the head, in bytes.
    pub async fn total_bytes(&self) -> tributary_disk::Result<u64> {
        let bytes: u64 = self.catalogue.sizes().map(|(_, size)| size.stored_bytes).sum();
        Ok((bytes as f64 * self.compression().await?) as u64 + self.head.bytes() as u64)
    }

    /// The approximate bytes on disk of each tenant's days, by the days since 1970. The bytes
    /// of a month's run are divided evenly among its days.
    pub async fn daily_bytes(
        &self,
    ) -> tributary_disk::Result<BTreeMap<Tenant, BTreeMap<i64, DayBytes>>> {
        let compression = self.compression().await?;
        let tenants = self.catalogue.tenants();
        Ok(tenants
            .map(|tenant| (tenant.clone(), self.tenant_daily_bytes(tenant, compression)))
            .collect())
    }

    fn tenant_daily_bytes(&self, tenant: &Tenant, compression: f64) -> BTreeMap<i64, DayBytes> {
        let mut days = BTreeMap::<i64, DayBytes>::new();
        for run in self.catalogue.lists(tenant).flat_map(RunList::iter) {
            let starts: Vec<_> = DAY.starts(run.extent()).collect();
            let share = compression / starts.len() as f64;
            for start in starts {
                days.entry(day_number(start)).or_default().add_run(&run, share);
            }
        }
        days
    }

    /// The compression ratio of RocksDB: the size of the archived runs on disk, divided by their
    /// uncompressed size. It is 1 if that cannot be measured.
    async fn compression(&self) -> tributary_disk::Result<f64> {
        let archived_bytes = |(_, list): (_, &RunList)| {
            let recent = list.recent().iter().filter(|run| run.rows().is_archived);
            list.old_bytes() + recent.map(Run::bytes).sum::<u64>()
        };
        let archived: u64 = self.catalogue.all().map(archived_bytes).sum();
        let on_disk = self.snapshot.bytes(family::ARCHIVE, (Vec::new(), vec![0xff])).await?;
        let is_known = (MIN_MEASURED_BYTES..archived).contains(&on_disk);
        Ok(if is_known { on_disk as f64 / archived as f64 } else { 1.0 })
    }
}

/// The minimum size of the archive on disk from which its compression is measured, in bytes. Much
/// of a smaller archive may still be in a memtable.
const MIN_MEASURED_BYTES: u64 = 1 << 20;

/// About the size of a label set's sum over an hour with few windows, in bytes.
const HOUR_SUM_BYTES: u64 = 20;

/// An upper estimate of the size of the hourly rollups that will be made from a final run without
/// hourly sums. It is 0 for all other runs.
fn unsummed_hours_bytes(run: &Run) -> u64 {
    let is_deltas = matches!(run.content, Content::Deltas { .. });
    let lacks_sums = is_deltas && run.rows().is_archived && !run.has(Stream::Hours);
    let hours = HOUR.starts(run.extent()).count() as u64;
    if lacks_sums { run.entries * hours * HOUR_SUM_BYTES } else { 0 }
}

impl DayBytes {
    /// Adds the fraction `share` of a run's bytes to this day, each stream to the field that counts
    /// it.
    fn add_run(&mut self, run: &Run, share: f64) {
        for stream in Stream::ALL {
            let bytes = run.stream_bytes[stream as usize];
            let hours_bytes =
                if stream == Stream::Values { bytes.min(unsummed_hours_bytes(run)) } else { 0 };
            self.hours += (hours_bytes as f64 * share) as u64;
            *self.field_for(run, stream) += ((bytes - hours_bytes) as f64 * share) as u64;
        }
    }

    /// Returns the field of this struct to which the bytes of a run's stream are added. Hourly sums
    /// count as the hourly rollups that will be made from the run.
    fn field_for(&mut self, run: &Run, stream: Stream) -> &mut u64 {
        match run.content {
            Content::Samples | Content::Index(SeriesKind::Series) => &mut self.samples,
            Content::Exemplars => &mut self.exemplars,
            Content::DaySums(_) => &mut self.raw,
            _ if stream == Stream::MinuteCounts => &mut self.raw,
            _ if stream >= Stream::Hours => &mut self.hours,
            Content::Deltas { tier: Some(Tier::Raw), .. } => &mut self.raw,
            Content::Deltas { tier: Some(Tier::Minutes), .. } => &mut self.minutes,
            _ => &mut self.hours,
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::LayoutId;
    use tributary_time::Timestamp;

    use super::*;
    use crate::run::FINAL_LEVEL;

    #[test]
    fn only_the_sums_of_a_final_run_outlive_its_windows() {
        let tier = Some(Tier::Raw);
        let content = Content::Deltas { kind: SeriesKind::Groups, layout: LayoutId(1), tier };
        let mut run =
            Run { level: FINAL_LEVEL, entries: 10, ..Run::new(1, content, Timestamp::EPOCH, 1) };
        run.include_times(Timestamp::from_ms(1), run.period().to);
        let mut raw_and_hours = |bytes| {
            run.stream_bytes[Stream::Values as usize] = bytes;
            let mut day = DayBytes::default();
            day.add_run(&run, 1.0);
            (day.raw, day.hours)
        };
        assert_eq!(raw_and_hours(500), (0, 500));
        assert_eq!(raw_and_hours(5000), (3400, 1600));
    }
}
