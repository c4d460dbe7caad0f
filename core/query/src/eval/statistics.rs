//! Sums, means and other statistics of floats, rounded as in Prometheus. Aggregations and functions
//! over time share them.

use tributary_time::Timestamp;

pub(crate) use tributary_model::compensated_add;

/// The mean of the values so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct RunningMean {
    count: f64,
    /// The sum, or the mean once the sum would have overflowed.
    value: f64,
    /// The rounding error of `value` so far.
    compensation: f64,
    is_mean: bool,
}

impl RunningMean {
    #[inline]
    pub(crate) fn add(&mut self, value: f64) {
        self.count += 1.0;
        if self.count == 1.0 {
            self.value = value;
            return;
        }
        if !self.is_mean {
            let (sum, compensation) = compensated_add(value, self.value, self.compensation);
            if !sum.is_infinite() {
                self.value = sum;
                self.compensation = compensation;
                return;
            }
            self.is_mean = true;
            self.value /= self.count - 1.0;
            self.compensation /= self.count - 1.0;
        }
        // An infinite mean does not change, except if the opposite infinity or NaN is added.
        if self.value.is_infinite() && (value == self.value || value.is_finite()) {
            return;
        }
        let old_weight = (self.count - 1.0) / self.count;
        (self.value, self.compensation) = compensated_add(
            value / self.count,
            old_weight * self.value,
            old_weight * self.compensation,
        );
    }

    pub(crate) fn mean(&self) -> f64 {
        if self.is_mean {
            self.value + self.compensation
        } else {
            self.value / self.count + self.compensation / self.count
        }
    }
}

/// Computes the quantile `q` of values by interpolating between the two nearest. It sorts `values`.
pub(crate) fn quantile(q: f64, values: &mut [f64]) -> f64 {
    if q.is_nan() || values.is_empty() {
        return f64::NAN;
    }
    if !(0.0..=1.0).contains(&q) {
        return if q < 0.0 { f64::NEG_INFINITY } else { f64::INFINITY };
    }
    // NaN counts as the lowest value.
    values.sort_by(|a, b| a.partial_cmp(b).unwrap_or_else(|| b.is_nan().cmp(&a.is_nan())));
    let rank = q * (values.len() - 1) as f64;
    let lower = rank.floor() as usize;
    let weight = rank - rank.floor();
    let upper = (lower + 1).min(values.len() - 1);
    values[lower] * (1.0 - weight) + values[upper] * weight
}

pub(crate) fn variance(values: &[f64]) -> f64 {
    let mut spread = Spread::default();
    for value in values {
        spread.add(*value);
    }
    spread.variance()
}

/// The variance of the values so far, by Welford's algorithm with compensated sums.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spread {
    count: f64,
    mean: (f64, f64),
    squares: (f64, f64),
}

impl Spread {
    pub(crate) fn add(&mut self, value: f64) {
        self.count += 1.0;
        let delta = value - (self.mean.0 + self.mean.1);
        self.mean = compensated_add(delta / self.count, self.mean.0, self.mean.1);
        let rest = value - (self.mean.0 + self.mean.1);
        self.squares = compensated_add(delta * rest, self.squares.0, self.squares.1);
    }

    pub(crate) fn variance(&self) -> f64 {
        (self.squares.0 + self.squares.1) / self.count
    }
}

/// Fits a line to samples by least squares. Returns its slope per second, and its value at the time
/// `at`.
pub(crate) fn regression(values: &[f64], times: &[Timestamp], at: Timestamp) -> (f64, f64) {
    let first = values[0];
    if values.iter().all(|value| *value == first) {
        return if first.is_infinite() { (f64::NAN, f64::NAN) } else { (0.0, first) };
    }
    let mut sums = [(0.0, 0.0); 4];
    for (value, time) in values.iter().zip(times) {
        let x = (*time - at).as_secs_f64();
        for (sum, added) in sums.iter_mut().zip([x, *value, x * value, x * x]) {
            *sum = compensated_add(added, sum.0, sum.1);
        }
    }
    let [x, y, xy, xx] = sums.map(|(sum, rest)| sum + rest);
    let count = values.len() as f64;
    let slope = (xy - x * y / count) / (xx - x * x / count);
    (slope, y / count - slope * x / count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mean(values: &[f64]) -> f64 {
        let mut state = RunningMean::default();
        for &value in values {
            state.add(value);
        }
        state.mean()
    }

    #[test]
    fn sums_that_overflow_still_have_a_mean() {
        let close = |a: f64, b: f64| (a / b - 1.0).abs() < 1e-12;
        assert!(close(mean(&[1e308, 1e308, 1e308]), 1e308));
        assert_eq!(mean(&[1.0, 2.0, 6.0]), 3.0);
    }

    #[test]
    fn mean_of_an_infinity_is_infinite() {
        let inf = f64::INFINITY;
        assert_eq!(mean(&[inf, 1.0, inf]), inf);
        assert_eq!(mean(&[1.0, -inf]), -inf);
        assert!(mean(&[inf, -inf]).is_nan());
        assert!(mean(&[inf, f64::NAN]).is_nan());
    }
}
