//! The value of a group's counters.

use tributary_model::Delta;

/// The sum of deltas, wide enough never to overflow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CounterSum {
    /// The weighted number of spans, in units of 1/1024 span.
    pub count: u128,
    pub spans: u128,
    pub sum: u128,
    /// The weighted number of spans in each bucket, in units of 1/1024 span. Zeros at the end may
    /// be missing.
    pub buckets: Vec<u128>,
}

impl CounterSum {
    /// Sets everything to zero, and keeps the memory.
    pub(crate) fn clear(&mut self) {
        self.count = 0;
        self.spans = 0;
        self.sum = 0;
        self.buckets.clear();
    }

    /// Adds a delta. `bucket` maps each of the delta's buckets to the bucket of this sum that it is
    /// added to.
    #[inline]
    pub(crate) fn add_delta(&mut self, delta: &Delta, bucket: impl Fn(u16) -> usize) {
        self.add_totals(delta.count.into(), delta.spans.into(), delta.sum);
        for &(delta_bucket, units) in &delta.buckets {
            self.add_bucket(bucket(delta_bucket), units.into());
        }
    }

    /// Adds the count, the number of spans and the sum.
    #[inline]
    pub(crate) fn add_totals(&mut self, count: u128, spans: u128, sum: u128) {
        self.count = self.count.wrapping_add(count);
        self.spans = self.spans.wrapping_add(spans);
        self.sum = self.sum.wrapping_add(sum);
    }

    #[inline]
    pub(crate) fn add_bucket(&mut self, bucket: usize, units: u128) {
        if self.buckets.len() <= bucket {
            self.buckets.resize(bucket + 1, 0);
        }
        self.buckets[bucket] = self.buckets[bucket].wrapping_add(units);
    }
}
