//! Quantiles and fractions of one histogram of fine buckets.
//!
//! Within a bucket, the logarithms of the durations are taken to be spread evenly, as Prometheus
//! does for native histograms.

use tributary_model::SPAN_WEIGHT;

#[derive(Clone, Copy, Debug)]
pub struct FineHistogram<'a> {
    /// The upper bounds of all buckets but the last.
    pub(super) bounds: &'a [f64],
    /// The index of the bucket whose weighted span count is `units[0]`. All buckets outside of
    /// `units` are empty.
    pub(super) first: usize,
    pub(super) units: &'a [u64],
}

/// The statistic that `histogram_quantile` or `histogram_fraction` computes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statistic {
    /// A quantile of the durations, from 0 to 1.
    Quantile(f64),
    /// The share of the calls between two durations.
    Fraction(f64, f64),
}

impl FineHistogram<'_> {
    /// Computes a quantile or a fraction of the histogram. The result is NaN if it is empty.
    pub fn statistic(self, statistic: Statistic) -> f64 {
        match statistic {
            Statistic::Quantile(quantile) => self.quantile(quantile),
            Statistic::Fraction(lower, upper) => {
                (self.calls_up_to(upper.max(lower)) - self.calls_up_to(lower)) / self.calls()
            }
        }
    }

    pub fn calls(self) -> f64 {
        calls(self.units)
    }

    /// The upper bound of each bucket that is not empty, with its number of calls.
    pub fn buckets(self) -> impl Iterator<Item = (f64, f64)> {
        let filled = (self.first..).zip(self.units).filter(|(_, units)| **units > 0);
        filled.map(move |(bucket, units)| (self.bounds_of(bucket).1, calls(&[*units])))
    }

    /// The number of calls that took longer than this.
    pub fn calls_above(self, duration: f64) -> f64 {
        self.calls() - self.calls_up_to(duration)
    }

    /// The number of calls that took at most this long. It is exact at the bound of a bucket.
    pub fn calls_up_to(self, duration: f64) -> f64 {
        if duration == f64::INFINITY {
            return self.calls();
        }
        let bucket = self.bounds.partition_point(|bound| *bound < duration);
        let Some(at) = bucket.checked_sub(self.first) else { return 0.0 };
        let Some(inside) = self.units.get(at..=at) else { return self.calls() };
        let share = match self.bounds_of(bucket) {
            (_, upper) if duration == upper => 1.0,
            (0.0, upper) => (duration / upper).max(0.0),
            (lower, upper) => (duration / lower).ln() / (upper / lower).ln(),
        };
        calls(&self.units[..at]) + share * calls(inside)
    }

    /// Computes a quantile (0 to 1) of the durations. The result is NaN if the histogram is empty.
    pub fn quantile(self, quantile: f64) -> f64 {
        let total = sum(self.units);
        if total == 0 {
            return f64::NAN;
        }
        // High quantiles are the usual ones, so the search begins at the top.
        let rank = quantile * total as f64;
        let mut below = total;
        let has_rank = |units: &u64| {
            below = below.wrapping_sub(*units);
            *units > 0 && (below == 0 || (below as f64) < rank)
        };
        let at = self.units.iter().rposition(has_rank).unwrap_or(0);
        let share = (rank - below as f64) / self.units[at] as f64;
        match self.bounds_of(self.first + at) {
            (lower, f64::INFINITY) => lower,
            (0.0, upper) => share * upper,
            (lower, upper) => (lower * (upper / lower).powf(share)).min(upper),
        }
    }

    fn bounds_of(self, bucket: usize) -> (f64, f64) {
        let bound = |bucket: usize| self.bounds.get(bucket).copied().unwrap_or(f64::INFINITY);
        (bucket.checked_sub(1).map_or(0.0, bound), bound(bucket))
    }
}

fn sum(units: &[u64]) -> u64 {
    units.iter().copied().fold(0, u64::wrapping_add)
}

fn calls(units: &[u64]) -> f64 {
    sum(units) as f64 / SPAN_WEIGHT as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The buckets end at 1, 4, 16 and 64.
    fn compute(first: usize, calls: &[u64], statistic: Statistic) -> f64 {
        let units: Vec<_> = calls.iter().map(|calls| calls * SPAN_WEIGHT).collect();
        FineHistogram { bounds: &[1.0, 4.0, 16.0, 64.0], first, units: &units }.statistic(statistic)
    }

    #[test]
    fn quantiles_are_interpolated_exponentially() {
        let quantiles = [0.0, 0.25, 0.5, 0.75, 1.0]
            .map(|q| compute(0, &[0, 2, 0, 2, 0], Statistic::Quantile(q)));
        assert_eq!(quantiles, [1.0, 2.0, 4.0, 32.0, 64.0]);
        assert_eq!([0, 4].map(|first| compute(first, &[1], Statistic::Quantile(0.5))), [0.5, 64.0]);
        assert!(compute(0, &[0], Statistic::Quantile(0.5)).is_nan());
    }

    #[test]
    fn fractions_are_the_inverse_of_quantiles() {
        let up_to = |upper| compute(1, &[2, 0, 2], Statistic::Fraction(f64::NEG_INFINITY, upper));
        assert_eq!([0.5, 2.0, 4.0, 32.0, 100.0].map(up_to), [0.0, 0.25, 0.5, 0.75, 1.0]);
        let slowest = |upper| compute(4, &[1], Statistic::Fraction(0.0, upper));
        assert_eq!([-1.0, 1e9, f64::INFINITY].map(slowest), [0.0, 0.0, 1.0]);
        assert!(compute(0, &[], Statistic::Fraction(0.0, 1.0)).is_nan());
    }
}
