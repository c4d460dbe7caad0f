//! Histograms of fine buckets, from which true quantiles are computed.
//!
//! The histogram of a step has the spans that `rate` covers at that step. It is not divided by the
//! length of the range, since a factor for all buckets does not change a quantile.

mod histogram;
mod histogram_sum;
mod packed_steps;
mod step_sums;

use std::sync::Arc;

use tributary_model::{Labels, SPAN_WEIGHT};

pub use self::histogram::{FineHistogram, Statistic};
pub use self::histogram_sum::HistogramSum;
pub use self::packed_steps::PackedSteps;
use self::packed_steps::PackedStepsWriter;
pub use self::step_sums::StepSums;
use crate::warning::Warning;

/// A function that packs the bucket sums of a series into their final form. Its second argument is
/// the number of steps.
pub type Pack = fn(&StepSums, usize) -> PackedSteps;

/// One histogram for each output series of a request and each of its steps.
#[derive(Debug, Default)]
pub struct FineHistograms {
    pub series: Vec<HistogramSeries>,
    /// The bucket bounds that are currently configured for the tenant, in nanoseconds. They
    /// subdivide the standard fine buckets, of which there are eight for each doubling.
    pub bounds_ns: Vec<u64>,
    /// Whether the counts at `bounds_ns` are exact. They are estimates where data was counted with
    /// other bounds.
    pub has_exact_bounds: bool,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

#[derive(Debug)]
pub struct HistogramSeries {
    /// The labels, without `le`.
    pub labels: Labels,
    /// For each step, whether the series has a value. Its histogram may be empty nevertheless.
    pub present: Vec<bool>,
    /// For each step, the `rate` or `increase` of the number of calls, as the request asks.
    pub calls: Vec<f64>,
    /// For each step, the `rate` or `increase` of the number of spans that were actually received.
    /// Behind a sampler they are fewer than the calls.
    pub seen: Vec<f64>,
    /// For each step, the `rate` or `increase` of the sum of the durations, in the unit of the
    /// metric.
    pub sums: Vec<f64>,
    /// The upper bounds of all buckets but the last, in the unit of the metric.
    pub bounds: Arc<[f64]>,
    pub buckets: PackedSteps,
}

impl HistogramSeries {
    pub fn empty(labels: Labels, bounds: &Arc<[f64]>, steps: usize) -> Self {
        HistogramSeries {
            labels,
            present: vec![false; steps],
            calls: vec![0.0; steps],
            seen: vec![0.0; steps],
            sums: vec![0.0; steps],
            bounds: Arc::clone(bounds),
            buckets: StepSums::default().packed(steps),
        }
    }

    /// Adds the calls of a cumulative histogram to each step. `calls_up_to(step, duration)` returns
    /// how many calls of that step took at most that long. The request's function must be
    /// `increase`.
    pub fn add_cumulative(&mut self, calls_up_to: impl Fn(usize, f64) -> Option<f64>) {
        let mut packed = PackedStepsWriter::new(self.present.len(), 0);
        let mut step = 0;
        self.buckets.each_step(|buckets| {
            let mut units = vec![0; self.bounds.len() + 1];
            for &(bucket, own) in buckets {
                units[bucket] = own;
            }
            if let Some(calls) = calls_up_to(step, f64::INFINITY) {
                self.present[step] = true;
                self.calls[step] += calls;
                self.seen[step] += calls;
                let mut below = 0;
                for (units, bound) in
                    units.iter_mut().zip(self.bounds.iter().chain([&f64::INFINITY]))
                {
                    let calls = calls_up_to(step, *bound).unwrap_or_default();
                    let more = ((calls * SPAN_WEIGHT as f64).round() as u64).saturating_sub(below);
                    *units = units.wrapping_add(more);
                    below += more;
                }
            }
            packed.add_step(0, &units);
            step += 1;
        });
        self.buckets = packed.finish();
    }

    /// Adds a series that has the same steps and bounds.
    pub fn add(&mut self, other: &HistogramSeries) {
        let mut units = vec![vec![0u64; self.bounds.len() + 1]; self.present.len()];
        for series in [&*self, other] {
            let mut step = 0;
            series.each_step(|buckets| {
                for &(bucket, more) in buckets {
                    units[step][bucket] = units[step][bucket].wrapping_add(more);
                }
                step += 1;
            });
        }
        let mut packed = PackedStepsWriter::new(units.len(), 0);
        for (step, units) in units.iter().enumerate() {
            packed.add_step(0, units);
            self.present[step] |= other.present[step];
            self.calls[step] += other.calls[step];
            self.seen[step] += other.seen[step];
            self.sums[step] += other.sums[step];
        }
        self.buckets = packed.finish();
    }

    /// Applies `function` to the histogram of each step, and returns the results.
    pub fn map_steps<T>(&self, mut function: impl FnMut(FineHistogram<'_>) -> T) -> Vec<T> {
        let mut results = Vec::with_capacity(self.present.len());
        let mut units = Vec::new();
        self.buckets.each_step(|buckets| {
            let first = buckets.first().map_or(0, |(bucket, _)| *bucket);
            units.clear();
            for (bucket, more) in buckets {
                units.resize(bucket - first, 0);
                units.push(*more);
            }
            results.push(function(FineHistogram { bounds: &self.bounds, first, units: &units }));
        });
        results
    }

    /// Calls `take` for each step with its non-empty buckets in ascending order. Each is an index
    /// into [`bounds`](Self::bounds) with a weighted span count, in which one call counts as
    /// [`SPAN_WEIGHT`].
    ///
    /// [`SPAN_WEIGHT`]: tributary_model::SPAN_WEIGHT
    pub fn each_step(&self, take: impl FnMut(&[(usize, u64)])) {
        self.buckets.each_step(take);
    }

    /// The upper bounds of all buckets but the last, in the unit of the metric.
    pub fn bounds(&self) -> &[f64] {
        &self.bounds
    }

    /// Computes a quantile or fraction of the sum of several series at each step. The series may be
    /// of tenants with different bucket bounds, so the sum has only the bounds that all have. These
    /// always include the standard fine buckets.
    pub(crate) fn statistic_of_sum(parts: &[Self], steps: usize, statistic: Statistic) -> Vec<f64> {
        let mut bounds = parts.first().map(|first| first.bounds.to_vec()).unwrap_or_default();
        for part in parts {
            bounds.retain(|bound| {
                part.bounds.binary_search_by(|other| other.total_cmp(bound)).is_ok()
            });
        }
        let mut sums = vec![vec![0u64; bounds.len() + 1]; steps];
        for part in parts {
            let mut step = 0;
            part.each_step(|buckets| {
                for (bucket, units) in buckets {
                    let upper = part.bounds.get(*bucket).unwrap_or(&f64::INFINITY);
                    let sum = &mut sums[step][bounds.partition_point(|bound| bound < upper)];
                    *sum = sum.wrapping_add(*units);
                }
                step += 1;
            });
        }
        let bounds = &bounds;
        sums.iter()
            .map(|units| FineHistogram { bounds, first: 0, units }.statistic(statistic))
            .collect()
    }

    /// Adds up the histograms of all steps, and applies `function` to the total.
    pub fn map_total<T>(&self, function: impl FnOnce(FineHistogram<'_>) -> T) -> T {
        let mut total = HistogramSum::default();
        total.add(self);
        function(total.histogram())
    }
}
