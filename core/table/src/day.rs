//! Reads one day of a tenant from a view of a shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tributary_journal::disk;
use tributary_model::{Delta, Family, Group, GroupId, Layout, Naming, Tenant, WindowEnd};
use tributary_proto::{DAY_MS, poll_off_runtime};
use tributary_store::{GroupHistory, HistoryVisitor, Precision, Projection, View};

use crate::row::{GroupColumns, Row};

const MINUTE_MS: i64 = 60_000;
/// The number of groups whose counts are read together.
const GROUPS_PER_COUNT: usize = 256;

pub(crate) struct Day<'a> {
    view: View,
    tenant: &'a Tenant,
    /// The day has the windows that end after the first time, and up to the second.
    range_ms: (i64, i64),
    /// The groups that the table has, in the order of their labels, which compresses well.
    pub(crate) groups: Vec<(GroupId, Group)>,
}

/// The numbers of a day's spans. A late span raises the first, and a delete moves spans to the
/// second, so every change of the day gives a pair that it has not had before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayCounts {
    pub(crate) visible: u64,
    deleted: u64,
}

impl<'a> Day<'a> {
    /// Returns `None` if the day has expired, or is left only by the hour.
    pub(crate) async fn open(
        view: View,
        tenant: &'a Tenant,
        start_ms: i64,
    ) -> disk::Result<Option<Self>> {
        if start_ms < view.cutoffs(tenant).minutes_ms {
            return Ok(None);
        }
        let end_ms = start_ms + DAY_MS;
        let naming = Naming::default();
        let find = async {
            let found = view.find_groups(tenant, &[], &naming, start_ms, end_ms).await?;
            let mut groups = Vec::from_iter(found);
            // The other families count the same spans a second time.
            groups.retain(|(_, group)| matches!(group.family, Family::Spans | Family::Sum(_)));
            groups.sort_unstable_by(|(_, a), (_, b)| a.cmp(b));
            disk::Result::Ok(groups)
        };
        let groups = poll_off_runtime(find).await?;
        Ok(Some(Day { view, tenant, range_ms: (start_ms, end_ms), groups }))
    }

    /// Counts the spans. It reads the hourly summaries where there are any, and decodes no buckets.
    pub(crate) async fn counts(&self) -> disk::Result<DayCounts> {
        let projection = Projection { skips_opening: true, ..Projection::default() };
        let precision =
            Precision { cuts_ms: vec![self.range_ms.0, self.range_ms.1], pause_ms: DAY_MS };
        let mut counts = DayCounts::default();
        let sum = |sum, spans: &[u64]| spans.iter().copied().fold(sum, u64::wrapping_add);
        let mut add = |_, history: &mut GroupHistory| {
            for of_layout in history.layouts.values() {
                counts.visible = sum(counts.visible, of_layout.windows.spans());
                counts.deleted = sum(counts.deleted, of_layout.hidden.spans());
            }
        };
        for groups in self.groups.chunks(GROUPS_PER_COUNT) {
            self.read(groups, &projection, Some(&precision), &mut add).await?;
        }
        Ok(counts)
    }

    /// Returns the rows of some of the day's groups, by group and then by minute.
    pub(crate) async fn rows(&self, groups: &[(GroupId, Group)]) -> disk::Result<Vec<Row>> {
        let projection = Projection {
            sums: true,
            skips_opening: true,
            fine_after_ms: Some(self.range_ms.0),
            ..Projection::default()
        };
        let columns = groups.iter().map(|(_, group)| Arc::new(GroupColumns::of(group)));
        let mut minutes = Minutes { groups: columns.collect(), rows: BTreeMap::new() };
        self.read(groups, &projection, None, &mut minutes).await?;
        Ok(minutes.rows.into_values().collect())
    }

    async fn read(
        &self,
        groups: &[(GroupId, Group)],
        projection: &Projection,
        precision: Option<&Precision>,
        visitor: &mut impl HistoryVisitor,
    ) -> disk::Result<()> {
        let Day { view, tenant, range_ms, .. } = self;
        let ids = Vec::from_iter(groups.iter().map(|(id, _)| *id));
        let read = view.read_histories(tenant, &ids, *range_ms, projection, precision, visitor);
        poll_off_runtime(read).await
    }
}

/// Adds up windows by their group's index and the minute in which they end.
struct Minutes {
    groups: Vec<Arc<GroupColumns>>,
    rows: BTreeMap<(usize, i64), Row>,
}

impl HistoryVisitor for Minutes {
    fn window(&mut self, group: usize, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        if delta.spans > 0 {
            let minute_ms = (end.0 - 1).div_euclid(MINUTE_MS) * MINUTE_MS;
            let empty = || Row::new(self.groups[group].clone(), minute_ms);
            self.rows.entry((group, minute_ms)).or_insert_with(empty).add(layout, delta);
        }
    }

    fn history(&mut self, _: usize, _: &mut GroupHistory) {}
}
