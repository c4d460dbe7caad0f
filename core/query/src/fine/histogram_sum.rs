//! The sum of fine histograms of several series or steps.

use std::sync::Arc;

use super::{FineHistogram, HistogramSeries};

/// The running sum of fine histograms. All that are added must be from the result of one request,
/// so that they have the same bounds.
#[derive(Debug, Default)]
pub struct HistogramSum {
    bounds: Arc<[f64]>,
    units: Vec<u64>,
}

impl HistogramSum {
    /// Adds the histograms of all steps.
    pub fn add(&mut self, series: &HistogramSeries) {
        series.each_step(|buckets| self.add_step(series, buckets));
    }

    /// Adds the buckets of one step of a series, as [`HistogramSeries::each_step`] passes them.
    #[inline]
    pub fn add_step(&mut self, series: &HistogramSeries, buckets: &[(usize, u64)]) {
        if self.units.is_empty() {
            self.bounds = Arc::clone(&series.bounds);
        }
        let end = buckets.last().map_or(0, |(bucket, _)| bucket + 1);
        if self.units.len() < end {
            self.units.resize(end, 0);
        }
        for (bucket, units) in buckets {
            self.units[*bucket] = self.units[*bucket].wrapping_add(*units);
        }
    }

    pub fn histogram(&self) -> FineHistogram<'_> {
        FineHistogram { bounds: &self.bounds, first: 0, units: &self.units }
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::{Labels, SPAN_WEIGHT};

    use super::*;
    use crate::fine::StepSums;

    #[test]
    fn histograms_that_begin_at_different_buckets_add_up() {
        let mut buckets = StepSums::default();
        buckets.add_buckets(&[(2, SPAN_WEIGHT)], 0..1, 2);
        buckets.add_buckets(&[(1, SPAN_WEIGHT), (2, SPAN_WEIGHT)], 1..2, 2);
        let series = HistogramSeries {
            labels: Labels::default(),
            present: vec![true; 2],
            calls: vec![1.0, 2.0],
            seen: vec![1.0, 2.0],
            sums: vec![10.0, 12.0],
            bounds: [1.0, 4.0, 16.0].into(),
            buckets: buckets.packed(2),
        };
        let mut sum = HistogramSum::default();
        sum.add(&series);
        assert_eq!(sum.histogram().buckets().collect::<Vec<_>>(), [(4.0, 1.0), (16.0, 2.0)]);
    }
}
