//! Loads the rows of some groups, with one scan for each column family.

use std::collections::BTreeMap;
use std::ops::Range;

use tributary_journal::disk::{self, ColumnFamilyId, KeyRange, KeyValue};
use tributary_model::LayoutId;
use tributary_model::codec::DecodeError;

use super::plan::{PageGroup, Part, PartRows, RawRows, ReadPlan, joined};
use crate::delete::TimeRange;
use crate::family::blocks::summary::{Resolution, is_reference};
use crate::family::blocks::{BlockKey, KeySuffix};
use crate::family::recent::Kind;
use crate::family::totals::MonthKey;
use crate::family::{self, Damaged, KeyWriter, Tier, all_of};

pub(super) const BAD_KEY: Damaged = Damaged::Content(DecodeError::Bad("key"));
const NO_BLOCK: Damaged = Damaged::Content(DecodeError::Bad("a summary without its block"));

pub(super) struct Page {
    /// The rows of each group.
    pub(super) rows: Vec<Vec<Row>>,
}

pub(super) type Row = (RowContent, KeyValue);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowContent {
    MonthSum,
    PartitionSum,
    Summary(Resolution),
    /// A raw block, of which only those windows are read that its summaries do not stand for.
    SummarizedBlock,
    /// A block or rollup that is read without summaries.
    Block(Tier),
    Recent(LayoutId),
}

impl RowContent {
    pub(super) fn family(self) -> ColumnFamilyId {
        match self {
            RowContent::MonthSum | RowContent::PartitionSum | RowContent::Summary(_) => {
                family::TOTALS
            }
            RowContent::SummarizedBlock => family::BLOCKS,
            RowContent::Block(tier) => tier.family(),
            RowContent::Recent(_) => family::RECENT,
        }
    }
}

/// The summaries of a group that refer to their blocks, each with its row.
type References = BTreeMap<KeySuffix, KeyValue>;

impl Page {
    pub(super) async fn load(
        plan: &ReadPlan<'_>,
        groups: &[PageGroup<'_>],
        parts: &[Part<'_>],
    ) -> disk::Result<Self> {
        let mut page = Page { rows: vec![Vec::new(); groups.len()] };
        let mut scans = Scans::default();
        for part in parts {
            scans.add_part(plan, groups, &part.rows);
        }
        page.scan(plan, family::TOTALS, &mut scans).await?;
        // Only the summaries show which further blocks are needed.
        let references = page.references(plan)?;
        for part in parts {
            if let PartRows::Raw(raw) = &part.rows {
                scans.add_blocks(plan, groups, raw, &references);
            }
        }
        for family in [family::ROLLUPS, family::BLOCKS, family::RECENT] {
            page.scan(plan, family, &mut scans).await?;
        }
        for (rows, references) in page.rows.iter_mut().zip(references) {
            if let Some((key, _)) = resolve(rows, references) {
                return Err(plan.view.damaged(family::TOTALS, &key, NO_BLOCK));
            }
        }
        Ok(page)
    }

    async fn scan(
        &mut self,
        plan: &ReadPlan<'_>,
        family: ColumnFamilyId,
        scans: &mut Scans,
    ) -> disk::Result<()> {
        let Scan { ranges, owners } = scans.0.remove(&family).unwrap_or_default();
        let found = plan.view.scan(family, ranges).await?;
        for ((group, content), rows) in owners.into_iter().zip(found) {
            self.rows[group].extend(rows.into_iter().map(|row| (content, row)));
        }
        Ok(())
    }

    fn references(&self, plan: &ReadPlan<'_>) -> disk::Result<Vec<References>> {
        let mut all = vec![References::new(); self.rows.len()];
        for (references, rows) in all.iter_mut().zip(&self.rows) {
            for (content, row) in rows {
                if matches!(content, RowContent::Summary(_)) && is_reference(&row.1) {
                    let damaged = || plan.view.damaged(family::TOTALS, &row.0, BAD_KEY);
                    references.insert(KeySuffix::of(&row.0).ok_or_else(damaged)?, row.clone());
                }
            }
        }
        Ok(all)
    }
}

/// Lets each block to which a summary refers take the place of both its summaries. Returns a
/// reference whose block is missing, if there is one.
fn resolve(rows: &mut Vec<Row>, mut references: References) -> Option<KeyValue> {
    if references.is_empty() {
        return None;
    }
    rows.retain(|(content, (key, _))| {
        !matches!(content, RowContent::Summary(_))
            || KeySuffix::of(key).is_none_or(|suffix| !references.contains_key(&suffix))
    });
    for (content, (key, _)) in rows {
        if *content == RowContent::SummarizedBlock
            && KeySuffix::of(key).is_some_and(|suffix| references.remove(&suffix).is_some())
        {
            *content = RowContent::Block(Tier::Raw);
        }
    }
    references.into_values().next()
}

/// The key ranges that are still to be read, by column family. Ranges with the same prefix follow
/// each other, so that most seeks go a short way forward.
#[derive(Default)]
struct Scans(BTreeMap<ColumnFamilyId, Scan>);

#[derive(Default)]
struct Scan {
    ranges: Vec<KeyRange>,
    /// For each range, the index of its group in the page and what its rows contain.
    owners: Vec<(usize, RowContent)>,
}

impl Scans {
    fn add(&mut self, group: usize, content: RowContent, range: KeyRange) {
        let scan = self.0.entry(content.family()).or_default();
        scan.ranges.push(range);
        scan.owners.push((group, content));
    }

    /// Adds all rows of a part but its raw blocks.
    fn add_part(&mut self, plan: &ReadPlan<'_>, groups: &[PageGroup<'_>], rows: &PartRows<'_>) {
        let tenant = plan.tenant;
        let groups = groups.iter().enumerate();
        match rows {
            PartRows::MonthSums => {
                let month_ms = plan.range.month_ms();
                for (at, group) in groups {
                    let first_ms = group.tombstones.sums_from_ms().unwrap_or(i64::MIN);
                    let keys = by_time(MonthKey::of_group(tenant, group.id), &(first_ms..month_ms));
                    self.add(at, RowContent::MonthSum, keys);
                }
            }
            PartRows::PartitionSums => {
                let starts = plan.range.month_ms()..plan.range.totals_to_ms;
                let month = BlockKey::of_month(tenant, Tier::Raw, starts.start);
                for (at, group) in groups {
                    self.add(at, RowContent::PartitionSum, partitions(&month, group, &starts));
                }
            }
            PartRows::Rollups { tier, month_ms, starts } => {
                let month = BlockKey::of_month(tenant, *tier, *month_ms);
                for (at, group) in groups {
                    self.add(at, RowContent::Block(*tier), partitions(&month, group, starts));
                }
            }
            PartRows::Raw(raw) => {
                for (resolution, runs) in &raw.summaries {
                    let month = resolution.of_month(tenant, raw.month_ms);
                    let content = RowContent::Summary(*resolution);
                    for (at, group) in groups.clone().filter(|(_, of)| of.tombstones.is_empty()) {
                        for starts in runs {
                            self.add(at, content, partitions(&month, group, starts));
                        }
                    }
                }
            }
            PartRows::Recent(recent) => {
                let Kind::Deltas(layout) = recent.kind else { return };
                for (at, group) in groups {
                    let keys = all_of(recent.of_series_ref(group.id.0).done());
                    self.add(at, RowContent::Recent(layout), keys);
                }
            }
        }
    }

    fn add_blocks(
        &mut self,
        plan: &ReadPlan<'_>,
        groups: &[PageGroup<'_>],
        raw: &RawRows,
        references: &[References],
    ) {
        let month = BlockKey::of_month(plan.tenant, Tier::Raw, raw.month_ms);
        for (at, (group, references)) in groups.iter().zip(references).enumerate() {
            if !group.tombstones.is_empty() {
                self.add(at, RowContent::Block(Tier::Raw), partitions(&month, group, &raw.all));
                continue;
            }
            let mut runs = raw.blocks.clone();
            for KeySuffix { partition_ms, .. } in references.keys() {
                if raw.all.contains(partition_ms) {
                    let first =
                        TimeRange { from_ms: *partition_ms, to_ms: partition_ms.saturating_add(1) };
                    runs.push(*partition_ms..plan.starts(first).end);
                }
            }
            runs.sort_unstable_by_key(|starts| starts.start);
            for starts in joined(runs) {
                self.add(at, RowContent::SummarizedBlock, partitions(&month, group, &starts));
            }
        }
    }
}

/// The keys of a group's rows in some partitions of a month.
fn partitions(month: &KeyWriter, group: &PageGroup<'_>, starts: &Range<i64>) -> KeyRange {
    by_time(month.clone().u128(group.id.0), starts)
}

fn by_time(prefix: KeyWriter, times: &Range<i64>) -> KeyRange {
    (prefix.clone().time(times.start).done(), prefix.time(times.end).done())
}
