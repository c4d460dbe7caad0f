//! Reads the history of groups in a range of time: for each layout an opening sum, and the windows
//! after it.
//!
//! ```text
//!  whole months   whole partitions   windows       from           windows            to
//! ──────────────┼──────────────────┼───────────────┼─────────────────────────────────▶
//!  monthly sums   partition sums     blocks, rollups
//!  ╰─────── added up to the opening sum ──────────╯ ╰─── returned one by one ───────╯
//! ```
//!
//! A delta is in exactly one of blocks, rollups, recent rows and head. The monthly and partition
//! sums contain blocks and rollups only, so recent rows and the head are read for the whole time up
//! to the end of the range. Summaries take the place of blocks where they are precise enough.

mod decoder;

use tributary_journal::disk::{self, ColumnFamilyId, KeyRange, KeyValue};
use tributary_model::codec::DecodeError;
use tributary_model::{GroupId, Layout, Tenant, WindowEnd};

use self::decoder::Decoder;
use crate::family::blocks::BlockKey;
use crate::family::blocks::summary::{block_of_summary, is_reference};
use crate::family::dictionary::SeriesRef;
use crate::family::recent::Kind;
use crate::family::totals::MonthKey;
use crate::family::{
    self, DAY, Damaged, KeyWriter, RetentionCutoffs, Tier, TimePartition, all_of, one,
};
use crate::shard::model::tombstones::WriteVersion;
use crate::shard::model::view::View;
use crate::shard::read::history_builder::{GroupHistory, HistoryVisitor, Projection};
use crate::shard::read::precision::{PartitionRun, Precision};

/// The range that is read, and which rows contain which part of it.
#[derive(Clone, Copy, Debug)]
struct HistoryRange {
    cutoffs: RetentionCutoffs,
    from_ms: i64,
    to_ms: i64,
    /// The tier of the first window. Only rows of this tier and of finer ones have windows in the
    /// range.
    tier: Tier,
    /// Up to this time the opening sum is read from monthly and partition sums, after it from
    /// blocks.
    totals_to_ms: i64,
}

impl HistoryRange {
    fn of(cutoffs: RetentionCutoffs, (from_ms, to_ms): (i64, i64)) -> Self {
        let from_ms = from_ms.max(cutoffs.hours_ms);
        let next = from_ms.saturating_add(1);
        let tier = cutoffs.tier(WindowEnd(next)).unwrap_or(Tier::Raw);
        let totals_to_ms = match tier {
            Tier::Raw => from_ms,
            Tier::Minutes => DAY.start(next),
            Tier::Hours => TimePartition::Month.start(next),
        };
        HistoryRange { cutoffs, from_ms, to_ms, tier, totals_to_ms }
    }

    /// Windows that end at this time or before are not needed at all.
    fn skipped_to_ms(&self, projection: &Projection) -> i64 {
        if projection.skips_opening && self.tier == Tier::Raw { self.from_ms } else { i64::MIN }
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
        projection: &Projection,
    ) -> disk::Result<Vec<GroupHistory>> {
        let mut histories = Vec::with_capacity(groups.len());
        let mut take = |_, history: &mut GroupHistory| histories.push(std::mem::take(history));
        self.read_histories(tenant, groups, range, projection, None, &mut take).await?;
        Ok(histories)
    }

    /// Passes the history of each group to `visitor`: the deltas of windows with
    /// `from_ms < end <= to_ms`, and the sum up to `from_ms`.
    ///
    /// With a `precision`, groups without deletes may have windows that are the sum of several.
    pub async fn read_histories(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        (from_ms, to_ms): (i64, i64),
        projection: &Projection,
        precision: Option<&Precision>,
        visitor: &mut impl HistoryVisitor,
    ) -> disk::Result<()> {
        let range = HistoryRange::of(self.cutoffs(tenant), (from_ms, to_ms));
        let reader = HistoryReader { view: self, tenant, groups, range };
        let precision =
            precision.filter(|_| range.tier == Tier::Raw && reader.only_width().is_some());
        let mut scans =
            if projection.skips_opening { Vec::new() } else { reader.scan_sums().await? };
        scans.extend(reader.scan_blocks(precision).await?);
        scans.extend(reader.scan_recent().await?);
        let skipped_to_ms = range.skipped_to_ms(projection);
        let mut head: Vec<_> = self
            .head
            .by_entry(tenant)
            .flat_map(|(entry, batch)| batch.layouts.iter().map(move |of| (entry, of.cursor())))
            .filter(|(_, cursor)| cursor.batch().last_end.0 > skipped_to_ms)
            .collect();
        let mut decoder = Decoder::new(&reader, projection, precision, visitor);
        for (index, group) in groups.iter().enumerate() {
            let tombstones = self.deletes.of(tenant, SeriesRef::Group(*group));
            decoder.begin(index, &tombstones);
            for scan in &scans {
                for (key, value) in &scan.rows[index] {
                    let added = decoder.add_row(scan.content, (key, value), &tombstones);
                    added.map_err(|damage| self.damaged(scan.family, key, damage))?;
                    decoder.check_size(&self.dir)?;
                }
            }
            for (entry, cursor) in &mut head {
                let Some(deltas) = cursor.find(*group) else { continue };
                decoder.add_deltas(
                    cursor.batch().id,
                    deltas,
                    WriteVersion::Entry(*entry),
                    &tombstones,
                );
            }
            decoder.finish();
        }
        Ok(())
    }
}

const NO_BLOCK: Damaged = Damaged::Content(DecodeError::Bad("a summary without its block"));

/// Reads the rows of some groups.
struct HistoryReader<'a> {
    view: &'a View,
    tenant: &'a Tenant,
    groups: &'a [GroupId],
    range: HistoryRange,
}

/// Rows that one scan returned, one list for each group.
struct ScannedRows {
    family: ColumnFamilyId,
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
        // Windows before the range belong to the opening sum, so they are read even if the range is
        // empty.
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
                Some((precision, layout)) => {
                    let from_ms = TimePartition::of(layout).start(totals_to_ms.saturating_add(1));
                    precision.runs(
                        layout,
                        from_ms.max(*month_ms),
                        last.min(TimePartition::Month.end(*month_ms)),
                    )
                }
                None => vec![all],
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

    /// A layout of the tenant, if all of them have windows of the same width, and so the same
    /// partitions and cuts.
    fn only_width(&self) -> Option<&Layout> {
        let mut layouts = self.view.layouts(self.tenant).map(|(_, layout)| &**layout);
        layouts.next().filter(|first| layouts.all(|other| other.window_ms() == first.window_ms()))
    }

    /// Replaces summaries by their blocks where they only refer to them, and in groups with
    /// deletes.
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
        let view = self.view;
        let range = self.range;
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
}
