//! The distributions from which a group's calls and durations are drawn. Each group has its busiest
//! hour of the day.

use std::ops::Range;

use super::shape::Variant;
use crate::Rng;

pub(super) struct Law {
    /// The number of calls in a window, averaged over a day.
    mean_calls: f64,
    /// The phase of the group's daily cycle, in radians.
    phase: f64,
    /// The mean of the logarithm of the durations in nanoseconds.
    mean_ln_ns: f64,
    /// The standard deviation of the logarithm of the durations.
    deviation_ln: f64,
}

/// The ranges from which the parameters of a variant's groups are drawn. `mean_calls` and
/// `median_ms` are drawn log-uniformly.
struct Ranges {
    mean_calls: Range<f64>,
    median_ms: Range<f64>,
    deviation_ln: Range<f64>,
}

const DAY_MS: f64 = 86_400_000.0;
/// The amplitude of the daily cycle, as a fraction of the average.
const RHYTHM: f64 = 0.6;
/// The maximum distance between the busiest hours of two groups, as a fraction of a day.
const PHASES: f64 = 0.25;

impl Law {
    pub(super) fn draw(variant: Variant, rng: &mut Rng) -> Self {
        let ranges = Ranges::for_variant(variant);
        Law {
            mean_calls: log_uniform(ranges.mean_calls, rng),
            phase: uniform(0.0..PHASES * std::f64::consts::TAU, rng),
            mean_ln_ns: (log_uniform(ranges.median_ms, rng) * 1e6).ln(),
            deviation_ln: uniform(ranges.deviation_ln, rng),
        }
    }

    /// Draws the number of calls in the window with this end.
    pub(super) fn calls(&self, end_ms: i64, rng: &mut Rng) -> u64 {
        let day_angle = end_ms as f64 / DAY_MS * std::f64::consts::TAU;
        rng.poisson(self.mean_calls * (1.0 + RHYTHM * (day_angle + self.phase).sin()))
    }

    pub(super) fn duration_ns(&self, rng: &mut Rng) -> u64 {
        (self.mean_ln_ns + self.deviation_ln * rng.normal()).exp() as u64
    }
}

impl Ranges {
    fn for_variant(variant: Variant) -> Self {
        match variant {
            Variant::Usual => {
                Ranges { mean_calls: 10.0..14.0, median_ms: 15.0..60.0, deviation_ln: 2.0..2.4 }
            }
            Variant::Full => {
                Ranges { mean_calls: 20.0..30.0, median_ms: 20.0..100.0, deviation_ln: 1.9..2.3 }
            }
            Variant::Sparse => {
                Ranges { mean_calls: 0.02..0.2, median_ms: 5.0..300.0, deviation_ln: 0.3..0.8 }
            }
        }
    }
}

fn uniform(range: Range<f64>, rng: &mut Rng) -> f64 {
    range.start + (range.end - range.start) * rng.unit()
}

fn log_uniform(range: Range<f64>, rng: &mut Rng) -> f64 {
    uniform(range.start.ln()..range.end.ln(), rng).exp()
}
