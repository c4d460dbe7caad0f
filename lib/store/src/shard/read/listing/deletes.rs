//! Keeps deleted groups and series out of a listing.
//!
//! A delete leaves the index as it is, and hides no data that arrives later. So only the data of a
//! group or series that a delete has touched can tell whether anything of it is left.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Delta, GroupId, Layout, SeriesId, Tenant, WindowEnd};
use tributary_time::{Millis, Timestamp};

use crate::delete::{DeleteCommand, TimeRange};
use crate::family::Day;
use crate::run::SeriesKind;
use crate::shard::model::view::View;
use crate::shard::read::windows::{WindowRequest, WindowVisitor};

/// The length of the first time slice in which [`ListedDeletes::with_data`] looks for data.
const FIRST_SLICE: Millis = Millis::from_mins(10);
/// The factor by which each time slice is longer than the one before, as a listing searches
/// backwards for data that no delete hides.
const SLICE_GROWTH: i64 = 16;

/// The deletes that match groups or series of the listed kind in a shard.
pub(super) struct ListedDeletes<'a> {
    view: &'a View,
    tenant: &'a Tenant,
    /// The range that the client has asked for.
    requested: TimeRange,
    /// The time range of the windows or stored samples that can give a series samples in the
    /// requested range. The index of each of its days is listed.
    data_range: TimeRange,
    deletes: Vec<&'a DeleteCommand>,
    is_for_stored_series: bool,
}

impl<'a> ListedDeletes<'a> {
    pub(super) fn new(
        view: &'a View,
        tenant: &'a Tenant,
        kind: SeriesKind,
        requested: TimeRange,
        data_range: TimeRange,
    ) -> Self {
        let is_for_stored_series = kind == SeriesKind::Series;
        let is_listed = |delete: &&DeleteCommand| {
            let ids = if is_for_stored_series { delete.series.len() } else { delete.groups.len() };
            delete.tenant == *tenant && ids > 0
        };
        let tombstones = view.deletes.iter().filter(|tombstone| !tombstone.is_expired_series);
        let deletes = tombstones.map(|tombstone| &*tombstone.delete).filter(is_listed).collect();
        ListedDeletes { view, tenant, requested, data_range, deletes, is_for_stored_series }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deletes.is_empty()
    }

    /// Whether anything in the index of this day may be deleted.
    pub(super) fn touch(&self, day: Day) -> bool {
        self.deletes.iter().any(|delete| self.affects(delete, day))
    }

    /// Whether a delete may have hidden this group or series, so that its entry in the index of
    /// this day does not prove that it has data.
    pub(super) fn may_hide(&self, id: u128, day: Day) -> bool {
        let has_id = |delete: &DeleteCommand| {
            if self.is_for_stored_series {
                delete.series.binary_search(&SeriesId(id)).is_ok()
            } else {
                delete.groups.binary_search(&GroupId(id)).is_ok()
            }
        };
        self.deletes.iter().any(|delete| self.affects(delete, day) && has_id(delete))
    }

    /// Returns those groups or series that have data which no delete hides. The range is read
    /// backwards in growing slices, so a series that goes on costs only its latest samples.
    pub(super) async fn with_data(
        &self,
        mut ids: Vec<u128>,
    ) -> tributary_disk::Result<BTreeSet<u128>> {
        let TimeRange { from: first_time, mut to } = self.data_range;
        let mut length = FIRST_SLICE;
        let mut found = BTreeSet::new();
        ids.sort_unstable();
        ids.dedup();
        while !ids.is_empty() && first_time < to {
            let from = to.saturating_sub(length).max(first_time);
            let has_data = self.have_data(&ids, from, to).await?;
            found.extend(ids.iter().zip(has_data).filter(|(_, has)| *has).map(|(id, _)| *id));
            ids.retain(|id| !found.contains(id));
            to = from;
            length = length.saturating_mul(SLICE_GROWTH);
        }
        Ok(found)
    }

    async fn have_data(
        &self,
        ids: &[u128],
        from: Timestamp,
        to: Timestamp,
    ) -> tributary_disk::Result<Vec<bool>> {
        let tenant = self.tenant;
        if self.is_for_stored_series {
            let ids: Vec<_> = ids.iter().copied().map(SeriesId).collect();
            let samples = self.view.samples(tenant, &ids, from, to).await?;
            return Ok(samples.iter().map(|points| !points.is_empty()).collect());
        }
        let ids: Vec<_> = ids.iter().copied().map(GroupId).collect();
        let windows = WindowRequest {
            range: TimeRange { from, to },
            sums: false,
            buckets: false,
            values_after: Timestamp::MIN,
            counters: false,
            cuts: None,
        };
        let mut search =
            WindowSearch { requested: self.requested, is_covered: false, found: Vec::new() };
        self.view.read_windows(tenant, &ids, &windows, &mut search).await?;
        Ok(search.found)
    }

    fn affects(&self, delete: &DeleteCommand, day: Day) -> bool {
        let day = day.range();
        let overlaps = delete.range.from < day.to && day.from < delete.range.to;
        overlaps || covers(delete.range, self.requested)
    }
}

impl View {
    /// The groups or series in the index of a day that have no data left on that day.
    pub(in crate::shard::read) async fn deleted_on(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        day: Day,
    ) -> tributary_disk::Result<BTreeSet<u128>> {
        let range = day.range();
        let listed = ListedDeletes::new(self, tenant, kind, range, range);
        let mut ids = BTreeSet::new();
        for delete in listed.deletes.iter().filter(|delete| listed.affects(delete, day)) {
            if listed.is_for_stored_series {
                ids.extend(delete.series.iter().map(|id| id.0));
            } else {
                ids.extend(delete.groups.iter().map(|id| id.0));
            }
        }
        Ok(&ids - &listed.with_data(ids.iter().copied().collect()).await?)
    }
}

/// A visitor that finds out which groups have a window that gives them samples in the requested
/// range.
struct WindowSearch {
    requested: TimeRange,
    /// Whether the whole requested range is deleted for the current group. Windows around the range
    /// then give no samples in it.
    is_covered: bool,
    /// For each group visited so far, whether it has a window that gives it samples in the
    /// requested range.
    found: Vec<bool>,
}

impl WindowVisitor for WindowSearch {
    fn begin(&mut self, group: usize, deleted: &[TimeRange]) {
        self.is_covered = deleted.iter().any(|deleted| covers(*deleted, self.requested));
        self.found.resize(group + 1, false);
    }

    fn window(&mut self, _: &Arc<Layout>, _: WindowEnd, end: WindowEnd, delta: &Delta) {
        if let Some(found) = self.found.last_mut() {
            *found |=
                delta.count > 0 && (!self.is_covered || self.requested.contains(end.timestamp()));
        }
    }

    fn end(&mut self) {}
}

fn covers(deleted: TimeRange, requested: TimeRange) -> bool {
    deleted.from <= requested.from && requested.to <= deleted.to
}
