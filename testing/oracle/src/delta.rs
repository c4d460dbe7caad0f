//! The count, the sum and the histogram of some spans.

use std::sync::LazyLock;

/// The default upper bounds of the buckets. The last bucket has no bound.
pub const BOUNDS_MS: [u64; 16] =
    [2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1000, 1400, 2000, 5000, 10_000, 15_000];
pub const BUCKETS: usize = BOUNDS_MS.len() + 1;

pub(crate) static BOUNDS_NS: LazyLock<[u64; 16]> =
    LazyLock::new(|| BOUNDS_MS.map(|ms| ms * 1_000_000));

/// The weight of one span in the product's counts and sums, which are fixed-point numbers.
const SPAN_WEIGHT: u64 = 1024;

/// What some spans add up to. The default value is empty and has the default buckets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    pub count: u64,
    /// The sum of the durations, each rounded half up to a microsecond.
    pub sum_us: u128,
    /// The number of spans in each bucket, not cumulative.
    pub buckets: Vec<u64>,
    /// A checksum of the fine histogram: the sum of the indexes of the spans' fine buckets. It
    /// differs if a span is in another fine bucket.
    pub grid_sum: u64,
}

/// Returns the index of a duration's fine bucket: that of the first bound which is at least the
/// duration, among 2^-20 s, 2^(-20 + 1/8) s, …, 2^17 s.
fn grid_index(duration_ns: u64) -> u64 {
    ((8.0 * (duration_ns as f64 / 1e9).log2()).ceil() + 160.0).clamp(0.0, 297.0) as u64
}

impl Delta {
    pub fn empty(buckets: usize) -> Self {
        Delta { count: 0, sum_us: 0, buckets: vec![0; buckets], grid_sum: 0 }
    }

    /// The delta of one span, with the default buckets.
    pub fn from_duration(duration_ns: u64) -> Self {
        let mut delta = Delta::default();
        delta.observe(duration_ns, &*BOUNDS_NS);
        delta
    }

    /// Builds a delta from the product's weighted counts, in which one span is 1,024 units. Each of
    /// `buckets` is a duration in nanoseconds inside a fine bucket, with that bucket's units.
    /// Panics if a count is not a whole number of spans.
    pub fn from_weighted(
        count: u64,
        sum: u128,
        buckets: impl IntoIterator<Item = (u64, u64)>,
    ) -> Self {
        let spans = |units: u64| {
            assert_eq!(units % SPAN_WEIGHT, 0, "{units} units are not a whole number of spans");
            units / SPAN_WEIGHT
        };
        assert_eq!(sum % u128::from(SPAN_WEIGHT), 0, "{sum} units are not whole microseconds");
        let mut delta = Delta {
            count: spans(count),
            sum_us: sum / u128::from(SPAN_WEIGHT),
            ..Delta::default()
        };
        for (duration_ns, units) in buckets {
            delta.buckets[BOUNDS_NS.partition_point(|bound| *bound < duration_ns)] += spans(units);
            delta.grid_sum += grid_index(duration_ns) * spans(units);
        }
        delta
    }

    /// Counts a span in the first bucket whose bound is at least its duration.
    pub fn observe(&mut self, duration_ns: u64, bounds_ns: &[u64]) {
        self.count += 1;
        self.grid_sum += grid_index(duration_ns);
        self.sum_us += u128::from(duration_ns / 1000 + duration_ns % 1000 / 500);
        self.buckets[bounds_ns.partition_point(|bound| *bound < duration_ns)] += 1;
    }

    pub fn add(&mut self, other: &Delta) {
        assert_eq!(self.buckets.len(), other.buckets.len(), "the numbers of buckets differ");
        self.count += other.count;
        self.grid_sum += other.grid_sum;
        self.sum_us += other.sum_us;
        for (bucket, other) in self.buckets.iter_mut().zip(&other.buckets) {
            *bucket += other;
        }
    }

    pub(crate) fn is_at_least(&self, other: &Delta) -> bool {
        self.count >= other.count
            && self.grid_sum >= other.grid_sum
            && self.sum_us >= other.sum_us
            && self.buckets.iter().zip(&other.buckets).all(|(bucket, other)| bucket >= other)
    }
}

impl Default for Delta {
    fn default() -> Self {
        Delta::empty(BUCKETS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let bucket =
            |ns| Delta::from_duration(ns).buckets.iter().position(|count| *count == 1).unwrap();
        assert_eq!([0, 2_000_000, 2_000_001].map(bucket), [0, 0, 1]);
        assert_eq!([15_000_000_000, 15_000_000_001, u64::MAX].map(bucket), [15, 16, 16]);
    }

    #[test]
    fn durations_are_rounded_half_up() {
        let sums = [499, 500, 1499, 1500, u64::MAX].map(|ns| Delta::from_duration(ns).sum_us);
        assert_eq!(sums, [0, 1, 1, 2, 18_446_744_073_709_552]);
    }
}
