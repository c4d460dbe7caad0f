//! Adds histograms whose buckets may differ. The result has the finest buckets into which those of
//! all terms fit.

use std::cmp::Ordering;

use super::bucket_sums::{BucketSums, Sum};
use super::{NativeHistogram, wider_index};

/// The error that a histogram with custom bounds was added to an exponential one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MixedSchemas;

impl NativeHistogram {
    /// The sum of histograms that are each multiplied by a factor. Rounding errors are compensated.
    /// It takes memory for the buckets of the result, however many terms there are.
    pub fn weighted_sum(terms: &[(&NativeHistogram, f64)]) -> Result<Self, MixedSchemas> {
        let mut sum = Self::with_common_buckets(terms)?;
        let mut positive = BucketSums::default();
        let mut negative = BucketSums::default();
        let mut zero = Sum::default();
        for &(term, factor) in terms {
            zero.add(term.zero_count * factor);
            for (buckets, into) in
                [(&term.positive, &mut positive), (&term.negative, &mut negative)]
            {
                for &(index, count) in buckets {
                    match sum.index_for(term, index) {
                        Some(index) => into.add(index, count * factor),
                        None => zero.add(count * factor),
                    }
                }
            }
        }
        sum.count = total(terms.iter().map(|(term, factor)| term.count * factor));
        sum.sum = total(terms.iter().map(|(term, factor)| term.sum * factor));
        sum.zero_count = zero.total();
        sum.positive = positive.finish();
        sum.negative = negative.finish();
        sum.is_gauge = terms.iter().any(|(term, factor)| term.is_gauge || *factor < 0.0);
        Ok(sum)
    }

    /// Applies a function to all counts and to the sum.
    #[must_use]
    pub fn map(mut self, function: impl Fn(f64) -> f64) -> Self {
        let counts = self.positive.iter_mut().chain(&mut self.negative).map(|(_, count)| count);
        for number in counts.chain([&mut self.count, &mut self.sum]) {
            *number = function(*number);
        }
        if !self.has_custom_bounds() {
            self.zero_count = function(self.zero_count);
        }
        self.remove_empty_buckets();
        self
    }

    /// Whether a counter was reset between the `earlier` sample and this one. Without a reset, no
    /// count falls, and buckets only become wider.
    pub fn is_reset_after(&self, earlier: &NativeHistogram) -> bool {
        if self.count < earlier.count {
            return true;
        }
        if self.has_same_bounds(earlier) {
            return self.zero_count < earlier.zero_count
                || has_fallen(&earlier.positive, &self.positive)
                || has_fallen(&earlier.negative, &self.negative);
        }
        let Ok(change) = Self::weighted_sum(&[(self, 1.0), (earlier, -1.0)]) else { return true };
        (change.schema, change.zero_threshold) != (self.schema, self.zero_threshold)
            || change.buckets().any(|bucket| bucket.count < 0.0)
    }

    /// Whether two histograms have the same buckets, counts and sum. A NaN equals a NaN here.
    pub fn has_same_values(&self, other: &NativeHistogram) -> bool {
        self.is_close_to(other, |a, b| a == b || (a.is_nan() && b.is_nan()))
    }

    /// Whether two histograms have the same buckets, and `is_close` accepts their sums and each
    /// pair of corresponding counts.
    pub fn is_close_to(
        &self,
        other: &NativeHistogram,
        is_close: impl Fn(f64, f64) -> bool,
    ) -> bool {
        let are_close = |mine: &[(i32, f64)], theirs: &[(i32, f64)]| {
            mine.len() == theirs.len()
                && mine.iter().zip(theirs).all(|(a, b)| a.0 == b.0 && is_close(a.1, b.1))
        };
        self.has_same_bounds(other)
            && is_close(self.count, other.count)
            && is_close(self.sum, other.sum)
            && is_close(self.zero_count, other.zero_count)
            && are_close(&self.positive, &other.positive)
            && are_close(&self.negative, &other.negative)
    }

    /// A histogram with the same bounds and without observations.
    #[must_use]
    pub fn emptied(&self) -> Self {
        let schema = self.schema;
        let zero_threshold = self.zero_threshold;
        let custom_bounds = self.custom_bounds.clone();
        NativeHistogram { schema, zero_threshold, custom_bounds, ..Self::default() }
    }

    fn has_same_bounds(&self, other: &NativeHistogram) -> bool {
        (self.schema, self.zero_threshold) == (other.schema, other.zero_threshold)
            && self.custom_bounds == other.custom_bounds
    }

    /// An empty histogram with the lowest schema, the widest zero bucket, and the custom bounds
    /// that all terms have.
    fn with_common_buckets(terms: &[(&NativeHistogram, f64)]) -> Result<Self, MixedSchemas> {
        let mut common = terms.first().map(|(first, _)| first.emptied()).unwrap_or_default();
        for (term, _) in terms {
            if term.has_custom_bounds() != common.has_custom_bounds() {
                return Err(MixedSchemas);
            }
            common.schema = common.schema.min(term.schema);
            common.zero_threshold = common.zero_threshold.max(term.zero_threshold);
            if term.custom_bounds != common.custom_bounds {
                common.custom_bounds.retain(|bound| {
                    term.custom_bounds.get(term.custom_index(*bound)) == Some(bound)
                });
            }
        }
        // The zero bucket must not end inside a bucket that has observations. Bounds of all schemas
        // are aligned, so it can grow only once for each schema.
        while let Some(wider) =
            terms.iter().find_map(|(term, _)| term.end_of_bucket_around(common.zero_threshold))
        {
            common.zero_threshold = wider;
        }
        Ok(common)
    }

    /// The upper bound of a bucket that a zero bucket with this threshold would cover only in part.
    fn end_of_bucket_around(&self, threshold: f64) -> Option<f64> {
        if threshold == self.zero_threshold {
            return None;
        }
        [&self.positive, &self.negative].into_iter().find_map(|buckets| {
            let (index, _) = buckets
                .get(buckets.partition_point(|(index, _)| self.upper_bound(*index) <= threshold))?;
            (self.upper_bound(index - 1) < threshold).then(|| self.upper_bound(*index))
        })
    }

    /// The index of the bucket that contains a bucket of `term`. `None` stands for the zero bucket.
    fn index_for(&self, term: &NativeHistogram, index: i32) -> Option<i32> {
        if self.has_custom_bounds() {
            return Some(self.custom_index(term.upper_bound(index)) as i32);
        }
        let is_zero = self.zero_threshold > term.zero_threshold
            && term.upper_bound(index) <= self.zero_threshold;
        if is_zero { None } else { Some(wider_index(index, term.schema - self.schema)) }
    }

    fn custom_index(&self, value: f64) -> usize {
        self.custom_bounds.partition_point(|bound| *bound < value)
    }
}

fn total(numbers: impl Iterator<Item = f64>) -> f64 {
    let mut sum = Sum::default();
    for number in numbers {
        sum.add(number);
    }
    sum.total()
}

fn has_fallen(earlier: &[(i32, f64)], mut later: &[(i32, f64)]) -> bool {
    earlier.iter().any(|(index, count)| {
        later = &later[later.iter().take_while(|(other, _)| other < index).count()..];
        let now =
            later.first().filter(|(other, _)| other == index).map_or(0.0, |(_, count)| *count);
        now.partial_cmp(count) == Some(Ordering::Less)
    })
}
