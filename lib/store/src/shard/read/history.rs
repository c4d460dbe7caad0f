//! The history of a group: its opening sums and its windows in a range, collected in columns.
//!
//! A history has the classic buckets for the bounds that the query names, since fine buckets would
//! take too much memory. A query that needs those uses [`View::read_windows`] directly.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_disk::{DiskError, ErrorKind};
use tributary_model::{Delta, GroupId, Layout, LayoutId, Tenant, WindowEnd};
use tributary_time::Timestamp;

use super::delta_columns::DeltaColumns;
use super::windows::{WindowRequest, WindowVisitor};
use crate::counter_sum::CounterSum;
use crate::delete::TimeRange;
use crate::shard::model::view::View;

/// The number of windows after which the size of a history is compared with its limit again.
const WINDOWS_PER_CHECK: usize = 1024;

/// A group's deltas in a range of time.
#[derive(Clone, Debug, Default)]
pub struct GroupHistory {
    pub layouts: BTreeMap<LayoutId, LayoutHistory>,
    /// The ranges of time that were deleted, in the order of the deletes. In them, `windows` has
    /// only data that came in after the delete.
    pub deleted: Vec<TimeRange>,
}

/// The part of a group's history that has one layout.
#[derive(Clone, Debug)]
pub struct LayoutHistory {
    pub layout: Arc<Layout>,
    /// The sum of all deltas before the range, or before the data that is still retained, if that
    /// begins later.
    pub opening: CounterSum,
    /// The deltas in the range. Older windows are merged into wider ones: see
    /// [`RetentionCutoffs`](crate::RetentionCutoffs).
    pub windows: DeltaColumns,
    /// Deleted deltas. They produce no samples, but counters still contain them, as a counter must
    /// not decrease.
    pub hidden: DeltaColumns,
}

/// The fields of a group's history that are read besides the counts. The fields that it does not
/// name have undefined values.
#[derive(Clone, Debug, Default)]
pub struct Projection {
    pub sums: bool,
    /// The bounds of the classic buckets. `None` if no buckets are read.
    pub bounds_ns: Option<Arc<[u64]>>,
    /// The maximum number of values in the columns of one history. `None` means no limit.
    pub max_values: Option<usize>,
}

impl View {
    /// Returns the history of each group, in the order of `groups`: the deltas of windows with
    /// `range.from < end <= range.to`, and the sum up to `range.from`.
    pub async fn group_histories(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        range: TimeRange,
        projection: &Projection,
    ) -> tributary_disk::Result<Vec<GroupHistory>> {
        let request = WindowRequest {
            range,
            sums: projection.sums,
            buckets: projection.bounds_ns.is_some(),
            values_after: Timestamp::MIN,
            counters: true,
            cuts: None,
        };
        let mut builder = HistoryBuilder {
            projection,
            layouts: Vec::new(),
            histories: Vec::with_capacity(groups.len()),
            deleted: Vec::new(),
            windows: 0,
            is_too_large: false,
        };
        self.read_windows(tenant, groups, &request, &mut builder).await?;
        match projection.max_values {
            Some(max) if builder.is_too_large => {
                let reason = format!(
                    "a label set has more than {max} points in this range, which depend on the setting memory"
                );
                Err(DiskError::new(ErrorKind::OverBudget, &*self.dir, "reading", reason))
            }
            _ => Ok(builder.histories),
        }
    }
}

struct HistoryBuilder<'a> {
    projection: &'a Projection,
    /// The layouts that any group has had so far, each with the current group's deltas.
    layouts: Vec<LayoutBuilder>,
    histories: Vec<GroupHistory>,
    /// The deletes of the current group.
    deleted: Vec<TimeRange>,
    /// The number of windows so far.
    windows: usize,
    /// Whether a history has exceeded [`Projection::max_values`]. No windows are added after that.
    is_too_large: bool,
}

struct LayoutBuilder {
    id: LayoutId,
    /// For each fine bucket, the index of the classic `le` bucket that it is added to. `None` if no
    /// buckets are read.
    classic: Option<Vec<u16>>,
    history: LayoutHistory,
}

impl WindowVisitor for HistoryBuilder<'_> {
    fn begin(&mut self, _: usize, deleted: &[TimeRange]) {
        self.deleted = deleted.to_vec();
    }

    #[inline]
    fn window(&mut self, layout: &Arc<Layout>, _: WindowEnd, end: WindowEnd, delta: &Delta) {
        if self.admit_window() {
            let LayoutBuilder { classic, history, .. } = self.layout_builder(layout);
            history.windows.add(end, delta, classic.as_deref().map(column_mapping));
        }
    }

    fn hidden(&mut self, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        if self.admit_window() {
            let LayoutBuilder { classic, history, .. } = self.layout_builder(layout);
            history.hidden.add(end, delta, classic.as_deref().map(column_mapping));
        }
    }

    fn opening(&mut self, layout: &Arc<Layout>, sum: &CounterSum) {
        let LayoutBuilder { classic, history, .. } = self.layout_builder(layout);
        history.opening.add_totals(sum.count, sum.spans, sum.sum);
        for (bucket, units) in classic.iter().flatten().zip(&sum.buckets) {
            if *units > 0 {
                history.opening.add_bucket(usize::from(*bucket), *units);
            }
        }
    }

    fn end(&mut self) {
        self.check_size();
        let mut layouts = BTreeMap::new();
        for LayoutBuilder { id, history, .. } in &mut self.layouts {
            if !history.is_empty() {
                let empty = LayoutHistory::new(&history.layout);
                let mut history = std::mem::replace(history, empty);
                history.windows.sort();
                history.hidden.sort();
                layouts.insert(*id, history);
            }
        }
        self.histories.push(GroupHistory { layouts, deleted: std::mem::take(&mut self.deleted) });
    }
}

impl HistoryBuilder<'_> {
    #[inline]
    fn layout_builder(&mut self, layout: &Arc<Layout>) -> &mut LayoutBuilder {
        let known =
            self.layouts.iter().position(|builder| Arc::ptr_eq(&builder.history.layout, layout));
        let at = known.unwrap_or(self.layouts.len());
        if known.is_none() {
            let bounds_ns = self.projection.bounds_ns.as_deref();
            self.layouts.push(LayoutBuilder {
                id: layout.id(),
                classic: bounds_ns.map(|bounds_ns| layout.classic_buckets(bounds_ns)),
                history: LayoutHistory::new(layout),
            });
        }
        &mut self.layouts[at]
    }

    /// Counts a window, and returns whether it may be added. That is false once a history has been
    /// found to exceed its size limit.
    #[inline]
    fn admit_window(&mut self) -> bool {
        self.windows += 1;
        if self.windows.is_multiple_of(WINDOWS_PER_CHECK) {
            self.check_size();
        }
        !self.is_too_large
    }

    fn check_size(&mut self) {
        let Some(max) = self.projection.max_values else { return };
        let values: usize = self
            .layouts
            .iter()
            .map(|builder| builder.history.windows.values() + builder.history.hidden.values())
            .sum();
        self.is_too_large |= values > max;
    }
}

impl LayoutHistory {
    fn new(layout: &Arc<Layout>) -> Self {
        LayoutHistory {
            layout: layout.clone(),
            opening: CounterSum::default(),
            windows: DeltaColumns::default(),
            hidden: DeltaColumns::default(),
        }
    }

    fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.hidden.is_empty() && self.opening == CounterSum::default()
    }
}

/// Returns a function that maps a fine bucket to the column of the classic `le` bucket that
/// contains it.
fn column_mapping(classic: &[u16]) -> impl Fn(u16) -> usize {
    move |fine| usize::from(classic[usize::from(fine)])
}
