//! Finds in the catalogue which rows a read needs, and divides them into pages.

use std::ops::Range;

use tributary_model::{GroupId, Tenant, WindowEnd};

use super::read_range::{ReadRange, WindowRequest};
use super::resolutions::Resolutions;
use crate::delete::TimeRange;
use crate::family::blocks::summary::{MIN_WINDOWS_PER_SUM, Resolution};
use crate::family::dictionary::SeriesRef;
use crate::family::recent::{Kind, RecentRows};
use crate::family::{DAY, DAY_MS, MAX_WINDOWS, Tier, TimePartition};
use crate::shard::model::tombstones::SeriesTombstones;
use crate::shard::model::view::View;

/// The most windows that a page has if its groups have spans in every window. A window takes 2 to
/// 40 bytes, so that is at most about 20 MiB.
const PAGE_WINDOWS: u64 = 1 << 19;
/// The most groups of a page, however few rows they have.
const PAGE_GROUPS: usize = 1024;
/// The size of a group's monthly sums, or of its partition sums in a month, counted in windows.
const TOTALS_WINDOWS: u64 = 1024;

/// The rows that a read needs of each group.
pub(super) struct ReadPlan<'a> {
    pub(super) view: &'a View,
    pub(super) tenant: &'a Tenant,
    pub(super) request: &'a WindowRequest<'a>,
    pub(super) range: ReadRange,
    pub(super) resolutions: Resolutions,
    /// The different widths of the tenant's windows in ascending order, each with its partitions.
    widths: Vec<(i64, TimePartition)>,
    parts: Vec<Part<'a>>,
}

/// Some of a group's rows, which are always in the same page. Ranges of `i64` are those of the
/// starts of partitions, as keys have them.
pub(super) struct Part<'a> {
    pub(super) rows: PartRows<'a>,
    /// The most windows that the rows have, for a group without deletes and for one with deletes.
    windows: [u64; 2],
}

pub(super) enum PartRows<'a> {
    /// The sums of the months before the range.
    MonthSums,
    /// The sums of the partitions before the range, in its first month.
    PartitionSums,
    Rollups {
        tier: Tier,
        month_ms: i64,
        starts: Range<i64>,
    },
    Raw(RawRows),
    Recent(&'a RecentRows),
}

/// The raw blocks of some days of a month, and their summaries.
pub(super) struct RawRows {
    pub(super) month_ms: i64,
    /// All partitions that the range overlaps.
    pub(super) all: Range<i64>,
    /// Those whose summaries are needed.
    pub(super) summaries: [(Resolution, Vec<Range<i64>>); 2],
    /// Those whose blocks are needed, even if they have summaries.
    pub(super) blocks: Vec<Range<i64>>,
}

/// A group of a page.
pub(super) struct PageGroup<'a> {
    /// Its index among all groups of the read.
    pub(super) index: usize,
    pub(super) id: GroupId,
    pub(super) tombstones: SeriesTombstones<'a>,
}

impl<'a> ReadPlan<'a> {
    pub(super) fn new(view: &'a View, tenant: &'a Tenant, request: &'a WindowRequest<'a>) -> Self {
        let layouts = view.layouts(tenant).map(|(_, layout)| layout);
        let mut widths = Vec::from_iter(
            layouts.map(|layout| (Tier::Raw.width_ms(layout), TimePartition::of(layout))),
        );
        widths.sort_unstable_by_key(|(width_ms, _)| *width_ms);
        widths.dedup();
        let range = ReadRange::new(request, view.cutoffs(tenant));
        let resolutions = Resolutions::default();
        let parts = Vec::new();
        let mut plan = ReadPlan { view, tenant, request, range, resolutions, widths, parts };
        if !plan.widths.is_empty() && !range.decoded.is_empty() {
            if request.counters {
                plan.add_totals();
            }
            plan.add_rollups();
            plan.add_raw();
            plan.add_recent();
        }
        plan
    }

    /// The groups of the next page: at least one, from the index `first` on.
    pub(super) fn next_groups(&self, groups: &[GroupId], first: usize) -> Vec<PageGroup<'a>> {
        let mut of_page = Vec::new();
        let mut windows = 0;
        for (index, id) in groups.iter().enumerate().skip(first).take(PAGE_GROUPS) {
            let tombstones = self.view.deletes.of(self.tenant, SeriesRef::Group(*id));
            let group = PageGroup { index, id: *id, tombstones };
            windows += self.parts.iter().map(|part| part.windows(&group)).sum::<u64>();
            if windows > PAGE_WINDOWS && index > first {
                break;
            }
            of_page.push(group);
        }
        of_page
    }

    /// Divides a group's parts into pages. There is one, unless the group alone is too large.
    pub(super) fn pieces(&self, group: &PageGroup<'_>) -> Vec<&[Part<'a>]> {
        let mut pieces = Vec::new();
        let mut first = 0;
        let mut windows = 0;
        for (index, part) in self.parts.iter().enumerate() {
            if windows + part.windows(group) > PAGE_WINDOWS && index > first {
                pieces.push(&self.parts[first..index]);
                first = index;
                windows = 0;
            }
            windows += part.windows(group);
        }
        pieces.push(&self.parts[first..]);
        pieces
    }

    /// The starts of the raw partitions, of any width, that overlap a range.
    pub(super) fn starts(&self, range: TimeRange) -> Range<i64> {
        let mut starts = Range { start: i64::MAX, end: i64::MAX };
        for (_, partition) in &self.widths {
            starts.start = starts.start.min(partition.start(range.from_ms.saturating_add(1)));
            starts.end = starts.end.min(partition.end(partition.start(range.to_ms)));
        }
        starts
    }

    /// Whether a group's windows from `first` to `last` may be passed as one sum.
    pub(super) fn may_add_up(&self, first: WindowEnd, last: WindowEnd) -> bool {
        let Some(cuts_ms) = self.request.cuts_ms else { return false };
        let separates = |cut_ms: &i64| (first.0..last.0).contains(cut_ms);
        let next_cut = cuts_ms.get(cuts_ms.partition_point(|cut_ms| *cut_ms < first.0));
        // Older windows count with the ends of their rollups.
        first.0 > self.range.cutoffs.raw_ms
            && !separates(&self.range.from_ms)
            && !next_cut.is_some_and(separates)
    }

    fn add(&mut self, rows: PartRows<'a>, windows: u64) {
        self.parts.push(Part { rows, windows: [windows; 2] });
    }

    /// The tiers and starts of the tenant's months that have blocks or rollups.
    fn months(&self) -> Vec<(Tier, i64)> {
        let first = (self.tenant.clone(), Tier::Raw, i64::MIN);
        let last = (self.tenant.clone(), Tier::Hours, i64::MAX);
        let months = self.view.catalogue.months.range(first..=last);
        months.map(|(_, tier, month_ms)| (*tier, *month_ms)).collect()
    }

    fn add_totals(&mut self) {
        let first_ms = self.range.month_ms();
        let months = self.months();
        // The sums of expired months stay, but the catalogue no longer has these months.
        let may_have_expired = self.range.cutoffs.hours_ms > i64::MIN;
        if may_have_expired || months.iter().any(|(_, month_ms)| *month_ms < first_ms) {
            self.add(PartRows::MonthSums, TOTALS_WINDOWS);
        }
        let has_month = months.iter().any(|(_, month_ms)| *month_ms == first_ms);
        if has_month && first_ms < self.range.totals_to_ms {
            self.add(PartRows::PartitionSums, TOTALS_WINDOWS);
        }
    }

    fn add_rollups(&mut self) {
        let ReadRange { totals_to_ms, decoded, .. } = self.range;
        for (tier, month_ms) in self.months() {
            let (partition, width_ms) = match tier {
                Tier::Raw => continue,
                Tier::Minutes => (DAY, 60_000),
                Tier::Hours => (TimePartition::Month, 3_600_000),
            };
            let from_ms = partition.start(totals_to_ms.saturating_add(1));
            let needed = TimeRange { from_ms, to_ms: decoded.to_ms }.intersection(month(month_ms));
            if tier <= self.range.tier && !needed.is_empty() {
                let starts = needed.from_ms..needed.to_ms;
                let windows = (needed.to_ms.abs_diff(needed.from_ms) + DAY_MS as u64) / width_ms;
                self.add(PartRows::Rollups { tier, month_ms, starts }, windows);
            }
        }
    }

    fn add_raw(&mut self) {
        let ReadRange { totals_to_ms, decoded, .. } = self.range;
        let first_ms = self.starts(TimeRange { from_ms: totals_to_ms, ..decoded }).start;
        let to_ms = self.view.catalogue.blocks_until_ms(self.tenant);
        let needed = TimeRange { from_ms: first_ms, to_ms }.intersection(decoded);
        if needed.is_empty() {
            return;
        }
        self.resolutions = match self.request.cuts_ms {
            Some(cuts_ms) => Resolutions::between(&self.cuts_within(needed, cuts_ms)),
            None => Resolutions::only_windows(needed),
        };
        let days_per_part = (PAGE_WINDOWS as i64 * self.widths[0].0 / DAY_MS).max(1);
        for (_, month_ms) in self.months().into_iter().filter(|(tier, _)| *tier == Tier::Raw) {
            let mut rest = needed.intersection(month(month_ms));
            while !rest.is_empty() {
                let day_ms = DAY.start(rest.from_ms.saturating_add(1));
                let to_ms = day_ms.saturating_add(days_per_part * DAY_MS).min(rest.to_ms);
                self.add_days(month_ms, TimeRange { to_ms, ..rest });
                rest.from_ms = to_ms;
            }
        }
    }

    /// The ends of a range and the cuts between them, each moved back to where a window can end.
    fn cuts_within(&self, range: TimeRange, cuts_ms: &[i64]) -> Vec<i64> {
        let cutoffs = self.range.cutoffs;
        let later = &cuts_ms[cuts_ms.partition_point(|cut| *cut <= range.from_ms)..];
        let mut cuts = vec![range.from_ms, self.range.from_ms.clamp(range.from_ms, range.to_ms)];
        let moved = later.iter().map(|cut| cutoffs.boundary(*cut).max(range.from_ms));
        cuts.extend(moved.take_while(|cut| *cut < range.to_ms));
        cuts.push(range.to_ms);
        cuts.sort();
        // A cut at 12:00:07 separates the same windows of 10 s as one at 12:00:00.
        let narrowest_ms = self.widths[0].0;
        let is_multiple = |length_ms: i64| length_ms % narrowest_ms == 0;
        if is_multiple(Resolution::FiveMinutes.interval_ms())
            && self.widths.iter().all(|(width_ms, _)| is_multiple(*width_ms))
        {
            cuts.iter_mut().for_each(|cut| *cut = cut.saturating_sub(cut.rem_euclid(narrowest_ms)));
        }
        cuts
    }

    fn add_days(&mut self, month_ms: i64, days: TimeRange) {
        let runs = |ranges: &[TimeRange]| {
            let inside = days.overlapping(ranges).iter().map(|range| range.intersection(days));
            joined(inside.map(|range| self.starts(range)))
        };
        let all = self.starts(days);
        let blocks = runs(&self.resolutions.windows);
        let summaries =
            Resolution::ALL.map(|resolution| (resolution, runs(self.resolutions.sums(resolution))));
        let intervals =
            |run: &Range<i64>, length_ms: i64| run.end.abs_diff(run.start) / length_ms as u64;
        let width_ms = self.widths[0].0;
        let mut windows: u64 = blocks.iter().map(|run| intervals(run, width_ms)).sum();
        for (resolution, runs) in &summaries {
            // A sum is larger than a window, and a reference stands for fewer windows than this.
            let sums: u64 = runs.iter().map(|run| intervals(run, resolution.interval_ms())).sum();
            windows += sums * MIN_WINDOWS_PER_SUM as u64;
        }
        let windows = [windows, intervals(&all, width_ms)];
        let rows = PartRows::Raw(RawRows { month_ms, all, summaries, blocks });
        self.parts.push(Part { rows, windows });
    }

    fn add_recent(&mut self) {
        let decoded = self.range.decoded;
        let view = self.view;
        for (recent, run_count) in &view.catalogue.recent_rows {
            let Kind::Deltas(id) = recent.kind else { continue };
            if recent.tenant != *self.tenant || recent.partition_ms >= decoded.to_ms {
                continue;
            }
            let layout = view.layouts.get(&(self.tenant.clone(), id));
            let partition = layout.map_or(DAY, |layout| TimePartition::of(layout));
            if partition.end(recent.partition_ms).min(run_count.last_end_ms) > decoded.from_ms {
                self.add(PartRows::Recent(recent), MAX_WINDOWS);
            }
        }
    }
}

impl Part<'_> {
    fn windows(&self, group: &PageGroup<'_>) -> u64 {
        self.windows[usize::from(!group.tombstones.is_empty())]
    }
}

/// Joins ranges that overlap or touch. Their starts must ascend.
pub(super) fn joined(ranges: impl IntoIterator<Item = Range<i64>>) -> Vec<Range<i64>> {
    let mut runs = Vec::<Range<i64>>::new();
    for range in ranges {
        match runs.last_mut() {
            Some(run) if range.start <= run.end => run.end = run.end.max(range.end),
            _ => runs.push(range),
        }
    }
    runs
}

fn month(start_ms: i64) -> TimeRange {
    TimeRange { from_ms: start_ms, to_ms: TimePartition::Month.end(start_ms) }
}
