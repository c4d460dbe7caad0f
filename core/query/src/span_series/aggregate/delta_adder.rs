//! Adds what a group's counters gained at each step to the rows of its output.
//!
//! For each column of deltas, a running sum over the windows is made once. What the column gained
//! in the range of a step is then the difference of two of its entries, whose positions are the
//! same for all columns of a layout.
//!
//! Steps are corrected one by one where a group's samples do not reach both ends of the range, or
//! where Prometheus would not extrapolate back to the start of the range, because the counter would
//! have been below zero there.

use std::ops::Range;

use tributary_model::{Metric, WindowEnd};
use tributary_store::{GroupHistory, LayoutHistory};

use super::rows::Rows;
use super::sampled_stretches::{Sampled, SampledStretches};
use super::step_ranges::StepRanges;
use crate::eval::Coverage;
use crate::source::{SampleFunction, TimeMs};

pub(super) struct DeltaAdder {
    pub(super) metric: Metric,
    pub(super) function: SampleFunction,
    /// For the width of the groups' windows.
    pub(super) ranges: StepRanges,
    pub(super) idle_ms: TimeMs,
    pub(super) complete_to: Option<TimeMs>,
    /// The time range that the request reads.
    pub(super) range: (TimeMs, TimeMs),
    /// Memory that is reused from group to group.
    pub(super) scratch: Scratch,
}

/// The kind of data that a group has in the time range of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    NoSample,
    /// Samples, but no step has a value.
    NoValue,
    Values,
}

#[derive(Debug, Default)]
pub(super) struct Scratch {
    stretches: SampledStretches,
    /// The steps whose ranges may contain samples of the group.
    steps: Range<usize>,
    /// The steps at which the group has samples at both ends of the range.
    whole: Vec<Range<usize>>,
    /// The steps at which it has enough samples, but not at both ends.
    partial: Vec<(usize, Coverage)>,
    /// For each layout.
    positions: Vec<Positions>,
    columns: Vec<Column>,
    /// The running sums of all columns, each beginning with zero.
    sums: Vec<f64>,
    corrections: Vec<Correction>,
}

/// For each of the group's steps, how many of a layout's windows end at the first possible sample
/// of the range or before, and at the last one or before.
#[derive(Debug, Default)]
struct Positions {
    /// The first of the group's steps.
    from_step: usize,
    first: Vec<u32>,
    last: Vec<u32>,
}

/// A column of deltas. Columns are sorted by their buckets.
#[derive(Clone, Copy, Debug)]
struct Column {
    /// The index of the bucket in the output.
    bucket: usize,
    layout: usize,
    /// The sum of all deltas before the first window.
    opening: f64,
    /// Where its running sums begin. `None` if all deltas are zero.
    sums_at: Option<usize>,
}

/// A step whose value is not simply the gain multiplied by the step's factor.
#[derive(Clone, Copy, Debug)]
struct Correction {
    step: usize,
    /// `None` if there are samples at both ends of the range.
    partial: Option<Coverage>,
    /// The counter at the first sample, and what it gained up to the last one, in the current
    /// bucket and all below it.
    value: f64,
    gain: f64,
    /// What is added for them.
    correction: f64,
}

impl DeltaAdder {
    /// Adds the values of the group that `find` was called for last.
    pub(super) fn add(&mut self, history: &GroupHistory, rows: &mut Rows) {
        let Scratch { whole, partial, .. } = &self.scratch;
        whole.iter().for_each(|steps| rows.groups[steps.clone()].iter_mut().for_each(|n| *n += 1));
        partial.iter().for_each(|(step, _)| rows.groups[*step] += 1);
        self.read_columns(history);
        if self.function.is_latest() {
            return self.add_latest(rows);
        }
        self.add_gains(rows);
        if self.function.is_count() {
            return;
        }
        let may_be_below_zero = self.may_be_below_zero(rows.buckets());
        if may_be_below_zero || !self.scratch.partial.is_empty() {
            self.correct(rows.buckets(), may_be_below_zero, rows);
        }
    }

    /// Finds the steps at which a group has a value. All of its windows must end at multiples of
    /// the width.
    pub(super) fn find(&mut self, history: &GroupHistory) -> Found {
        let Scratch { stretches, steps, whole, partial, .. } = &mut self.scratch;
        let ranges = &self.ranges;
        whole.clear();
        partial.clear();
        let newest = match history.layouts.values().next() {
            Some(of_layout) if history.layouts.len() == 1 => {
                stretches.read(ends(of_layout), ranges.width_ms, self.idle_ms);
                ends(of_layout).next_back()
            }
            _ => {
                let mut all: Vec<_> = history.layouts.values().flat_map(ends).collect();
                all.sort_unstable();
                stretches.read(all.iter().copied(), ranges.width_ms, self.idle_ms);
                all.last().copied()
            }
        };
        let Some(newest) = newest else { return Found::NoSample };
        // After the completeness time, missing data does not mean that there were no spans.
        let (start, end) = self.range;
        stretches.truncate(end.min(self.complete_to.unwrap_or(TimeMs::MIN).max(newest)));
        if !stretches.reach(start) {
            return Found::NoSample;
        }
        let is_latest = self.function.is_latest();
        *steps = ranges.steps_in(stretches.all());
        let mut at = 0;
        for step in steps.clone() {
            let range = ranges.at(step);
            match stretches.sampled(range, &mut at) {
                Sampled::Whole if is_latest || range.last > range.first => match whole.last_mut() {
                    Some(steps) if steps.end == step => steps.end += 1,
                    _ => whole.push(step..step + 1),
                },
                Sampled::Partial(_) if self.function.is_count() => whole.push(step..step + 1),
                Sampled::Partial(samples) => {
                    let start = range.end - ranges.range_ms;
                    let ends = (samples.first, samples.last);
                    match Coverage::of(ends, samples.count, (start, range.end)) {
                        Some(coverage) => partial.push((step, coverage)),
                        None if is_latest => partial.push((step, Coverage::default())),
                        None => {}
                    }
                }
                _ => {}
            }
        }
        if whole.is_empty() && partial.is_empty() { Found::NoValue } else { Found::Values }
    }

    fn read_columns(&mut self, history: &GroupHistory) {
        let Scratch { steps, positions, columns, sums, .. } = &mut self.scratch;
        columns.clear();
        sums.clear();
        positions.resize_with(history.layouts.len().max(positions.len()), Positions::default);
        for (layout, (of_layout, positions)) in history.layouts.values().zip(positions).enumerate()
        {
            let LayoutHistory { opening, windows, .. } = of_layout;
            positions.find(windows.ends(), &self.ranges, steps.clone());
            let rows = windows.len();
            let mut add = |bucket, opening: u128, deltas: &[u64]| {
                let sums_at = sums.len();
                if !deltas.is_empty() {
                    let mut sum = 0u64;
                    sums.push(0.0);
                    sums.extend(deltas.iter().map(|delta| {
                        sum = sum.wrapping_add(*delta);
                        sum as i64 as f64
                    }));
                    // Zeros at the end of a column may be missing.
                    sums.resize(sums_at + rows + 1, sum as i64 as f64);
                }
                let sums_at = (!deltas.is_empty()).then_some(sums_at);
                if opening > 0 || sums_at.is_some() {
                    columns.push(Column { bucket, layout, opening: opening as f64, sums_at });
                }
            };
            match self.metric {
                Metric::Calls | Metric::Count | Metric::Native => {
                    add(0, opening.count, windows.counts());
                }
                Metric::Seen => add(0, opening.spans, windows.spans()),
                Metric::Sum | Metric::Total => {
                    // Durations of broken clocks may add up to more than 64 bits.
                    let mut sum = 0u128;
                    let running = windows.sums().iter().map(|delta| {
                        sum = sum.wrapping_add(*delta);
                        self.metric.to_float(sum)
                    });
                    let sums_at = sums.len();
                    sums.push(0.0);
                    sums.extend(running);
                    sums.resize(sums_at + rows + 1, self.metric.to_float(sum));
                    let opening = self.metric.to_float(opening.sum);
                    columns.push(Column { bucket: 0, layout, opening, sums_at: Some(sums_at) });
                }
                Metric::Buckets => {
                    for bucket in 0..opening.buckets.len().max(windows.buckets().len()) {
                        let units = windows.buckets().get(bucket).map_or(&[][..], |units| units);
                        add(
                            bucket,
                            opening.buckets.get(bucket).copied().unwrap_or_default(),
                            units,
                        );
                    }
                }
            }
        }
        if history.layouts.len() > 1 {
            columns.sort_by_key(|column| column.bucket);
        }
    }

    fn add_latest(&self, rows: &mut Rows) {
        let Scratch { whole, partial, positions, columns, sums, .. } = &self.scratch;
        let steps = self.ranges.len();
        let present = whole.iter().cloned().flatten().chain(partial.iter().map(|(step, _)| *step));
        let present: Vec<usize> = present.collect();
        for column in columns {
            let row = &mut rows.bucket_sums[column.bucket * steps..][..steps];
            let positions = &positions[column.layout];
            for &step in &present {
                let sum = column.sums_at.map_or(0.0, |at| sums[at + positions.last(step)]);
                row[step] += column.opening + sum;
            }
        }
    }

    fn add_gains(&self, rows: &mut Rows) {
        let Scratch { whole, positions, columns, sums, .. } = &self.scratch;
        for column in columns {
            let Some(sums_at) = column.sums_at else { continue };
            let sums = &sums[sums_at..];
            let positions = &positions[column.layout];
            for steps in whole {
                let row = &mut rows.bucket_sums[column.bucket * self.ranges.len()..][steps.clone()];
                let steps = steps.start - positions.from_step..steps.end - positions.from_step;
                let ends = positions.first[steps.clone()].iter().zip(&positions.last[steps]);
                for (cell, (first, last)) in row.iter_mut().zip(ends) {
                    *cell += sums[*last as usize] - sums[*first as usize];
                }
            }
        }
    }

    /// Whether a counter may have been below zero at the start of a range, if it is extrapolated
    /// back from the first sample. Counters only grow, so it is enough to compare the first value
    /// with all later gains.
    fn may_be_below_zero(&self, buckets: usize) -> bool {
        let Scratch { whole, positions, columns, sums, .. } = &self.scratch;
        let (Some(first), Some(last)) = (whole.first(), whole.last()) else { return false };
        let first = first.start;
        let last = last.end - 1;
        let mut value = 0.0;
        let mut gain = 0.0;
        let mut columns = columns.iter().peekable();
        (0..buckets).any(|bucket| {
            while let Some(column) = columns.next_if(|column| column.bucket == bucket) {
                let positions = &positions[column.layout];
                value += column.opening;
                if let Some(at) = column.sums_at {
                    let before = sums[at + positions.first(first)];
                    value += before;
                    gain += sums[at + positions.last(last)] - before;
                }
            }
            value < self.ranges.greatest_lead() * gain
        })
    }

    /// Adds the difference between what Prometheus computes for a step and what its integers give.
    fn correct(&mut self, buckets: usize, may_be_below_zero: bool, rows: &mut Rows) {
        let Scratch { whole, partial, positions, columns, sums, corrections, .. } =
            &mut self.scratch;
        let new =
            |step, partial| Correction { step, partial, value: 0.0, gain: 0.0, correction: 0.0 };
        corrections.clear();
        corrections.extend(partial.iter().map(|(step, coverage)| new(*step, Some(*coverage))));
        if may_be_below_zero {
            corrections.extend(whole.iter().cloned().flatten().map(|step| new(step, None)));
        }
        let mut columns = columns.iter().peekable();
        let cumulative = rows.cumulative_mut();
        for bucket in 0..buckets {
            let mut has_changed = false;
            while let Some(column) = columns.next_if(|column| column.bucket == bucket) {
                let positions = &positions[column.layout];
                for correction in corrections.iter_mut() {
                    correction.value += column.opening;
                    if let Some(at) = column.sums_at {
                        let before = sums[at + positions.first(correction.step)];
                        correction.value += before;
                        correction.gain += sums[at + positions.last(correction.step)] - before;
                    }
                }
                has_changed = true;
            }
            if has_changed {
                corrections.iter_mut().for_each(|correction| correction.compute(&self.ranges));
            }
            let cumulative = &mut cumulative[bucket * self.ranges.len()..][..self.ranges.len()];
            for Correction { step, correction, .. } in &*corrections {
                cumulative[*step] += correction;
            }
        }
    }
}

impl Correction {
    fn compute(&mut self, ranges: &StepRanges) {
        let Correction { step, partial, value, gain, .. } = *self;
        self.correction = match partial {
            _ if gain == 0.0 => 0.0,
            Some(coverage) => gain * coverage.counter_factor(gain, value),
            None => -(ranges.lead(step) * gain - value).max(0.0),
        };
    }
}

impl Positions {
    fn find(&mut self, ends: &[WindowEnd], ranges: &StepRanges, steps: Range<usize>) {
        let mut first = 0;
        let mut last = 0;
        self.from_step = steps.start;
        self.first.clear();
        self.last.clear();
        for range in steps.map(|step| ranges.at(step)) {
            first += ends[first..].iter().take_while(|end| end.0 <= range.first).count();
            last += ends[last..].iter().take_while(|end| end.0 <= range.last).count();
            self.first.push(first as u32);
            self.last.push(last as u32);
        }
    }

    fn first(&self, step: usize) -> usize {
        self.first[step - self.from_step] as usize
    }

    fn last(&self, step: usize) -> usize {
        self.last[step - self.from_step] as usize
    }
}

/// The ends of the windows with spans, in ascending order.
fn ends(of_layout: &LayoutHistory) -> impl DoubleEndedIterator<Item = TimeMs> {
    let windows = &of_layout.windows;
    let filled = windows.ends().iter().zip(windows.counts()).filter(|(_, units)| **units > 0);
    filled.map(|(end, _)| end.0)
}
