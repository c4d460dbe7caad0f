//! The operators `</` and `>/`, which keep the observations of a histogram that are below or above
//! a value.

use tributary_model::{HistogramBucket, NativeHistogram};

use super::estimates::{is_linear, middle, narrowed, share_below};
use crate::plan::KeptSide;

/// Returns a histogram with only the observations on one side of `bound`. If any are removed, the
/// sum is estimated from the buckets that are left.
pub(super) fn trim(histogram: &NativeHistogram, kept: KeptSide, bound: f64) -> NativeHistogram {
    let mut trimmed = histogram.clone();
    let mut has_changed = false;
    let NativeHistogram { negative, zero_count, positive, count: total, sum, .. } = &mut trimmed;
    *total = 0.0;
    *sum = 0.0;
    let zero = (*zero_count != 0.0).then_some(zero_count);
    let counts = negative
        .iter_mut()
        .rev()
        .map(|(_, count)| count)
        .chain(zero)
        .chain(positive.iter_mut().map(|(_, count)| count));
    for (bucket, count) in histogram.buckets().zip(counts) {
        let (share, typical) = kept_part(bucket, histogram, kept, bound);
        has_changed |= share != 1.0;
        *count *= share;
        *total += *count;
        *sum += if share == 0.0 { 0.0 } else { *count * typical };
    }
    trimmed.remove_empty_buckets();
    if has_changed { trimmed } else { histogram.clone() }
}

/// Returns the share of a bucket's observations that remains after trimming at `bound`, and a
/// representative value of them for estimating the histogram's sum.
fn kept_part(
    mut bucket: HistogramBucket,
    histogram: &NativeHistogram,
    kept: KeptSide,
    bound: f64,
) -> (f64, f64) {
    let is_linear = is_linear(bucket, histogram);
    if !histogram.has_custom_bounds() {
        bucket = narrowed(bucket, histogram);
    }
    // Observations that may be anywhere below the bucket's end are not known to be above the bound.
    let is_unknown = bucket.lower == f64::NEG_INFINITY
        && bound.is_finite()
        && (bound < 0.0 || bucket.upper == f64::INFINITY);
    if is_unknown && kept == KeptSide::Above {
        return (0.0, 0.0);
    }
    let is_from_zero =
        bucket.lower == f64::NEG_INFINITY && bucket.upper > 0.0 && bucket.upper.is_finite();
    if is_from_zero {
        bucket.lower = 0.0;
    }
    let below = match bound {
        _ if bound <= bucket.lower => 0.0,
        _ if bound >= bucket.upper => 1.0,
        _ if bucket.upper == f64::INFINITY => 0.0,
        _ => share_below(bound, bucket, histogram),
    };
    let (share, part) = match kept {
        KeptSide::Below => (below, HistogramBucket { upper: bucket.upper.min(bound), ..bucket }),
        KeptSide::Above => {
            (1.0 - below, HistogramBucket { lower: bucket.lower.max(bound), ..bucket })
        }
    };
    let typical = match (part.lower.is_finite(), part.upper.is_finite()) {
        (true, true) => middle(part, is_linear),
        (true, false) => part.lower,
        (false, true) => part.upper,
        (false, false) => 0.0,
    };
    (share, typical)
}
