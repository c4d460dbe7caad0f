//! Adds the windows of groups to their outputs, while the store decodes them.

use std::ops::Range;
use std::sync::Arc;

use tributary_model::{Delta, Layout, Metric, WindowEnd};
use tributary_query::{MemoryCheck, MemoryDenied};
use tributary_store::{CounterSum, TimeRange, WindowCounts, WindowVisitor};
use tributary_time::{Millis, Timestamp};

use super::output_sums::{Cells, OutputSums};
use super::rebucketing::Rebucketing;
use super::step_ranges::StepRanges;
use super::table::Table;
use crate::active_ranges::{ActiveRange, ActiveRanges};

/// The maximum number of steps for which fine buckets are added without a memory check. With more,
/// the buckets of one window can take megabytes.
const MAX_UNCHECKED_STEPS: usize = 1024;
/// So many windows of a group mostly lie within the idle time. Then only the first and the last of
/// them decide when the group has samples.
const NEAR_WINDOWS: usize = 64;

/// Facts about the data that was read, from which the warnings and infos of a response are derived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Findings {
    /// The time of the first sample of any group in the time range of the request.
    pub(crate) first_sample: Option<Timestamp>,
    /// The width of the widest window that was used for a range shorter than itself.
    pub(crate) wider_window: Option<Millis>,
    /// Whether fine buckets had to be split, because their layout lacks one of the tenant's current
    /// bucket bounds.
    pub(crate) has_other_bounds: bool,
}

/// A callback that receives the index and the sums of an output with values, as soon as its last
/// group has been added. The next output can then reuse the memory while it is still in the CPU
/// cache.
pub(super) type TakeOutput<'a> = &'a mut (dyn FnMut(usize, &OutputSums, &mut Table) + Send);

/// The visitor that adds the windows of one unit's groups to their outputs.
pub(super) struct Adder<'a> {
    table: Table,
    /// See [`Table::only_counts`].
    only_counts: bool,
    outputs: Vec<OutputSums>,
    /// For each output, the number of its groups that have not been added yet.
    groups_left: Vec<usize>,
    take_output: TakeOutput<'a>,
    /// For each of the groups that are read, the index of its output.
    pub(super) output_of_groups: Vec<usize>,
    pub(super) findings: Findings,
    memory: MemoryCheck,
    /// The error of the memory check, if buckets were dropped because it failed.
    pub(super) memory_error: Option<MemoryDenied>,
    /// The output of the current group.
    output: usize,
    /// The separate sums of the current group. See [`Table::sums_groups_alone`].
    single: Option<OutputSums>,
    /// An entry for each layout that was seen so far. The first is for the most recent window.
    sources: Vec<Source>,
    /// The steps to which the most recent window has added.
    steps: Range<usize>,
    active_ranges: ActiveRanges,
    /// A reusable buffer for the active ranges of a group.
    found: Vec<ActiveRange>,
    /// A reusable buffer for the steps at which a group has a value.
    found_steps: Vec<Range<usize>>,
    /// The current group's deleted windows.
    hidden: Vec<(Arc<Layout>, Timestamp, Delta)>,
    /// A reusable buffer for the converted buckets of a delta whose layout has other bounds.
    converted: Vec<(u16, u64)>,
}

/// A layout of the data, and how its windows are added.
struct Source {
    layout: Arc<Layout>,
    ranges: Arc<StepRanges>,
    /// The column of each fine bucket, if the table's columns are classic buckets.
    classic: Option<Vec<u16>>,
    rebucketing: Option<Rebucketing>,
}

/// The values of a window, or of a sum of windows, without its buckets.
struct Totals {
    count: u128,
    spans: u128,
    sum: u128,
}

impl Findings {
    pub(crate) fn add(&mut self, other: Findings) {
        self.first_sample = self.first_sample.into_iter().chain(other.first_sample).min();
        self.wider_window = self.wider_window.max(other.wider_window);
        self.has_other_bounds |= other.has_other_bounds;
    }
}

impl<'a> Adder<'a> {
    /// Creates an adder. `groups` has the number of groups of each output.
    pub(super) fn new(
        table: Table,
        groups: Vec<usize>,
        memory: MemoryCheck,
        take_output: TakeOutput<'a>,
    ) -> Self {
        let reading = &table.request.reading;
        Adder {
            outputs: vec![OutputSums::default(); groups.len()],
            groups_left: groups,
            take_output,
            output_of_groups: Vec::new(),
            findings: Findings::default(),
            memory,
            memory_error: None,
            output: 0,
            single: None,
            sources: Vec::new(),
            steps: 0..0,
            active_ranges: ActiveRanges::new(
                reading.idle,
                reading.complete_to,
                table.request.cutoffs,
            ),
            found: Vec::new(),
            found_steps: Vec::new(),
            hidden: Vec::new(),
            converted: Vec::new(),
            only_counts: table.only_counts(),
            table,
        }
    }

    #[inline(always)]
    fn add(&mut self, layout: &Arc<Layout>, end: Timestamp, delta: &Delta) {
        self.choose_source(layout);
        self.steps = self.sources[0].ranges.steps_of(end, &self.steps);
        if self.steps.is_empty() {
            return;
        }
        self.allocate_output();
        let source = &self.sources[0];
        let sums = self.single.as_mut().unwrap_or(&mut self.outputs[self.output]);
        let totals =
            Totals { count: delta.count.into(), spans: delta.spans.into(), sum: delta.sum };
        let buckets = delta.buckets.iter().map(|(bucket, units)| (*bucket, u128::from(*units)));
        let cells = sums.cells(layout.window_width());
        source.add(cells, &self.table.columns, &self.steps, totals, buckets);
        if self.table.has_fine_buckets() {
            let mut buckets = &delta.buckets;
            if let Some(rebucketing) = &source.rebucketing {
                rebucketing.convert(buckets, &mut self.converted);
                self.findings.has_other_bounds |= self.converted.len() > buckets.len();
                buckets = &self.converted;
            }
            if self.table.steps > MAX_UNCHECKED_STEPS && self.memory_error.is_none() {
                let bytes = sums.fine.missing_bytes(buckets, self.table.steps);
                self.memory_error = self.memory.check_more(bytes).err();
            }
            if self.memory_error.is_some() {
                return;
            }
            sums.fine.add_buckets(buckets, self.steps.clone(), self.table.steps);
        }
    }

    /// Allocates the sums of the current output on first use. Many outputs never need them, because
    /// their groups have ended.
    #[inline(always)]
    fn allocate_output(&mut self) {
        if self.outputs[self.output].is_unused() {
            self.outputs[self.output] = OutputSums::new(self.table.steps, self.table.columns.len());
        }
    }

    /// Moves the source of this layout to the front.
    #[inline(always)]
    fn choose_source(&mut self, layout: &Arc<Layout>) {
        if !self.sources.first().is_some_and(|source| Arc::ptr_eq(&source.layout, layout)) {
            self.find_source(layout);
        }
    }

    #[inline(never)]
    fn find_source(&mut self, layout: &Arc<Layout>) {
        let known = self.sources.iter().position(|source| source.layout == *layout);
        let at = known.unwrap_or_else(|| {
            self.sources.push(Source::new(layout, &mut self.table));
            self.sources.len() - 1
        });
        self.sources.swap(0, at);
        // Each shard has its own copy of the layout, and `choose_source` compares addresses.
        self.sources[0].layout = Arc::clone(layout);
    }

    /// The steps at which the current group has a value, in ascending order.
    fn steps_with_samples(&mut self, active_ranges: &[ActiveRange]) -> Vec<Range<usize>> {
        let mut all = std::mem::take(&mut self.found_steps);
        all.clear();
        for active in active_ranges {
            let ranges = self.table.ranges(active.boundaries.window);
            let known = all.len();
            ranges.add_steps_with(*active, &mut all);
            if active.last > ranges.firsts[0] {
                self.findings.add(Findings {
                    first_sample: Some(active.first.max(ranges.firsts[0] + Millis::ONE)),
                    // The earliest windows are the widest ones.
                    wider_window: all.get(known).and_then(|steps| ranges.wider_window(steps.start)),
                    has_other_bounds: false,
                });
            }
        }
        all.sort_unstable_by_key(|steps| steps.start);
        all.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        all
    }

    /// Adds the deleted windows to the counters, which must not decrease. A deleted window has no
    /// sample of its own, so it counts from the group's next sample on.
    fn add_hidden(&mut self, active_ranges: &[ActiveRange]) {
        for (layout, end, delta) in std::mem::take(&mut self.hidden) {
            let later = active_ranges.iter().filter(|active| active.last >= end);
            if let Some(next_sample) = later.map(|active| active.first.max(end)).min() {
                self.add(&layout, next_sample, &delta);
            }
        }
    }

    fn add_single(&mut self, single: &OutputSums, steps: &[Range<usize>]) {
        let output = &mut self.outputs[self.output];
        let Some(choose) = self.table.extreme() else {
            output.add_at(single, steps);
            return;
        };
        let all = self.table.values(single);
        let mut values = vec![f64::NAN; all.len()];
        let rows = self.table.steps;
        for (values, all) in values.chunks_exact_mut(rows).zip(all.chunks_exact(rows)) {
            for range in steps {
                values[range.clone()].copy_from_slice(&all[range.clone()]);
            }
        }
        output.add_extremes(&values, choose);
    }
}

impl WindowVisitor for Adder<'_> {
    fn begin(&mut self, group: usize, deleted: &[TimeRange]) {
        self.output = self.output_of_groups[group];
        self.active_ranges.begin(deleted);
        if self.table.sums_groups_alone() {
            self.single = Some(OutputSums::new(self.table.steps, self.table.columns.len()));
        }
    }

    #[inline(always)]
    fn window(&mut self, layout: &Arc<Layout>, first: WindowEnd, last: WindowEnd, delta: &Delta) {
        if delta.count > 0 {
            self.active_ranges.add(layout.window_width(), first.timestamp(), last.timestamp());
        }
        if !self.only_counts {
            self.add(layout, last.timestamp(), delta);
        }
    }

    fn counts(&mut self, layout: &Arc<Layout>, windows: WindowCounts<'_>) {
        let window = layout.window_width();
        let rows = windows.ends.len();
        for first in (0..rows).step_by(NEAR_WINDOWS) {
            let near = windows.part(first..rows.min(first + NEAR_WINDOWS));
            let filled = (0..near.ends.len()).filter(|row| near.counts[*row] > 0);
            let times = |row: usize| (near.firsts[row].timestamp(), near.ends[row].timestamp());
            self.active_ranges.add_all(window, filled.map(times));
        }
        if self.only_counts {
            return;
        }
        self.choose_source(layout);
        // Windows before the first range only determine when the group has samples.
        let ranges = &self.sources[0].ranges;
        let first = windows.ends.partition_point(|end| ranges.is_before_all(end.timestamp()));
        let windows = windows.part(first..rows);
        if windows.ends.is_empty() {
            return;
        }
        if !self.table.has_only_calls() {
            windows.for_each(|_, end, delta| self.add(layout, end.timestamp(), delta));
            return;
        }
        self.allocate_output();
        let ranges = &*self.sources[0].ranges;
        let sums = self.single.as_mut().unwrap_or(&mut self.outputs[self.output]);
        let mut cells = sums.cells(window);
        if let Some(lookup) = ranges.lookup() {
            for (end, count) in windows.ends.iter().zip(windows.counts) {
                cells.add(0, &lookup.steps_of(end.timestamp()), (*count).into());
            }
            return;
        }
        let mut steps = 0..0;
        for (end, count) in windows.ends.iter().zip(windows.counts) {
            steps = ranges.steps_of(end.timestamp(), &steps);
            if !steps.is_empty() {
                cells.add(0, &steps, (*count).into());
            }
        }
    }

    fn hidden(&mut self, layout: &Arc<Layout>, end: WindowEnd, delta: &Delta) {
        self.hidden.push((Arc::clone(layout), end.timestamp(), delta.clone()));
    }

    fn opening(&mut self, layout: &Arc<Layout>, sum: &CounterSum) {
        self.choose_source(layout);
        let Some(single) = &mut self.single else { return };
        self.sources[0].add(
            single.cells(layout.window_width()),
            &self.table.columns,
            &(0..self.table.steps),
            Totals { count: sum.count, spans: sum.spans, sum: sum.sum },
            (0..).zip(sum.buckets.iter().copied()),
        );
    }

    fn end(&mut self) {
        let mut active_ranges = std::mem::take(&mut self.found);
        self.active_ranges.find(&mut active_ranges);
        self.add_hidden(&active_ranges);
        let steps = self.steps_with_samples(&active_ranges);
        self.found = active_ranges;
        if !steps.is_empty() {
            self.allocate_output();
        }
        for range in &steps {
            self.outputs[self.output].add_group(range.clone());
        }
        if let Some(single) = self.single.take()
            && !steps.is_empty()
        {
            self.add_single(&single, &steps);
        }
        self.found_steps = steps;
        self.groups_left[self.output] -= 1;
        if self.groups_left[self.output] == 0 {
            let sums = std::mem::take(&mut self.outputs[self.output]);
            if sums.has_values() {
                (self.take_output)(self.output, &sums, &mut self.table);
            }
        }
    }
}

impl Source {
    fn new(layout: &Arc<Layout>, table: &mut Table) -> Self {
        let reading = &table.request.reading;
        let classic =
            table.has_classic_buckets().then(|| layout.classic_buckets(&reading.bounds_ns));
        let rebucketing = if table.has_fine_buckets() {
            Rebucketing::between(layout, &reading.layout())
        } else {
            None
        };
        let ranges = Arc::clone(table.ranges(layout.window_width()));
        Source { layout: Arc::clone(layout), ranges, classic, rebucketing }
    }

    #[inline(always)]
    fn add(
        &self,
        mut cells: Cells<'_>,
        columns: &[Metric],
        steps: &Range<usize>,
        totals: Totals,
        buckets: impl Iterator<Item = (u16, u128)>,
    ) {
        if let Some(classic) = &self.classic {
            for (bucket, units) in buckets {
                cells.add(classic[usize::from(bucket)].into(), steps, units);
            }
            return;
        }
        for (column, metric) in columns.iter().enumerate() {
            let value = match metric {
                Metric::Seen => totals.spans,
                Metric::Sum | Metric::Total => totals.sum,
                Metric::Calls | Metric::Count | Metric::Buckets | Metric::Native => totals.count,
            };
            cells.add(column, steps, value);
        }
    }
}
