//! Reads one day of a tenant from a view of a shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tributary_model::{Delta, Family, Group, GroupId, Layout, Naming, Tenant, WindowEnd};
use tributary_runtime::poll_off_runtime;
use tributary_store::{GroupSelector, TimeRange, View, WindowRequest, WindowVisitor};
use tributary_time::{Millis, Timestamp};

use crate::row::{GroupColumns, Row};

pub(crate) struct Day<'a> {
    view: View,
    tenant: &'a Tenant,
    range: TimeRange,
    /// The day's groups that are exported, in the order of their labels, which compresses well.
    pub(crate) groups: Vec<(GroupId, Group)>,
}

/// The numbers of a day's visible and deleted spans. A late span raises the first, and a delete
/// moves spans to the second, so every change of the day gives a pair that it has not had before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayCounts {
    pub(crate) visible: u64,
    deleted: u64,
}

impl<'a> Day<'a> {
    /// Finds the groups of the tenant's day that begins at `start`. Returns `None` if the day
    /// has expired, or only its hourly rollups are left.
    pub(crate) async fn open(
        view: View,
        tenant: &'a Tenant,
        start: Timestamp,
    ) -> tributary_disk::Result<Option<Self>> {
        if start < view.cutoffs(tenant).minutes {
            return Ok(None);
        }
        let range = TimeRange { from: start, to: start + Millis::DAY };
        let naming = Naming::default();
        let find = async {
            let every_group = GroupSelector::new(&[], &naming);
            let found = view.find_groups(tenant, &every_group, range).await?;
            let mut groups: Vec<_> =
                found.into_iter().map(|(id, group)| (id, Arc::unwrap_or_clone(group))).collect();
            // The other families count the same spans a second time.
            groups.retain(|(_, group)| matches!(group.family, Family::Spans | Family::Sum(_)));
            groups.sort_unstable_by(|(_, a), (_, b)| a.cmp(b));
            tributary_disk::Result::Ok(groups)
        };
        let groups = poll_off_runtime(find).await?;
        Ok(Some(Day { view, tenant, range, groups }))
    }

    /// Counts the day's spans. It reads the hourly summaries where there are any, and decodes no
    /// buckets.
    pub(crate) async fn counts(&self) -> tributary_disk::Result<DayCounts> {
        let mut counts = DayCounts::default();
        let ids = self.groups.iter().map(|(id, _)| *id);
        let (with_deletes, others): (Vec<_>, Vec<_>) =
            ids.partition(|id| self.view.has_deleted(self.tenant, *id));
        // Deleted windows come only with the opening sums, which the other groups do not need.
        for (mut ids, counters) in [(with_deletes, true), (others, false)] {
            ids.sort_unstable();
            let request = WindowRequest {
                range: self.range,
                sums: false,
                buckets: false,
                values_after: Timestamp::MAX,
                counters,
                cuts: Some(&[]),
            };
            poll_off_runtime(self.view.read_windows(self.tenant, &ids, &request, &mut counts))
                .await?;
        }
        Ok(counts)
    }

    /// Returns the rows of some of the day's groups, by group and then by minute.
    pub(crate) async fn rows(
        &self,
        groups: &[(GroupId, Group)],
    ) -> tributary_disk::Result<Vec<Row>> {
        let request = WindowRequest {
            range: self.range,
            sums: true,
            buckets: true,
            values_after: Timestamp::MIN,
            counters: false,
            cuts: None,
        };
        let ids: Vec<_> = groups.iter().map(|(id, _)| *id).collect();
        let columns = groups.iter().map(|(_, group)| Arc::new(GroupColumns::new(group)));
        let mut minutes = Minutes { groups: columns.collect(), group: 0, rows: BTreeMap::new() };
        poll_off_runtime(self.view.read_windows(self.tenant, &ids, &request, &mut minutes)).await?;
        Ok(minutes.rows.into_values().collect())
    }
}

impl WindowVisitor for DayCounts {
    fn begin(&mut self, _: usize, _: &[TimeRange]) {}

    fn window(&mut self, _: &Arc<Layout>, _: WindowEnd, _: WindowEnd, delta: &Delta) {
        self.visible = self.visible.wrapping_add(delta.spans);
    }

    fn hidden(&mut self, _: &Arc<Layout>, _: WindowEnd, delta: &Delta) {
        self.deleted = self.deleted.wrapping_add(delta.spans);
    }

    fn end(&mut self) {}
}

/// Adds up windows by their group's index and the minute in which they end.
struct Minutes {
    groups: Vec<Arc<GroupColumns>>,
    /// The index of the group that is being read.
    group: usize,
    rows: BTreeMap<(usize, Timestamp), Row>,
}

impl WindowVisitor for Minutes {
    fn begin(&mut self, group: usize, _: &[TimeRange]) {
        self.group = group;
    }

    fn window(&mut self, layout: &Arc<Layout>, _: WindowEnd, end: WindowEnd, delta: &Delta) {
        if delta.spans > 0 {
            let minute = (end.timestamp() - Millis::ONE).floor(Millis::MINUTE);
            self.rows
                .entry((self.group, minute))
                .or_insert_with(|| Row::new(self.groups[self.group].clone(), minute))
                .add(layout, delta);
        }
    }

    fn end(&mut self) {}
}
