//! The message for a native histogram, which is the same in all versions.
//!
//! Its counts are either all integers, whose buckets are differences from the one before, or all
//! floats. **Spans** say which buckets these are.

use prost::Message;
use tributary_model::{InvalidHistogram, NativeHistogram, Point, SampleValue};
use tributary_time::Timestamp;

#[derive(Message)]
pub struct Histogram {
    #[prost(uint64, optional, tag = "1")]
    count_int: Option<u64>,
    #[prost(double, optional, tag = "2")]
    count_float: Option<f64>,
    #[prost(double, tag = "3")]
    sum: f64,
    #[prost(sint32, tag = "4")]
    schema: i32,
    #[prost(double, tag = "5")]
    zero_threshold: f64,
    #[prost(uint64, optional, tag = "6")]
    zero_count_int: Option<u64>,
    #[prost(double, optional, tag = "7")]
    zero_count_float: Option<f64>,
    #[prost(message, repeated, tag = "8")]
    negative_spans: Vec<Span>,
    #[prost(sint64, repeated, tag = "9")]
    negative_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "10")]
    negative_counts: Vec<f64>,
    #[prost(message, repeated, tag = "11")]
    positive_spans: Vec<Span>,
    #[prost(sint64, repeated, tag = "12")]
    positive_deltas: Vec<i64>,
    #[prost(double, repeated, tag = "13")]
    positive_counts: Vec<f64>,
    #[prost(int32, tag = "14")]
    reset_hint: i32,
    #[prost(int64, tag = "15")]
    time_ms: i64,
    #[prost(double, repeated, tag = "16")]
    custom_values: Vec<f64>,
}

/// Consecutive buckets, after a gap of `offset` buckets.
#[derive(Message)]
struct Span {
    #[prost(sint32, tag = "1")]
    offset: i32,
    #[prost(uint32, tag = "2")]
    length: u32,
}

/// The positive or the negative buckets of a histogram, as the message has them. Integer counts are
/// in `deltas`, and float counts in `counts`.
struct EncodedBuckets {
    spans: Vec<Span>,
    deltas: Vec<i64>,
    counts: Vec<f64>,
}

/// The `reset_hint` that marks a gauge histogram. Other hints are not kept: like Prometheus,
/// queries find resets by comparing samples.
const GAUGE: i32 = 3;
const MAX_EXACT: f64 = (1u64 << 53) as f64;

impl Histogram {
    pub(crate) fn new(time: Timestamp, histogram: &NativeHistogram) -> Self {
        let NativeHistogram { schema, count, sum, zero_threshold, zero_count, .. } = *histogram;
        let counts = || histogram.buckets().map(|bucket| bucket.count);
        // Receivers reject integers that do not add up to the count.
        let has_integers = counts()
            .all(|count| (0.0..MAX_EXACT).contains(&count) && count.fract() == 0.0)
            && counts().sum::<f64>() == count;
        let negative = EncodedBuckets::new(&histogram.negative, has_integers);
        let positive = EncodedBuckets::new(&histogram.positive, has_integers);
        Histogram {
            count_int: has_integers.then_some(count as u64),
            count_float: (!has_integers).then_some(count),
            sum,
            schema,
            zero_threshold,
            zero_count_int: has_integers.then_some(zero_count as u64),
            zero_count_float: (!has_integers).then_some(zero_count),
            negative_spans: negative.spans,
            negative_deltas: negative.deltas,
            negative_counts: negative.counts,
            positive_spans: positive.spans,
            positive_deltas: positive.deltas,
            positive_counts: positive.counts,
            reset_hint: if histogram.is_gauge { GAUGE } else { 0 },
            time_ms: time.as_ms(),
            custom_values: histogram.custom_bounds.clone(),
        }
    }

    /// Checks that integer buckets add up to the count, as Prometheus does. Observations of NaN are
    /// in no bucket, and make the sum NaN.
    pub fn check_count(&self) -> Result<(), InvalidHistogram> {
        let Some(count) = self.count_int else { return Ok(()) };
        let mut in_buckets = i128::from(self.zero_count_int.unwrap_or(0));
        for deltas in [&self.positive_deltas, &self.negative_deltas] {
            let mut bucket = 0;
            for delta in deltas {
                bucket += i128::from(*delta);
                in_buckets += bucket;
            }
        }
        let is_stale = self.sum.to_bits() == SampleValue::STALE_BITS;
        let count = i128::from(count);
        if is_stale || in_buckets == count || (self.sum.is_nan() && in_buckets < count) {
            return Ok(());
        }
        Err(InvalidHistogram::Invalid("its buckets do not add up to its count"))
    }

    /// Checks the histogram, and returns it as a sample within the limits.
    pub fn into_point(self) -> Result<Point, InvalidHistogram> {
        let time = Timestamp::from_ms(self.time_ms);
        if self.sum.to_bits() == SampleValue::STALE_BITS {
            return Ok((time, SampleValue::STALE));
        }
        let histogram = NativeHistogram {
            is_gauge: self.reset_hint == GAUGE,
            schema: self.schema,
            count: self.count_float.unwrap_or(self.count_int.unwrap_or(0) as f64),
            sum: self.sum,
            zero_threshold: self.zero_threshold,
            zero_count: self.zero_count_float.unwrap_or(self.zero_count_int.unwrap_or(0) as f64),
            positive: buckets(&self.positive_spans, &self.positive_deltas, self.positive_counts)?,
            negative: buckets(&self.negative_spans, &self.negative_deltas, self.negative_counts)?,
            custom_bounds: self.custom_values,
        };
        Ok((time, (&histogram.normalized()?).into()))
    }
}

impl EncodedBuckets {
    fn new(buckets: &[(i32, f64)], has_integers: bool) -> Self {
        let spans = spans(buckets);
        if !has_integers {
            let counts = buckets.iter().map(|(_, count)| *count).collect();
            return EncodedBuckets { spans, deltas: Vec::new(), counts };
        }
        let mut deltas = Vec::with_capacity(buckets.len());
        let mut previous = 0;
        for &(_, count) in buckets {
            deltas.push(count as i64 - previous);
            previous = count as i64;
        }
        EncodedBuckets { spans, deltas, counts: Vec::new() }
    }
}

fn spans(buckets: &[(i32, f64)]) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut next = 0;
    for consecutive in buckets.chunk_by(|a, b| a.0 + 1 == b.0) {
        let first = consecutive[0].0;
        spans.push(Span { offset: first - next, length: consecutive.len() as u32 });
        next = first + consecutive.len() as i32;
    }
    spans
}

fn buckets(
    spans: &[Span],
    deltas: &[i64],
    mut counts: Vec<f64>,
) -> Result<Vec<(i32, f64)>, InvalidHistogram> {
    let mut count = 0i64;
    for delta in deltas {
        count = count.saturating_add(*delta);
        counts.push(count as f64);
    }
    if spans.iter().map(|span| u64::from(span.length)).sum::<u64>() != counts.len() as u64 {
        return Err(InvalidHistogram::Invalid(
            "its spans and its counts have different numbers of buckets",
        ));
    }
    let mut next = 0i64;
    let indexes = spans.iter().flat_map(|span| {
        let first = next + i64::from(span.offset);
        next = first + i64::from(span.length);
        first..next
    });
    let buckets: Option<_> = indexes
        .zip(counts)
        .map(|(index, count)| Some((i32::try_from(index).ok()?, count)))
        .collect();
    buckets.ok_or(InvalidHistogram::Invalid("its buckets are out of range"))
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn spans_that_promise_billions_of_buckets_are_refused() {
        let positive_spans = vec![Span { offset: 0, length: u32::MAX }];
        assert!(
            Histogram { positive_spans, positive_deltas: vec![1], ..Histogram::default() }
                .into_point()
                .is_err()
        );
    }

    #[test]
    fn integer_buckets_add_up_to_the_count_unless_nan_was_observed() {
        let is_valid = |count, sum| {
            let histogram = Histogram {
                count_int: Some(count),
                sum,
                zero_count_int: Some(1),
                positive_deltas: vec![2, 1],
                negative_deltas: vec![4],
                ..Histogram::default()
            };
            histogram.check_count().is_ok()
        };
        assert_eq!([9, 10, 11].map(|count| is_valid(count, 1.0)), [false, true, false]);
        assert_eq!([9, 10, 11].map(|count| is_valid(count, f64::NAN)), [false, true, true]);
    }

    proptest! {
        #[test]
        fn histograms_of_integers_and_of_floats_survive_the_message(
            buckets in btree_map(-30..30i32, 1..100u32, 0..20), unit in prop_oneof![Just(1.0), Just(0.25)], is_gauge: bool,
        ) {
            let positive: Vec<_> = buckets
                .into_iter()
                .map(|(index, count)| (index, f64::from(count) * unit))
                .collect();
            let count = positive.iter().map(|(_, count)| 2.0 * count).sum::<f64>() + 1.0;
            let negative = positive.clone();
            let histogram = NativeHistogram { is_gauge, schema: 2, count, zero_count: 1.0, positive, negative, ..Default::default() };
            let time = Timestamp::from_ms(7);
            let sent = Histogram::decode(&*Histogram::new(time, &histogram).encode_to_vec()).unwrap();
            prop_assert!(unit < 1.0 || sent.count_int.is_some());
            prop_assert_eq!(sent.into_point(), Ok((time, (&histogram).into())));
        }
    }
}
