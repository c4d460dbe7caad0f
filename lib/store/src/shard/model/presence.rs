//! Finds the groups and series that have no retained data any more, so that they can be removed.

use tributary_journal::disk::{self, ColumnFamilyId, KeyRange, Snapshot};
use tributary_model::{GroupId, Tenant};

use crate::family::dictionary::SeriesRef;
use crate::family::exemplars::ExemplarKey;
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::SampleKey;
use crate::family::totals::MonthKey;
use crate::family::{self, DAY, RetentionCutoffs, TimePartition, all_of};
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::head::Head;

/// Looks for data of groups and series in a snapshot and in the head.
pub(crate) struct DataPresence<'a> {
    snapshot: &'a dyn Snapshot,
    catalogue: &'a Catalogue,
    head: &'a Head,
}

impl<'a> DataPresence<'a> {
    pub(crate) fn new(
        snapshot: &'a dyn Snapshot,
        catalogue: &'a Catalogue,
        head: &'a Head,
    ) -> Self {
        DataPresence { snapshot, catalogue, head }
    }

    /// Returns those of `series_refs` that have no data after the tenant's retention cutoffs.
    pub(crate) async fn without_data(
        &self,
        tenant: &Tenant,
        cutoffs: RetentionCutoffs,
        mut series_refs: Vec<SeriesRef>,
    ) -> disk::Result<Vec<SeriesRef>> {
        let from_ms = cutoffs.month_ms();
        series_refs.retain(|series_ref| !self.head.has(tenant, *series_ref));
        // A group has a monthly sum for every month with data, except for data that is still in
        // recent rows.
        let sums =
            |id| (of_group(tenant, id).time(from_ms).done(), all_of(of_group(tenant, id).done()).1);
        series_refs = self.without_rows(family::TOTALS, series_refs, is_group, sums).await?;
        let months = self.catalogue.months_of_samples.iter().rev();
        let is_retained = |month_ms: i64| TimePartition::Month.end(month_ms) > cutoffs.samples_ms;
        for (_, month_ms) in months.filter(|(of, month_ms)| of == tenant && is_retained(*month_ms))
        {
            let rows = |id| all_of(SampleKey::of_month(tenant, *month_ms).u128(id).done());
            series_refs = self.without_rows(family::SAMPLES, series_refs, is_series, rows).await?;
        }
        let all_recent = self.catalogue.recent_rows_before(tenant, i64::MAX);
        let from_ms = from_ms.min(cutoffs.samples_ms);
        for recent in all_recent.filter(|recent| recent.partition_ms >= from_ms) {
            series_refs = self.without_recent(recent, series_refs).await?;
        }
        let days = self.catalogue.days_of_exemplars.iter();
        let is_retained = |day_ms: i64| DAY.end(day_ms) > cutoffs.exemplars_ms;
        for (_, day_ms) in days.filter(|(of, day_ms)| of == tenant && is_retained(*day_ms)) {
            for hour_ms in ExemplarKey::hours_of(*day_ms) {
                let rows =
                    |id| ExemplarKey { tenant: tenant.clone(), hour_ms, group: GroupId(id) }.rows();
                series_refs =
                    self.without_rows(family::EXEMPLARS, series_refs, is_group, rows).await?;
            }
        }
        Ok(series_refs)
    }

    async fn without_recent(
        &self,
        recent: &RecentRows,
        series_refs: Vec<SeriesRef>,
    ) -> disk::Result<Vec<SeriesRef>> {
        let is_checked = if recent.kind == Kind::Samples { is_series } else { is_group };
        let rows = |id| all_of(recent.of_series_ref(id).done());
        self.without_rows(family::RECENT, series_refs, is_checked, rows).await
    }

    /// Removes the groups or series that have a row in their range `rows(id)`. Those that
    /// `is_checked` does not select stay in the result.
    async fn without_rows(
        &self,
        family: ColumnFamilyId,
        mut series_refs: Vec<SeriesRef>,
        is_checked: fn(&SeriesRef) -> bool,
        rows: impl Fn(u128) -> KeyRange,
    ) -> disk::Result<Vec<SeriesRef>> {
        let checked = series_refs.iter().filter(|series_ref| is_checked(series_ref));
        let ranges: Vec<_> = checked.map(|series_ref| rows(series_ref.id())).collect();
        if ranges.is_empty() {
            return Ok(series_refs);
        }
        let found = self.snapshot.firsts(family, ranges).await?;
        let mut found = found.iter().map(Option::is_some);
        series_refs.retain(|series_ref| !is_checked(series_ref) || !found.next().unwrap_or(true));
        Ok(series_refs)
    }
}

fn of_group(tenant: &Tenant, id: u128) -> family::KeyWriter {
    MonthKey::of_group(tenant, GroupId(id))
}

fn is_group(series_ref: &SeriesRef) -> bool {
    matches!(series_ref, SeriesRef::Group(_))
}

fn is_series(series_ref: &SeriesRef) -> bool {
    !is_group(series_ref)
}
