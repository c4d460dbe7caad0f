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
use tributary_time::{Millis, Timestamp};

use crate::definition::EncodedGroups;
use crate::delete::TimeRange;
use crate::family::{DAY, Day};
use crate::group_selector::GroupSelector;
use crate::run::{Run, SeriesKind};
use crate::shard::model::view::View;

/// The minimum number of consecutive days for which operation sums are read. The index of a month
/// names each operation in up to four shards, so the label sets of fewer days take no longer.
const MIN_DAYS: i64 = 3;

/// The maximum number of ranges for which a search returns operation sums. A group can be found
/// once for each range, and once for each gap between two.
const MAX_RANGES: usize = 8;

/// The width of the coarsest windows, which are the hourly rollups.
const WIDEST_WINDOW: Millis = Millis::HOUR;

/// The precision with which a query needs to know the times of windows.
#[derive(Clone, Copy, Debug)]
pub struct Precision<'a> {
    /// The times that no sum may span, in ascending order. See
    /// [`WindowRequest::cuts`](crate::WindowRequest::cuts).
    pub cuts: &'a [Timestamp],
    /// How long a series has samples after its last window.
    pub idle: Millis,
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
        let mut from = range.from;
        for summed in self.summed_ranges(tenant, range, precision) {
            parts.push((SeriesKind::Groups, TimeRange { from, to: summed.from }));
            parts.push((SeriesKind::Operations, summed));
            from = summed.to;
        }
        parts.push((SeriesKind::Groups, TimeRange { from, ..range }));
        let mut found = Vec::new();
        for (kind, part) in parts {
            let groups = self.find_selected(tenant, kind, selector, part);
            found.push((part, groups.await?));
        }
        Ok(found)
    }

    /// The ranges of whole days that are read from operation sums, in ascending order.
    fn summed_ranges(
        &self,
        tenant: &Tenant,
        range: TimeRange,
        Precision { cuts, idle }: Precision<'_>,
    ) -> Vec<TimeRange> {
        let from = range.from.max(self.cutoffs(tenant).hours);
        let whole_days = DAY.whole_in(TimeRange { from, ..range });
        let Some(whole_days) = whole_days.filter(|days| has_min_days(*days)) else {
            return Vec::new();
        };
        let is_cut = |day: TimeRange| {
            let next_cut = cuts.get(cuts.partition_point(|cut| *cut <= day.from));
            next_cut.is_some_and(|cut| *cut < day.to)
        };
        let near_deletes = self.near_deletes(tenant, idle);
        let in_head = self.days_in_head(tenant);
        let mut ranges = Vec::<TimeRange>::new();
        let days = Day::containing(whole_days.from + Millis::ONE)..=Day::containing(whole_days.to);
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
                Some(last) if is_summed && follows_sums => last.to = time.to,
                _ if is_summed => ranges.push(time),
                _ => {}
            }
            follows_sums = is_summed;
        }
        ranges.retain(|range| has_min_days(*range));
        ranges.sort_by_key(|range| Reverse(range.to - range.from));
        ranges.truncate(MAX_RANGES);
        ranges.sort_by_key(|range| range.from);
        ranges
    }

    /// The time ranges around the start and the end of each delete, for which operation sums cannot
    /// be used. Windows there give samples both inside and outside the deleted range, and which of
    /// these samples are left depends on the label set.
    fn near_deletes(&self, tenant: &Tenant, idle: Millis) -> Vec<TimeRange> {
        let around = |time: Timestamp| TimeRange {
            from: time.saturating_sub(idle.max(WIDEST_WINDOW)),
            to: time.saturating_add(WIDEST_WINDOW),
        };
        let deleted = self.deletes.deleted_group_ranges(tenant).into_iter();
        deleted.flat_map(|range| [around(range.from), around(range.to)]).collect()
    }

    /// The days on which the head may have windows of the tenant.
    fn days_in_head(&self, tenant: &Tenant) -> BTreeSet<Day> {
        let mut days = BTreeSet::new();
        for batch in self.head.for_tenant(tenant) {
            for windows in &batch.layouts {
                let extent = Day::containing(windows.first_end.timestamp())
                    ..=Day::containing(windows.last_end.timestamp());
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
    range.to.saturating_since(range.from) >= Millis::from_days(MIN_DAYS)
}
