//! Finds operation sums in place of label sets, for the days on which they give the same answer
//! (decision 0117).
//!
//! ```text
//!  cut      midnight                  a late span in the head                midnight    cut
//!   ├─ label sets ─┼─── operation sums ───┼── label sets ──┼─── operation sums ───┼─ label sets ─┤
//! ```

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tributary_model::Tenant;

use crate::definition::EncodedGroups;
use crate::delete::TimeRange;
use crate::family::{DAY, DAY_MS, Day};
use crate::group_selector::GroupSelector;
use crate::run::{Run, SeriesKind};
use crate::shard::model::view::View;

/// The minimum number of consecutive days for which operation sums are read. The index of a month
/// names each operation in up to four shards, so the label sets of fewer days take no longer.
const MIN_DAYS: i64 = 3;

/// The maximum number of ranges for which a search returns operation sums. A group can be found
/// once for each range, and once for each gap between two.
const MAX_RANGES: usize = 8;

/// The width of the widest windows.
const HOUR_MS: i64 = 3_600_000;

/// The precision with which a query needs to know the times of windows.
#[derive(Clone, Copy, Debug)]
pub struct Precision<'a> {
    /// The times that no sum may span, in ascending order. See
    /// [`WindowRequest::cuts_ms`](crate::WindowRequest::cuts_ms).
    pub cuts_ms: &'a [i64],
    /// How long a series has samples after its last window.
    pub idle_ms: i64,
}

impl View {
    /// Divides a range into parts, and returns the groups that may match in each. They are
    /// operation sums where possible, and otherwise label sets. A group must be read only for
    /// its part. There is only one part if no operation sums are used.
    ///
    /// The caller must add up all groups that differ only in
    /// [`CHURNING_LABELS`](tributary_model::CHURNING_LABELS), and must not need counters or a
    /// volatile family.
    pub async fn find_operations(
        &self,
        tenant: &Tenant,
        selector: &GroupSelector<'_>,
        range: TimeRange,
        precision: Precision<'_>,
    ) -> tributary_disk::Result<Vec<(TimeRange, EncodedGroups)>> {
        let mut parts = Vec::new();
        let mut from_ms = range.from_ms;
        for summed in self.summed_ranges(tenant, range, precision) {
            parts.push((SeriesKind::Groups, TimeRange { from_ms, to_ms: summed.from_ms }));
            parts.push((SeriesKind::Operations, summed));
            from_ms = summed.to_ms;
        }
        parts.push((SeriesKind::Groups, TimeRange { from_ms, ..range }));
        let mut found = Vec::new();
        for (kind, part) in parts {
            let groups = self.find_selected(tenant, kind, selector, (part.from_ms, part.to_ms));
            found.push((part, groups.await?));
        }
        Ok(found)
    }

    /// The ranges of whole days that are read from operation sums, in ascending order.
    fn summed_ranges(
        &self,
        tenant: &Tenant,
        range: TimeRange,
        Precision { cuts_ms, idle_ms }: Precision<'_>,
    ) -> Vec<TimeRange> {
        let from_ms = range.from_ms.max(self.cutoffs(tenant).hours_ms);
        let whole_days = DAY.whole_in(TimeRange { from_ms, ..range });
        let Some(whole_days) = whole_days.filter(|days| has_min_days(*days)) else {
            return Vec::new();
        };
        let is_cut = |day: TimeRange| {
            let next_ms = cuts_ms.get(cuts_ms.partition_point(|cut_ms| *cut_ms <= day.from_ms));
            next_ms.is_some_and(|cut_ms| *cut_ms < day.to_ms)
        };
        let near_deletes = self.near_deletes(tenant, idle_ms);
        let in_head = self.days_in_head(tenant);
        let mut ranges = Vec::<TimeRange>::new();
        let days = Day::containing(whole_days.from_ms + 1)..=Day::containing(whole_days.to_ms);
        // Only days with data are looked at, since a query may cover thousands of years.
        let parts = self.catalogue.index_parts(tenant, SeriesKind::Groups, &days);
        let mut with_data: BTreeSet<_> = parts.iter().map(Run::day).collect();
        with_data.extend(in_head.range(days));
        let mut follows_sums = false;
        for day in with_data {
            let time = day.range();
            let is_summed = !is_cut(time)
                && !in_head.contains(&day)
                && near_deletes.iter().all(|near| near.intersection(time).is_empty())
                && self.has_current_sums(tenant, day);
            match ranges.last_mut() {
                Some(last) if is_summed && follows_sums => last.to_ms = time.to_ms,
                _ if is_summed => ranges.push(time),
                _ => {}
            }
            follows_sums = is_summed;
        }
        ranges.retain(|range| has_min_days(*range));
        ranges.sort_by_key(|range| Reverse(range.to_ms - range.from_ms));
        ranges.truncate(MAX_RANGES);
        ranges.sort_by_key(|range| range.from_ms);
        ranges
    }

    /// The times of the windows that give samples across either end of a delete. Which of these
    /// samples are left depends on the label set.
    fn near_deletes(&self, tenant: &Tenant, idle_ms: i64) -> Vec<TimeRange> {
        let around = |time_ms: i64| TimeRange {
            from_ms: time_ms.saturating_sub(idle_ms.max(HOUR_MS)),
            to_ms: time_ms.saturating_add(HOUR_MS),
        };
        let deleted = self.deletes.deleted_group_ranges(tenant).into_iter();
        deleted.flat_map(|range| [around(range.from_ms), around(range.to_ms)]).collect()
    }

    /// The days on which the head may have windows of the tenant.
    fn days_in_head(&self, tenant: &Tenant) -> BTreeSet<Day> {
        let mut days = BTreeSet::new();
        for batch in self.head.for_tenant(tenant) {
            for windows in &batch.layouts {
                let extent =
                    Day::containing(windows.first_end.0)..=Day::containing(windows.last_end.0);
                days.extend(batch.ingested.days().filter(|day| extent.contains(day)));
            }
        }
        days
    }

    /// Whether a day has operation sums that equal its runs of label sets.
    fn has_current_sums(&self, tenant: &Tenant, day: Day) -> bool {
        let parts = self.catalogue.fewest_index_parts(tenant, SeriesKind::Operations, &(day..=day));
        let version = parts.iter().map(|part| part.version).min();
        version >= Some(self.catalogue.last_change(tenant, day.range(), &self.deletes))
    }
}

fn has_min_days(range: TimeRange) -> bool {
    range.to_ms.saturating_sub(range.from_ms) >= MIN_DAYS * DAY_MS
}
