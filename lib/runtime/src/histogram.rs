//! A histogram that a component updates concurrently.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::metric::Distribution;
use crate::metric::{Instrument, MetricValue};

/// Upper bounds in seconds for disk latencies, with more buckets where most syncs end.
const LATENCY_SECONDS: &[f64] = &[
    0.0001, 0.00025, 0.0005, 0.00075, 0.001, 0.0015, 0.002, 0.0025, 0.003, 0.0035, 0.004, 0.005,
    0.006, 0.0075, 0.01, 0.0125, 0.015, 0.02, 0.025, 0.035, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0,
];

/// A histogram with fixed buckets. A reader may see an observation in a bucket before it is in the
/// sum.
#[derive(Debug)]
pub struct Histogram {
    /// Upper bounds, ascending. One more bucket without a bound follows.
    bounds: &'static [f64],
    buckets: Vec<AtomicU64>,
    /// The sum, stored as the bits of an `f64`.
    sum: AtomicU64,
}

impl Histogram {
    /// Creates an empty histogram with these upper bounds, which must be ascending.
    pub fn new(bounds: &'static [f64]) -> Self {
        let buckets = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram { bounds, buckets, sum: AtomicU64::new(0f64.to_bits()) }
    }

    pub fn observe(&self, value: f64) {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.buckets[at].fetch_add(1, Relaxed);
        self.sum.update(Relaxed, Relaxed, |bits| (f64::from_bits(bits) + value).to_bits());
    }

    pub fn observe_seconds(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    pub fn get(&self) -> Distribution {
        let mut below = 0;
        let bounds = self.bounds.iter().copied().chain([f64::INFINITY]);
        let buckets = bounds.zip(&self.buckets).map(|(bound, bucket)| {
            below += bucket.load(Relaxed);
            (bound, below)
        });
        Distribution { buckets: buckets.collect(), sum: f64::from_bits(self.sum.load(Relaxed)) }
    }
}

impl Instrument for Histogram {
    fn value(&self) -> MetricValue {
        MetricValue::Histogram(self.get())
    }
}

/// A histogram for latencies in seconds, from 100 µs to 5 s.
impl Default for Histogram {
    fn default() -> Self {
        Histogram::new(LATENCY_SECONDS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_holds_all_at_or_below_its_bound() {
        let histogram = Histogram::new(&[1.0, 2.0]);
        for value in [0.5, 1.0, 1.5, 2.0, 3.0] {
            histogram.observe(value);
        }
        let found = histogram.get();
        assert_eq!(found.buckets, [(1.0, 2), (2.0, 4), (f64::INFINITY, 5)]);
        assert_eq!((found.sum, found.count()), (8.0, 5));
    }

    #[test]
    fn latencies_are_observed_in_seconds() {
        let histogram = Histogram::default();
        histogram.observe_seconds(Duration::from_micros(1600));
        let found = histogram.get();
        assert_eq!(found.sum, 0.0016);
        let first = found.buckets.iter().find(|(_, count)| *count > 0).expect("one was observed");
        assert_eq!(first.0, 0.002);
    }
}
