//! Reads the history of groups in a range of time: for each layout an opening sum, and the windows after it.
//!
//! ```text
//!  whole months   whole partitions   windows       from           windows            to
//! ──────────────┼──────────────────┼───────────────┼─────────────────────────────────▶
//!  monthly sums   partition sums     blocks, rollups
//!  ╰─────── added up to the opening sum ──────────╯ ╰─── returned one by one ───────╯
//! ```
//!
//! A delta is in exactly one of blocks, rollups, recent rows and head. The monthly and partition sums contain blocks
//! and rollups only, so recent rows and the head are read for the whole time up to the end of the range. Summaries take
//! the place of blocks where they are precise enough.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_journal::disk::{self, FamilyId, KeyRange, KeyValue};
use tributary_model::codec::DecodeError;
use tributary_model::{Delta, Deltas, GroupId, Layout, LayoutId, Tenant, WindowEnd};

use crate::delete::TimeRange;
use crate::family::blocks::summary::{block_of_summary, is_reference};
use crate::family::blocks::{self, Block, BlockKey};
use crate::family::delta_columns::{DeltaColumns, Projection};
use crate::family::dictionary::SeriesRef;
use crate::family::recent::{Kind, RecentRows};
use crate::family::totals::{CounterSum, MonthKey};
use crate::family::{
    self, DAY, Damaged, KeyWriter, RetentionCutoffs, Tier, TimePartition, all_of, one,
};
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};
use crate::shard::model::view::View;
use crate::shard::read::head_windows::HeadWindows;
use crate::shard::read::precision::{PartitionRun, Precision};

/// A group's deltas in a range of time.
#[derive(Clone, Debug, Default)]
pub struct GroupHistory {
    pub layouts: BTreeMap<LayoutId, LayoutHistory>,
    /// The ranges of time that were deleted, in the order of the deletes. In them, `windows` has only data that came in
    /// after the delete.
    pub deleted: Vec<TimeRange>,
}

/// The part of a group's history that has one layout.
#[derive(Clone, Debug)]
pub struct LayoutHistory {
    pub layout: Arc<Layout>,
    /// The sum of all deltas before the range, or before the data that is still retained, if that begins later.
    pub opening: CounterSum,
    /// The deltas in the range. Older windows are merged into wider ones: see [`RetentionCutoffs`].
    pub windows: DeltaColumns,
    /// Deleted deltas. They produce no samples, but counters still contain them, as a counter must not decrease.
    pub hidden: DeltaColumns,
}

/// The range that is read, and which rows contain which part of it.
#[derive(Clone, Copy, Debug)]
struct HistoryRange {
    projection: Projection,
    cutoffs: RetentionCutoffs,
    from_ms: i64,
    to_ms: i64,
    /// The tier of the first window. Only rows of this tier and of finer ones have windows in the range.
    tier: Tier,
    /// Up to this time the opening sum is read from monthly and partition sums, after it from blocks.
    totals_to_ms: i64,
}

impl HistoryRange {
    fn of(cutoffs: RetentionCutoffs, (from_ms, to_ms): (i64, i64), projection: Projection) -> Self {
        let from_ms = from_ms.max(cutoffs.hours_ms);
        let next = from_ms.saturating_add(1);
        let tier = cutoffs.tier(WindowEnd(next)).unwrap_or(Tier::Raw);
        let totals_to_ms = match tier {
            Tier::Raw => from_ms,
            Tier::Minutes => DAY.start(next),
            Tier::Hours => TimePartition::Month.start(next),
        };
        HistoryRange { projection, cutoffs, from_ms, to_ms, tier, totals_to_ms }
    }

    fn month_ms(&self) -> i64 {
        TimePartition::Month.start(self.from_ms.saturating_add(1))
    }
}

impl View {
    /// Returns the history of each group, in the order of `groups`: see [`View::read_histories`].
    pub async fn group_histories(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        range: (i64, i64),
        projection: Projection,
    ) -> disk::Result<Vec<GroupHistory>> {
        let mut histories = Vec::with_capacity(groups.len());
        let take = |_, history: &mut GroupHistory| histories.push(std::mem::take(history));
        self.read_histories(tenant, groups, range, projection, None, take).await?;
        Ok(histories)
    }

    /// Passes the history of each group to `take`, with the group's index: the deltas of windows with
    /// `from_ms < end <= to_ms`, and the sum up to `from_ms`. Columns that `projection` leaves out have undefined values.
    /// The memory of a history is reused for the next one, unless `take` takes it.
    ///
    /// With a `precision`, groups without deletes may have windows that are the sum of several.
    pub async fn read_histories(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        (from_ms, to_ms): (i64, i64),
        projection: Projection,
        precision: Option<&Precision>,
        mut take: impl FnMut(usize, &mut GroupHistory),
    ) -> disk::Result<()> {
        let range = HistoryRange::of(self.cutoffs(tenant), (from_ms, to_ms), projection);
        let reader = HistoryReader { view: self, tenant, groups, range };
        let mut scans = reader.scan_sums().await?;
        scans.extend(reader.scan_blocks(precision).await?);
        scans.extend(reader.scan_recent().await?);
        let mut head: Vec<_> = self
            .head
            .by_entry(tenant)
            .flat_map(|(entry, batch)| batch.layouts.iter().map(move |of| (entry, of.cursor())))
            .collect();
        let mut history = GroupHistory::default();
        for (index, group) in groups.iter().enumerate() {
            let tombstones = self.deletes.of(tenant, SeriesRef::Group(*group));
            history.reset();
            history.deleted.extend(tombstones.ranges());
            let with_windows = scans.iter().filter(|scan| scan.content.has_windows());
            let rows = with_windows.flat_map(|scan| &scan.rows[index]);
            let windows = rows.map(|(_, value)| blocks::windows_of(value) as usize).sum();
            for scan in &scans {
                for (key, value) in &scan.rows[index] {
                    reader
                        .add_row(scan, (key, value), &tombstones, windows, &mut history)
                        .map_err(|damage| self.damaged(scan.family, key, damage))?;
                }
            }
            for (entry, cursor) in &mut head {
                let Some(deltas) = cursor.find(*group) else { continue };
                let of_layout = history.layout(cursor.batch().id, &cursor.batch().layout);
                of_layout.add_deltas(deltas, WriteVersion::Entry(*entry), &tombstones, &range);
            }
            history.remove_empty();
            take(index, &mut history);
        }
        Ok(())
    }
}

const CHECKED: &str = "the deltas were checked when the batch was read";
const BAD_KEY: Damaged = Damaged::Content(DecodeError::Bad("key"));
const NO_BLOCK: Damaged = Damaged::Content(DecodeError::Bad("a summary without its block"));
const UNKNOWN_LAYOUT: Damaged = Damaged::Content(DecodeError::Bad("unknown layout"));

/// Reads the rows of some groups.
struct HistoryReader<'a> {
    view: &'a View,
    tenant: &'a Tenant,
    groups: &'a [GroupId],
    range: HistoryRange,
}

/// Rows that one scan returned, one list for each group.
struct ScannedRows {
    family: FamilyId,
    content: RowContent,
    rows: Vec<Vec<KeyValue>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowContent {
    /// The sum of a month.
    MonthSums,
    /// The sum of a time partition.
    PartitionSums,
    Windows(Tier),
    /// Windows that no sum contains.
    RecentWindows,
}

impl RowContent {
    fn has_windows(self) -> bool {
        matches!(self, RowContent::Windows(_) | RowContent::RecentWindows)
    }
}

impl HistoryReader<'_> {
    async fn scan_sums(&self) -> disk::Result<Vec<ScannedRows>> {
        let family = family::TOTALS;
        let of_tenant = all_of(KeyWriter::tenant(self.tenant).done());
        if self.view.snapshot.page(family, of_tenant, 1).await?.is_empty() {
            return Ok(Vec::new());
        }
        let month_ms = self.range.month_ms();
        let of_group = |group| MonthKey::of_group(self.tenant, group);
        let before = self.ranges(|group| {
            let tombstones = self.view.deletes.of(self.tenant, SeriesRef::Group(group));
            let first = tombstones.sums_from_ms().unwrap_or(i64::MIN);
            (of_group(group).time(first).done(), of_group(group).time(month_ms).done())
        });
        let mut found = Vec::new();
        let rows = self.view.snapshot.scan(family, before).await?;
        found.push(ScannedRows { family, content: RowContent::MonthSums, rows });
        let totals_to_ms = self.range.totals_to_ms;
        if month_ms < totals_to_ms {
            let of_group =
                |group: GroupId| BlockKey::of_month(self.tenant, Tier::Raw, month_ms).u128(group.0);
            let inside = self.ranges(|group| {
                (of_group(group).done(), of_group(group).time(totals_to_ms).done())
            });
            let rows = self.view.snapshot.scan(family, inside).await?;
            found.push(ScannedRows { family, content: RowContent::PartitionSums, rows });
        }
        Ok(found)
    }

    async fn scan_blocks(&self, precision: Option<&Precision>) -> disk::Result<Vec<ScannedRows>> {
        let view = self.view;
        let tenant = self.tenant;
        let range = self.range;
        let HistoryRange { totals_to_ms, .. } = range;
        // Windows before the range belong to the opening sum, so they are read even if the range is empty.
        let last = range.to_ms.max(range.from_ms);
        let months = view.catalogue.months.iter().filter(|(of, tier, month_ms)| {
            of == tenant
                && *tier <= range.tier
                && *month_ms < last
                && TimePartition::Month.end(*month_ms) > totals_to_ms
        });
        let mut found = Vec::new();
        for (_, tier, month_ms) in months {
            let longest = if *tier == Tier::Hours { TimePartition::Month } else { DAY };
            let first = longest.start(totals_to_ms.saturating_add(1));
            let all = PartitionRun { from_ms: first, until_ms: last, resolution: None };
            let runs = match precision.zip(self.only_width()) {
                Some((precision, layout)) if range.tier == Tier::Raw => {
                    let from_ms = TimePartition::of(layout).start(totals_to_ms.saturating_add(1));
                    precision.runs(
                        layout,
                        from_ms.max(*month_ms),
                        last.min(TimePartition::Month.end(*month_ms)),
                    )
                }
                _ => vec![all],
            };
            for PartitionRun { from_ms, until_ms, resolution } in runs {
                let (family, month) = match resolution {
                    Some(resolution) => (family::TOTALS, resolution.of_month(tenant, *month_ms)),
                    None => (tier.family(), BlockKey::of_month(tenant, *tier, *month_ms)),
                };
                let inside = self.ranges(|group| {
                    let of_group = month.clone().u128(group.0);
                    (of_group.clone().time(from_ms).done(), of_group.time(until_ms).done())
                });
                let mut rows = view.snapshot.scan(family, inside).await?;
                if resolution.is_some() {
                    self.replace_by_blocks(&mut rows).await?;
                }
                found.push(ScannedRows { family, content: RowContent::Windows(*tier), rows });
            }
        }
        Ok(found)
    }

    /// A layout of the tenant, if all of them have windows of the same width, and so the same partitions and cuts.
    fn only_width(&self) -> Option<&Layout> {
        let mut layouts = self.view.layouts(self.tenant).map(|(_, layout)| &**layout);
        layouts.next().filter(|first| layouts.all(|other| other.window_ms() == first.window_ms()))
    }

    /// Replaces summaries by their blocks where they only refer to them, and in groups with deletes.
    async fn replace_by_blocks(&self, summaries: &mut [Vec<KeyValue>]) -> disk::Result<()> {
        let mut replaced = Vec::new();
        for (group, rows) in self.groups.iter().zip(summaries) {
            let has_deletes =
                !self.view.deletes.of(self.tenant, SeriesRef::Group(*group)).is_empty();
            replaced
                .extend(rows.iter_mut().filter(|(_, value)| has_deletes || is_reference(value)));
        }
        if replaced.is_empty() {
            return Ok(());
        }
        let keys =
            replaced.iter().map(|(key, _)| one(block_of_summary(self.tenant, key))).collect();
        for (row, mut found) in
            replaced.into_iter().zip(self.view.snapshot.scan(family::BLOCKS, keys).await?)
        {
            *row =
                found.pop().ok_or_else(|| self.view.damaged(family::TOTALS, &row.0, NO_BLOCK))?;
        }
        Ok(())
    }

    async fn scan_recent(&self) -> disk::Result<Vec<ScannedRows>> {
        let (view, range) = (self.view, self.range);
        let mut found = Vec::new();
        for recent in view.catalogue.recent_rows_before(self.tenant, range.to_ms.max(range.from_ms))
        {
            let Kind::Deltas(_) = recent.kind else { continue };
            let rows = self.ranges(|group| all_of(recent.of_series_ref(group.0).done()));
            let rows = view.snapshot.scan(family::RECENT, rows).await?;
            let content = RowContent::RecentWindows;
            found.push(ScannedRows { family: family::RECENT, content, rows });
        }
        Ok(found)
    }

    fn ranges(&self, range: impl Fn(GroupId) -> KeyRange) -> Vec<KeyRange> {
        self.groups.iter().map(|group| range(*group)).collect()
    }

    fn layout_of<'h>(
        &self,
        history: &'h mut GroupHistory,
        id: LayoutId,
        windows: usize,
    ) -> Result<&'h mut LayoutHistory, Damaged> {
        let layout = self.view.layouts.get(&(self.tenant.clone(), id));
        let of_layout = history.layout(id, layout.ok_or(UNKNOWN_LAYOUT)?);
        if of_layout.windows.is_empty() {
            of_layout.windows.reserve(windows);
        }
        Ok(of_layout)
    }

    /// Adds a row to its group's history. `windows` is the number of windows in all of the group's rows, so that memory
    /// for the columns is allocated once.
    fn add_row(
        &self,
        scan: &ScannedRows,
        (key, value): (&[u8], &[u8]),
        tombstones: &SeriesTombstones<'_>,
        windows: usize,
        history: &mut GroupHistory,
    ) -> Result<(), Damaged> {
        let range = &self.range;
        match scan.content {
            RowContent::MonthSums => self
                .layout_of(history, MonthKey::decode(key).ok_or(BAD_KEY)?.layout, windows)?
                .add_totals(value),
            RowContent::PartitionSums => {
                let key = BlockKey::decode_prefix(key).ok_or(BAD_KEY)?;
                let of_layout = self.layout_of(history, key.layout, windows)?;
                let end_ms = TimePartition::of(&of_layout.layout).end(key.partition_ms);
                if end_ms <= range.totals_to_ms { of_layout.add_totals(value) } else { Ok(()) }
            }
            RowContent::Windows(tier) => {
                let (key, version) = BlockKey::decode(key).ok_or(BAD_KEY)?;
                let of_layout = self.layout_of(history, key.layout, windows)?;
                // The opening sum contains earlier partitions already.
                if tier.partition(&of_layout.layout).end(key.partition_ms) <= range.totals_to_ms {
                    return Ok(());
                }
                of_layout.add_row(value, tier, WriteVersion::Row(version), tombstones, range)
            }
            RowContent::RecentWindows => {
                let (recent, _, version) = RecentRows::decode(key).ok_or(BAD_KEY)?;
                let Kind::Deltas(layout) = recent.kind else { return Err(BAD_KEY) };
                let version = WriteVersion::Row(version);
                self.layout_of(history, layout, windows)?.add_row(
                    value,
                    Tier::Raw,
                    version,
                    tombstones,
                    range,
                )
            }
        }
    }
}

impl LayoutHistory {
    fn add_totals(&mut self, value: &[u8]) -> Result<(), Damaged> {
        self.opening.add(&CounterSum::decode(value, &self.layout)?);
        Ok(())
    }

    /// Adds the block of a row.
    fn add_row(
        &mut self,
        value: &[u8],
        tier: Tier,
        version: WriteVersion,
        tombstones: &SeriesTombstones<'_>,
        range: &HistoryRange,
    ) -> Result<(), Damaged> {
        let width_ms = tier.width_ms(&self.layout);
        let is_unchanged = tier == Tier::Raw && range.cutoffs.raw_ms <= range.from_ms;
        if is_unchanged && tombstones.is_empty() && blocks::is_lagging(value, &self.windows) {
            blocks::read_behind(
                value,
                &self.layout,
                width_ms,
                range.projection,
                &mut self.windows,
            )?;
            self.trim(range);
            return Ok(());
        }
        let mut block = Block::decode(value, &self.layout, width_ms)?;
        tombstones.hide(version, &mut block, &self.layout);
        self.add(block, range);
        Ok(())
    }

    /// Moves windows before the range to the opening sum, and drops those after it.
    fn trim(&mut self, range: &HistoryRange) {
        let before = self.windows.until(range.from_ms);
        if before > 0 {
            self.windows.add_to(0..before, &mut self.opening);
            self.windows = std::mem::take(&mut self.windows).rows(before..usize::MAX);
        }
        self.windows.truncate(self.windows.until(range.to_ms));
    }

    /// Adds deltas of the head.
    fn add_deltas(
        &mut self,
        deltas: Deltas<'_>,
        version: WriteVersion,
        tombstones: &SeriesTombstones<'_>,
        range: &HistoryRange,
    ) {
        if !tombstones.is_empty() {
            let mut block = Block::new(self.layout.buckets());
            let add = |end, delta: &Delta| block.visible.add_delta(end, delta);
            deltas.each(&self.layout, add).expect(CHECKED);
            tombstones.hide(version, &mut block, &self.layout);
            return self.add(block, range);
        }
        let range_ms = (range.from_ms, range.to_ms);
        let mut sink =
            HeadWindows::new(&mut self.windows, &mut self.opening, range_ms, range.cutoffs);
        deltas.read(range.projection == Projection::Counts, &mut sink).expect(CHECKED);
    }

    /// Adds a block that is not in the monthly and partition sums.
    fn add(&mut self, block: Block, range: &HistoryRange) {
        let block = block.retained(range.cutoffs);
        for (windows, into) in
            [(block.visible, &mut self.windows), (block.hidden, &mut self.hidden)]
        {
            let (from, to) = (windows.until(range.from_ms), windows.until(range.to_ms));
            windows.add_to(0..from, &mut self.opening);
            into.add(windows.rows(from..to.max(from)));
        }
    }
}

impl GroupHistory {
    /// Removes all data, and keeps the memory.
    fn reset(&mut self) {
        self.deleted.clear();
        for of_layout in self.layouts.values_mut() {
            of_layout.opening.clear();
            of_layout.windows.clear();
            of_layout.hidden.clear();
        }
    }

    fn layout(&mut self, id: LayoutId, layout: &Arc<Layout>) -> &mut LayoutHistory {
        self.layouts.entry(id).or_insert_with(|| LayoutHistory {
            layout: layout.clone(),
            opening: CounterSum::default(),
            windows: DeltaColumns::new(layout.buckets()),
            hidden: DeltaColumns::default(),
        })
    }

    /// Removes layouts without any data up to the end of the range.
    fn remove_empty(&mut self) {
        let is_there = |of: &LayoutHistory| {
            !of.windows.is_empty() || !of.hidden.is_empty() || of.opening != CounterSum::default()
        };
        self.layouts.retain(|_, of_layout| is_there(of_layout));
        self.layouts.values_mut().for_each(|of_layout| of_layout.windows.level());
    }
}
