//! Adds the fine buckets of windows to the steps whose ranges cover them.

use std::ops::Range;
use std::sync::Arc;

use tributary_model::{Delta, Layout, SPAN_WEIGHT, WindowEnd};
use tributary_store::RetentionCutoffs;

use super::outputs::Outputs;
use super::step_ranges::StepRanges;
use crate::source::TimeMs;
use crate::span_series::reading::NodeRequest;

pub(super) struct FineAdder<'a> {
    request: &'a NodeRequest,
    /// The number of all steps.
    steps: usize,
    cutoffs: RetentionCutoffs,
    /// The layout whose fine buckets the outputs have.
    target: Layout,
    /// Each layout that was found so far. Mostly there is only one.
    sources: Vec<Source>,
    current: CurrentSteps,
    /// The buckets of a delta whose layout has other bounds. Its memory is reused.
    converted: Vec<(u16, u64)>,
    /// The number of values that were allocated in outputs since this was last taken.
    pub(super) allocated: usize,
}

/// A layout of the data.
struct Source {
    layout: Arc<Layout>,
    /// The range of each step has the windows with `first < end <= last`.
    firsts: Vec<TimeMs>,
    lasts: Vec<TimeMs>,
    /// For each fine bucket, those of the target that it overlaps, each with the share of it that
    /// lies up to their end, in 1/1024. `None` if the buckets are the same.
    overlaps: Option<Vec<Vec<(u16, u64)>>>,
}

/// The steps of the last window. The next window mostly has the same ones, or the following ones.
#[derive(Default)]
struct CurrentSteps {
    source: usize,
    steps: Range<usize>,
    /// All windows with `after_ms < end <= until_ms` belong to these steps.
    after_ms: TimeMs,
    until_ms: TimeMs,
}

impl<'a> FineAdder<'a> {
    pub(super) fn new(request: &'a NodeRequest, cutoffs: RetentionCutoffs) -> Self {
        let target = request.reading.layout();
        let current = CurrentSteps::default();
        FineAdder {
            request,
            steps: request.aggregate.steps.count(),
            cutoffs,
            target,
            sources: Vec::new(),
            current,
            converted: Vec::new(),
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
        let CurrentSteps { source, after_ms, until_ms, .. } = self.current;
        if end_ms <= after_ms
            || until_ms < end_ms
            || !Arc::ptr_eq(&self.sources[source].layout, layout)
        {
            self.move_to(layout, end_ms);
        }
        if self.current.steps.is_empty() {
            return;
        }
        let mut buckets = &delta.buckets;
        if let Some(overlaps) = &self.sources[self.current.source].overlaps {
            convert(buckets, overlaps, &mut self.converted);
            outputs.has_other_bounds |= self.converted.len() > buckets.len();
            buckets = &self.converted;
        }
        self.allocated +=
            outputs.fine_sums(output).add_buckets(buckets, self.current.steps.clone(), self.steps);
    }

    /// Has to be called after the last window of each group.
    pub(super) fn end_group(&mut self) {
        self.current = CurrentSteps::default();
    }

    #[inline(never)]
    fn move_to(&mut self, layout: &Arc<Layout>, end_ms: TimeMs) {
        let known = self.sources.iter().position(|source| Arc::ptr_eq(&source.layout, layout));
        let source = known.unwrap_or_else(|| self.add_source(layout));
        let Source { firsts, lasts, .. } = &self.sources[source];
        // Windows mostly ascend, so the search begins at the steps of the one before.
        let is_later = source == self.current.source
            && end_ms > self.current.until_ms
            && self.current.until_ms > self.current.after_ms;
        let before = |times: &[TimeMs], known: usize| {
            if is_later {
                known + times[known..].iter().take_while(|time| **time < end_ms).count()
            } else {
                times.partition_point(|time| *time < end_ms)
            }
        };
        let steps = before(lasts, self.current.steps.start)..before(firsts, self.current.steps.end);
        let time =
            |times: &[TimeMs], step: usize, default| times.get(step).copied().unwrap_or(default);
        let after_ms = time(lasts, steps.start.wrapping_sub(1), TimeMs::MIN).max(time(
            firsts,
            steps.end.wrapping_sub(1),
            TimeMs::MIN,
        ));
        let until_ms =
            time(lasts, steps.start, TimeMs::MAX).min(time(firsts, steps.end, TimeMs::MAX));
        self.current = CurrentSteps { source, steps, after_ms, until_ms };
    }

    #[cold]
    fn add_source(&mut self, layout: &Arc<Layout>) -> usize {
        let NodeRequest { aggregate, reading, .. } = self.request;
        let ranges = StepRanges::of(aggregate, reading.complete_to, layout.window_ms().into());
        // Where windows were merged into wider ones, the first sample of a range is the end of one
        // of those.
        let first = |time_ms| self.cutoffs.window(WindowEnd(time_ms)).0;
        let (firsts, lasts) = (0..ranges.len())
            .map(|step| (first(ranges.at(step).first), ranges.at(step).last))
            .unzip();
        let overlaps =
            (layout.bounds_ns() != self.target.bounds_ns()).then(|| overlaps(layout, &self.target));
        self.sources.push(Source { layout: layout.clone(), firsts, lasts, overlaps });
        self.sources.len() - 1
    }
}

/// Divides each fine bucket of `source` by the bounds of `target`, in proportion to the logarithms.
fn overlaps(source: &Layout, target: &Layout) -> Vec<Vec<(u16, u64)>> {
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
            .map(|bucket| (bucket as u16, (share(bucket) * SPAN_WEIGHT as f64).round() as u64))
            .collect()
    };
    lowers.zip(uppers).enumerate().map(parts).collect()
}

/// Divides buckets among those of the target. A whole span is divided exactly, so it does not
/// matter how windows were merged before.
fn convert(buckets: &[(u16, u64)], overlaps: &[Vec<(u16, u64)>], into: &mut Vec<(u16, u64)>) {
    into.clear();
    for &(bucket, units) in buckets {
        let mut moved = 0;
        for &(target, share) in &overlaps[usize::from(bucket)] {
            let up_to_here =
                (u128::from(units) * u128::from(share) / u128::from(SPAN_WEIGHT)) as u64;
            into.push((target, up_to_here - std::mem::replace(&mut moved, up_to_here)));
        }
    }
}
