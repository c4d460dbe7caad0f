//! Adds the fine buckets of windows to the steps whose ranges cover them.
//!
//! Consecutive windows mostly belong to the same steps. They are collected in one row, which stays in the processor's cache, and
//! that is added to the output when a window belongs to other steps.

use std::ops::Range;
use std::sync::Arc;

use tributary_model::{Delta, Layout, WindowEnd};
use tributary_store::RetentionCutoffs;

use super::outputs::Outputs;
use super::step_ranges::StepRanges;
use crate::fine::PAGE;
use crate::source::TimeMs;
use crate::span_series::reading::NodeRequest;

pub(super) struct FineAdder<'a> {
    request: &'a NodeRequest,
    cutoffs: RetentionCutoffs,
    /// The layout whose fine buckets the outputs have.
    target: Layout,
    /// Each layout that was found so far. Mostly there is only one.
    sources: Vec<Source>,
    pending: Pending,
    /// The sum of the pending windows, and the buckets of it that may have spans.
    units: Vec<[u64; PAGE]>,
    used: Range<usize>,
    /// The number of values that were allocated in outputs since this was last taken.
    pub(super) allocated: usize,
}

/// A layout of the data.
struct Source {
    layout: Arc<Layout>,
    /// The range of each step has the windows with `first < end <= last`.
    firsts: Vec<TimeMs>,
    lasts: Vec<TimeMs>,
    /// For each fine bucket, those of the target that it overlaps, each with the share of it that lies up to their end. `None` if the
    /// buckets are the same.
    overlaps: Option<Vec<Vec<(usize, f64)>>>,
}

/// Where the pending windows are added.
#[derive(Default)]
struct Pending {
    source: usize,
    output: usize,
    steps: Range<usize>,
    /// All windows with `after_ms < end <= until_ms` belong to these steps.
    after_ms: TimeMs,
    until_ms: TimeMs,
}

impl<'a> FineAdder<'a> {
    pub(super) fn new(request: &'a NodeRequest, cutoffs: RetentionCutoffs) -> Self {
        let (target, pending) = (request.reading.layout(), Pending::default());
        let units = vec![[0; PAGE]; target.buckets().div_ceil(PAGE)];
        FineAdder {
            request,
            cutoffs,
            target,
            sources: Vec::new(),
            pending,
            units,
            used: 0..0,
            allocated: 0,
        }
    }

    #[inline(always)]
    pub(super) fn add(
        &mut self,
        output: usize,
        layout: &Arc<Layout>,
        end_ms: TimeMs,
        delta: &Delta,
        outputs: &mut Outputs,
    ) {
        let Pending { source, after_ms, until_ms, .. } = self.pending;
        if end_ms <= after_ms
            || until_ms < end_ms
            || !Arc::ptr_eq(&self.sources[source].layout, layout)
        {
            self.move_to(output, layout, end_ms, outputs);
        }
        let (Some(first), Some(last)) = (delta.buckets.first(), delta.buckets.last()) else {
            return;
        };
        if self.pending.steps.is_empty() {
            return;
        }
        let start = if self.used.is_empty() { usize::MAX } else { self.used.start };
        self.used = start.min(first.0.into())..self.used.end.max(usize::from(last.0) + 1);
        let sums = self.units.as_flattened_mut();
        for &(bucket, units) in &delta.buckets {
            let sum = &mut sums[usize::from(bucket)];
            *sum = sum.wrapping_add(units);
        }
    }

    /// Has to be called after the last window of each group.
    pub(super) fn end_group(&mut self, outputs: &mut Outputs) {
        self.flush(outputs);
        self.pending = Pending::default();
    }

    #[inline(never)]
    fn move_to(
        &mut self,
        output: usize,
        layout: &Arc<Layout>,
        end_ms: TimeMs,
        outputs: &mut Outputs,
    ) {
        self.flush(outputs);
        let known = self.sources.iter().position(|source| Arc::ptr_eq(&source.layout, layout));
        let source = known.unwrap_or_else(|| self.add_source(layout));
        let Source { firsts, lasts, .. } = &self.sources[source];
        // Windows mostly ascend, so the search begins at the steps of the one before.
        let is_later = source == self.pending.source
            && end_ms > self.pending.until_ms
            && self.pending.until_ms > self.pending.after_ms;
        let before = |times: &[TimeMs], known: usize| {
            if is_later {
                known + times[known..].iter().take_while(|time| **time < end_ms).count()
            } else {
                times.partition_point(|time| *time < end_ms)
            }
        };
        let steps = before(lasts, self.pending.steps.start)..before(firsts, self.pending.steps.end);
        let time =
            |times: &[TimeMs], step: usize, default| times.get(step).copied().unwrap_or(default);
        let after_ms = time(lasts, steps.start.wrapping_sub(1), TimeMs::MIN).max(time(
            firsts,
            steps.end.wrapping_sub(1),
            TimeMs::MIN,
        ));
        let until_ms =
            time(lasts, steps.start, TimeMs::MAX).min(time(firsts, steps.end, TimeMs::MAX));
        self.pending = Pending { source, output, steps, after_ms, until_ms };
    }

    fn flush(&mut self, outputs: &mut Outputs) {
        let mut used = std::mem::take(&mut self.used);
        if used.is_empty() {
            return;
        }
        if let Some(overlaps) = &self.sources[self.pending.source].overlaps {
            outputs.has_other_bounds |= overlaps[used.clone()].iter().any(|parts| parts.len() > 1);
            used = convert(self.units.as_flattened_mut(), used, overlaps);
        }
        let (sums, steps) =
            (outputs.fine_sums(self.pending.output), self.request.aggregate.steps.count());
        for page in used.start / PAGE..used.end.div_ceil(PAGE) {
            let units = &mut self.units[page];
            if units.iter().fold(0, |all, units| all | units) != 0 {
                self.allocated += sums.add_page(page, units, &self.pending.steps, steps);
                *units = [0; PAGE];
            }
        }
    }

    #[cold]
    fn add_source(&mut self, layout: &Arc<Layout>) -> usize {
        let NodeRequest { aggregate, reading, .. } = self.request;
        let ranges = StepRanges::of(aggregate, reading.complete_to, layout.window_ms().into());
        // Where windows were merged into wider ones, the first sample of a range is the end of one of those.
        let first = |time_ms| {
            if aggregate.function.is_count() {
                time_ms
            } else {
                self.cutoffs.window(WindowEnd(time_ms)).0
            }
        };
        let (firsts, lasts) = (0..ranges.len())
            .map(|step| (first(ranges.at(step).first), ranges.at(step).last))
            .unzip();
        let overlaps =
            (layout.bounds_ns() != self.target.bounds_ns()).then(|| overlaps(layout, &self.target));
        self.units.resize(self.units.len().max(layout.buckets().div_ceil(PAGE)), [0; PAGE]);
        self.sources.push(Source { layout: layout.clone(), firsts, lasts, overlaps });
        self.sources.len() - 1
    }
}

/// Divides each fine bucket of `source` by the bounds of `target`, in proportion to the logarithms.
fn overlaps(source: &Layout, target: &Layout) -> Vec<Vec<(usize, f64)>> {
    let lowers = [0].into_iter().chain(source.fine_bounds_ns().iter().copied());
    let uppers = source.fine_bounds_ns().iter().copied().chain([u64::MAX]);
    let parts = |(bucket, (lower, upper)): (usize, (u64, u64))| {
        let first =
            if bucket == 0 { 0 } else { usize::from(target.bucket(lower.saturating_add(1))) };
        let log = |ns: u64| (ns.max(1) as f64 / lower.max(1) as f64).ln();
        let share = |bucket: usize| match target.fine_bounds_ns().get(bucket) {
            Some(bound) if *bound < upper => log(*bound) / log(upper).max(f64::MIN_POSITIVE),
            _ => 1.0,
        };
        (first..=first.max(target.bucket(upper).into()))
            .map(|bucket| (bucket, share(bucket)))
            .collect()
    };
    lowers.zip(uppers).enumerate().map(parts).collect()
}

/// Moves the spans of the used buckets to those of the target, and returns which of these are used.
#[cold]
fn convert(units: &mut [u64], used: Range<usize>, overlaps: &[Vec<(usize, f64)>]) -> Range<usize> {
    let taken = Vec::from_iter(units[used.clone()].iter_mut().map(std::mem::take));
    let overlaps = &overlaps[used];
    for (all, parts) in taken.into_iter().zip(overlaps) {
        let mut moved = 0;
        for &(bucket, share) in parts {
            let up_to_here = if share < 1.0 { ((all as f64 * share) as u64).min(all) } else { all };
            units[bucket] =
                units[bucket].wrapping_add(up_to_here - std::mem::replace(&mut moved, up_to_here));
        }
    }
    let mut buckets = overlaps.iter().flatten().map(|(bucket, _)| *bucket);
    let first = buckets.next().unwrap_or(0);
    first..buckets.next_back().unwrap_or(first) + 1
}
