//! Quantiles, fractions and the variance of one native histogram, as Prometheus estimates them.
//!
//! In an exponential bucket, the logarithms of the observations are taken to be spread evenly. In
//! the zero bucket and between custom bounds, the observations themselves are.

use tributary_model::{HistogramBucket, NativeHistogram, compensated_add};

/// An estimated value and, if some observations were NaN, the text for an annotation that says how
/// they affect it. Such observations are in the histogram's count, but in no bucket.
pub(crate) type Estimate = (f64, Option<&'static str>);

pub(crate) fn quantile(q: f64, histogram: &NativeHistogram) -> Estimate {
    let NativeHistogram { count: total, sum, .. } = *histogram;
    if !(0.0..=1.0).contains(&q) || total == 0.0 {
        return (
            if q < 0.0 {
                f64::NEG_INFINITY
            } else if q > 1.0 {
                f64::INFINITY
            } else {
                f64::NAN
            },
            None,
        );
    }
    // The search begins at the nearer end, unless the NaN observations make the upper one unknown.
    let from_below = q < 0.5 || sum.is_nan();
    let rank = if from_below { q } else { 1.0 - q } * total;
    let mut passed = 0.0;
    let mut buckets = histogram.buckets();
    let mut bucket = HistogramBucket { lower: 0.0, upper: 0.0, count: 0.0 };
    while let Some(next) = if from_below { buckets.next() } else { buckets.next_back() } {
        bucket = next;
        passed += next.count;
        if passed >= rank {
            break;
        }
    }
    if !histogram.has_custom_bounds() {
        bucket = narrowed(bucket, histogram);
    } else if bucket.lower == f64::NEG_INFINITY && bucket.upper > 0.0 {
        bucket.lower = 0.0;
    } else if bucket.lower.is_infinite() || bucket.upper.is_infinite() {
        return (if bucket.lower.is_infinite() { bucket.upper } else { bucket.lower }, None);
    }
    let passed = passed.min(total);
    if passed < rank {
        return if sum.is_nan() { (f64::NAN, Some("result is NaN")) } else { (bucket.upper, None) };
    }
    let share =
        if from_below { rank - (passed - bucket.count) } else { passed - rank } / bucket.count;
    let HistogramBucket { lower, upper, .. } = bucket;
    let value = if is_linear(bucket, histogram) {
        lower + (upper - lower) * share
    } else {
        let [from, to] = [lower, upper].map(|bound| bound.abs().log2());
        (from + (to - from) * share).exp2().copysign(lower)
    };
    (value, (without_nan(histogram) < total).then_some("result is skewed higher"))
}

/// The share of the observations between two values.
pub(crate) fn fraction(lower: f64, upper: f64, histogram: &NativeHistogram) -> Estimate {
    if histogram.count == 0.0 || lower.is_nan() || upper.is_nan() {
        return (f64::NAN, None);
    }
    if lower >= upper {
        return (0.0, None);
    }
    let total = without_nan(histogram);
    let rank = |value: f64| {
        let mut below = 0.0;
        for bucket in histogram.buckets().map(|bucket| narrowed(bucket, histogram)) {
            if value <= bucket.lower {
                return total.min(below);
            }
            if value < bucket.upper {
                return total.min(below + bucket.count * share_below(value, bucket, histogram));
            }
            below += bucket.count;
        }
        total
    };
    (
        (rank(upper) - rank(lower)) / histogram.count,
        (total < histogram.count).then_some("which are excluded from all fractions"),
    )
}

/// Estimates the variance of a histogram's observations. All observations of a bucket are taken to
/// be at its middle.
pub(crate) fn variance(histogram: &NativeHistogram) -> f64 {
    let mean = histogram.sum / histogram.count;
    let mut squares = 0.0;
    let mut rest = 0.0;
    for bucket in histogram.buckets() {
        let distance = middle(bucket, is_linear(bucket, histogram)) - mean;
        (squares, rest) = compensated_add(bucket.count * distance * distance, squares, rest);
    }
    (squares + rest) / histogram.count
}

/// The share of a bucket's observations that are below a value inside it. Those of a bucket without
/// an end are all at infinity.
pub(super) fn share_below(value: f64, bucket: HistogramBucket, histogram: &NativeHistogram) -> f64 {
    match (bucket.lower, bucket.upper) {
        (f64::NEG_INFINITY, _) => 1.0,
        (lower, upper) if is_linear(bucket, histogram) => (value - lower) / (upper - lower),
        (lower, upper) => {
            let [lower, value, upper] = [lower, value, upper].map(|number| number.abs().log2());
            (value - lower) / (upper - lower)
        }
    }
}

pub(super) fn middle(
    HistogramBucket { lower, upper, .. }: HistogramBucket,
    is_linear: bool,
) -> f64 {
    if is_linear { (lower + upper) / 2.0 } else { (lower * upper).sqrt().copysign(lower) }
}

pub(super) fn is_linear(bucket: HistogramBucket, histogram: &NativeHistogram) -> bool {
    histogram.has_custom_bounds() || (bucket.lower <= 0.0 && bucket.upper >= 0.0)
}

/// Narrows the bucket around zero to its positive or negative half, if all other observations of
/// the histogram are on that side of zero. Any other bucket is returned unchanged.
pub(super) fn narrowed(
    mut bucket: HistogramBucket,
    histogram: &NativeHistogram,
) -> HistogramBucket {
    if bucket.lower <= 0.0 && bucket.upper >= 0.0 {
        match (histogram.negative.is_empty(), histogram.positive.is_empty()) {
            (true, false) => bucket.lower = 0.0,
            (false, true) => bucket.upper = 0.0,
            _ => {}
        }
    }
    bucket
}

fn without_nan(histogram: &NativeHistogram) -> f64 {
    if histogram.sum.is_nan() {
        histogram.buckets().map(|bucket| bucket.count).sum()
    } else {
        histogram.count
    }
}
