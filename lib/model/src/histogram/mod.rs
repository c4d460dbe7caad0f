//! Native histograms: one sample that has all buckets of a distribution.
//!
//! The **schema** says where the buckets are. With schema 3, bucket `i` ends at 2^(i/8), so eight
//! buckets make a doubling. Each lower schema merges two neighbours. Values near zero are in the
//! **zero bucket**, and negative values have mirrored buckets. A histogram can have **custom
//! bounds** instead, like a classic one.

mod arithmetic;
mod bucket_sums;
mod fields;
#[cfg(test)]
mod histogram_test;
mod parts;
mod text;

use thiserror::Error;

pub use self::arithmetic::MixedSchemas;
pub use self::parts::HistogramPart;
use crate::limits::{Limit, LimitExceeded};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NativeHistogram {
    /// True if the histogram's numbers can fall. Otherwise a lower number means that the counter
    /// was reset.
    pub is_gauge: bool,
    pub schema: i32,
    pub count: f64,
    pub sum: f64,
    /// The greatest magnitude of the values that count in the zero bucket.
    pub zero_threshold: f64,
    pub zero_count: f64,
    /// The positive buckets that are not empty, each as its index and its count. The indexes
    /// ascend.
    pub positive: Vec<(i32, f64)>,
    /// The negative buckets that are not empty, each as its index and its count. The indexes
    /// ascend.
    pub negative: Vec<(i32, f64)>,
    /// With [`NativeHistogram::CUSTOM_SCHEMA`], the upper bounds of all positive buckets but the
    /// last.
    pub custom_bounds: Vec<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HistogramBucket {
    pub lower: f64,
    pub upper: f64,
    pub count: f64,
}

/// Why a histogram is not stored.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum InvalidHistogram {
    #[error("a native histogram is invalid: {0}")]
    Invalid(&'static str),
    #[error(transparent)]
    TooLarge(#[from] LimitExceeded),
}

const MIN_SCHEMA: i32 = -4;
const MAX_SCHEMA: i32 = 8;
/// The highest schema that senders may use. Finer ones than [`MAX_SCHEMA`] are reduced to that.
const MAX_SENT_SCHEMA: i32 = 52;
/// The greatest magnitude of a bucket index. No float is in a bucket beyond it.
const MAX_INDEX: i32 = 1100 << MAX_SCHEMA;

impl NativeHistogram {
    pub const CUSTOM_SCHEMA: i32 = -53;

    pub fn has_custom_bounds(&self) -> bool {
        self.schema == Self::CUSTOM_SCHEMA
    }

    /// Checks a histogram from a client, and lowers its resolution until it has no more buckets
    /// than the limit allows.
    pub fn normalized(mut self) -> Result<Self, InvalidHistogram> {
        let invalid = |problem| Err(InvalidHistogram::Invalid(problem));
        if !self.has_custom_bounds() && !(MIN_SCHEMA..=MAX_SENT_SCHEMA).contains(&self.schema) {
            return invalid("its schema is not supported");
        }
        self.remove_empty_buckets();
        let is_too_fine = |histogram: &Self| {
            histogram.schema > MAX_SCHEMA
                || Limit::HISTOGRAM_BUCKETS.check(histogram.len()).is_err()
        };
        while self.schema > MIN_SCHEMA && is_too_fine(&self) {
            self.halve_resolution();
        }
        Limit::HISTOGRAM_BUCKETS.check(self.len().max(self.custom_bounds.len()))?;
        let counts = self.positive.iter().chain(&self.negative).map(|(_, count)| *count);
        if counts.chain([self.count, self.zero_count]).any(|count| count < 0.0) {
            return invalid("a count is negative");
        }
        self.check_buckets().map_err(InvalidHistogram::Invalid)?;
        Ok(self)
    }

    /// The memory that the histogram takes, in bytes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + self.len() * size_of::<(i32, f64)>()
            + size_of_val(&self.custom_bounds[..])
    }

    /// All buckets that are not empty, from the lowest values to the highest.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = HistogramBucket> + Clone {
        let zero = self.zero_threshold;
        let negative = self.negative.iter().rev().map(move |&(index, count)| {
            let (lower, upper) = self.bounds(index);
            HistogramBucket { lower: -upper, upper: -lower, count }
        });
        let around_zero = HistogramBucket { lower: -zero, upper: zero, count: self.zero_count };
        let positive = self.positive.iter().map(move |&(index, count)| {
            let (lower, upper) = self.bounds(index);
            HistogramBucket { lower, upper, count }
        });
        negative.chain((self.zero_count != 0.0).then_some(around_zero)).chain(positive)
    }

    /// The lower and the upper bound of a positive bucket.
    pub fn bounds(&self, index: i32) -> (f64, f64) {
        let lower = self.upper_bound(index - 1);
        let upper = self.upper_bound(index);
        let overlaps_zero_bucket = lower > 0.0 && lower < self.zero_threshold;
        (if overlaps_zero_bucket { self.zero_threshold } else { lower }, upper)
    }

    /// Whether a bucket includes its lower bound, and whether it includes its upper bound.
    pub fn includes_bounds(&self, bucket: &HistogramBucket) -> (bool, bool) {
        if self.has_custom_bounds() {
            return (bucket.lower == f64::NEG_INFINITY, true);
        }
        let is_zero_bucket = bucket.lower == -bucket.upper;
        (is_zero_bucket || bucket.lower < 0.0, is_zero_bucket || bucket.upper > 0.0)
    }

    pub fn remove_empty_buckets(&mut self) {
        self.positive.retain(|(_, count)| *count != 0.0);
        self.negative.retain(|(_, count)| *count != 0.0);
    }

    /// Merges each two neighbouring buckets of an exponential histogram.
    fn halve_resolution(&mut self) {
        self.schema -= 1;
        for buckets in [&mut self.positive, &mut self.negative] {
            for (index, _) in buckets.iter_mut() {
                *index = wider_index(*index, 1);
            }
            buckets.dedup_by(|next, kept| {
                kept.1 += if next.0 == kept.0 { next.1 } else { 0.0 };
                next.0 == kept.0
            });
        }
    }

    fn len(&self) -> usize {
        self.positive.len() + self.negative.len()
    }

    fn upper_bound(&self, index: i32) -> f64 {
        if self.has_custom_bounds() {
            let Ok(index) = usize::try_from(index) else { return f64::NEG_INFINITY };
            return self.custom_bounds.get(index).copied().unwrap_or(f64::INFINITY);
        }
        let power = f64::from(index) / 2f64.powi(self.schema);
        // Only the bucket after the largest float has the infinite observations.
        if power == 1024.0 {
            f64::MAX
        } else {
            (power - power.floor()).exp2() * power.floor().exp2()
        }
    }

    /// Checks the invariants that all computations rely on: a supported schema, and bounds and
    /// bucket indexes that are in order and in range.
    fn check_buckets(&self) -> Result<(), &'static str> {
        let require = |holds: bool, problem| if holds { Ok(()) } else { Err(problem) };
        let indexes = if self.has_custom_bounds() {
            let bounds = &self.custom_bounds;
            let ascend = bounds.is_sorted_by(|a, b| a < b)
                && bounds.iter().all(|bound| *bound < f64::INFINITY);
            require(ascend, "its custom bounds do not ascend")?;
            let has_others =
                self.zero_count != 0.0 || self.zero_threshold != 0.0 || !self.negative.is_empty();
            require(!has_others, "it has custom bounds, and a zero bucket or negative buckets")?;
            0..=bounds.len() as i32
        } else {
            require(
                (MIN_SCHEMA..=MAX_SCHEMA).contains(&self.schema),
                "its schema is not supported",
            )?;
            require(self.custom_bounds.is_empty(), "it has custom bounds, and another schema")?;
            require(self.zero_threshold >= 0.0, "its zero threshold is negative")?;
            -MAX_INDEX..=MAX_INDEX
        };
        let is_valid = |buckets: &[(i32, f64)]| {
            buckets.is_sorted_by(|a, b| a.0 < b.0)
                && buckets.iter().all(|(index, _)| indexes.contains(index))
        };
        require(
            is_valid(&self.positive) && is_valid(&self.negative),
            "its buckets are out of order or out of range",
        )
    }
}

/// The index of the bucket that contains this one, in a schema that is lower by `steps`.
fn wider_index(index: i32, steps: i32) -> i32 {
    (((i64::from(index) - 1) >> steps) + 1) as i32
}
