//! The sum of fine histograms of several series or steps.

use super::FineHistogram;

/// All histograms that are added must be from one answer, so that they have the same bounds.
#[derive(Debug, Default)]
pub struct HistogramSum {
    bounds: Vec<f64>,
    units: Vec<u64>,
}

impl HistogramSum {
    pub fn add(&mut self, FineHistogram { bounds, first, units }: FineHistogram<'_>) {
        if self.bounds.is_empty() {
            self.bounds = bounds.to_vec();
        }
        self.units.resize(self.units.len().max(first + units.len()), 0);
        for (sum, units) in self.units[first..].iter_mut().zip(units) {
            *sum = sum.wrapping_add(*units);
        }
    }

    pub fn histogram(&self) -> FineHistogram<'_> {
        FineHistogram { bounds: &self.bounds, first: 0, units: &self.units }
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::SPAN_WEIGHT;

    use super::*;

    #[test]
    fn histograms_that_begin_at_different_buckets_add_up() {
        let bounds = &[1.0, 4.0, 16.0];
        let mut sum = HistogramSum::default();
        sum.add(FineHistogram { bounds, first: 2, units: &[SPAN_WEIGHT] });
        sum.add(FineHistogram { bounds, first: 1, units: &[SPAN_WEIGHT; 2] });
        assert_eq!(Vec::from_iter(sum.histogram().buckets()), [(4.0, 1.0), (16.0, 2.0)]);
    }
}
