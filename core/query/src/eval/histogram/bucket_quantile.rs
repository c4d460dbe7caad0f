//! Computes a quantile of one classic histogram at one evaluation time, or the fraction between two
//! values.
//!
//! This follows Prometheus's `BucketQuantile`: observations are assumed to be spread evenly within
//! a bucket; the lowest bucket starts at zero if its bound is positive; for the last bucket, the
//! greatest finite bound is returned.

/// The relative difference below which two counts are treated as equal. Counts may be sums of
/// floats.
const SMALL_DIFFERENCE: f64 = 1e-12;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Bucket {
    pub(crate) upper: f64,
    /// The number of observations up to the bound.
    pub(crate) count: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Quantile {
    pub(crate) value: f64,
    /// Whether a count was less than that of a lower bucket, and had to be raised.
    pub(crate) forced_monotonic: bool,
}

/// Computes the quantile `q`. The buckets must be sorted by their bounds; they are modified.
pub(crate) fn bucket_quantile(q: f64, buckets: &mut Vec<Bucket>) -> Quantile {
    let plain = |value| Quantile { value, forced_monotonic: false };
    if q.is_nan() {
        return plain(f64::NAN);
    }
    if q < 0.0 {
        return plain(f64::NEG_INFINITY);
    }
    if q > 1.0 {
        return plain(f64::INFINITY);
    }
    if buckets.last().is_none_or(|last| last.upper != f64::INFINITY) {
        return plain(f64::NAN);
    }
    merge_equal(buckets);
    let forced_monotonic = make_monotonic(buckets);
    Quantile { value: interpolated(q, buckets), forced_monotonic }
}

/// Merges buckets with equal bounds, such as 1 and 1.0.
fn merge_equal(buckets: &mut Vec<Bucket>) {
    buckets.dedup_by(|next, kept| {
        let same = next.upper == kept.upper;
        kept.count += if same { next.count } else { 0.0 };
        same
    });
}

/// Computes the fraction of observations between two values. The buckets must be sorted by their
/// bounds; they are modified.
pub(crate) fn bucket_fraction(lower: f64, upper: f64, buckets: &mut Vec<Bucket>) -> f64 {
    merge_equal(buckets);
    let Some(last) = buckets.last().filter(|last| last.upper == f64::INFINITY) else {
        return f64::NAN;
    };
    if last.count == 0.0 || lower.is_nan() || upper.is_nan() {
        return f64::NAN;
    }
    if lower >= upper {
        return 0.0;
    }
    (rank(upper, buckets) - rank(lower, buckets)) / last.count
}

/// The estimated number of observations up to a value.
fn rank(value: f64, buckets: &[Bucket]) -> f64 {
    let starts_at_zero = buckets.first().is_some_and(|first| first.upper > 0.0);
    let mut below = if starts_at_zero { 0.0 } else { f64::NEG_INFINITY };
    let mut count = 0.0;
    for bucket in buckets {
        if value <= below {
            break;
        }
        if value < bucket.upper {
            // Nothing is known of how observations are spread in a bucket without an end.
            return match (below, bucket.upper) {
                (f64::NEG_INFINITY, _) => bucket.count,
                (_, f64::INFINITY) => count,
                _ => count + (bucket.count - count) * (value - below) / (bucket.upper - below),
            };
        }
        below = bucket.upper;
        count = bucket.count;
    }
    count
}

fn interpolated(q: f64, buckets: &[Bucket]) -> f64 {
    let [below @ .., last] = buckets else {
        return f64::NAN;
    };
    let Some(highest) = below.last() else {
        return f64::NAN;
    };
    if last.count == 0.0 {
        return f64::NAN;
    }
    let rank = q * last.count;
    // A count can be NaN, which reaches no rank.
    let reaches = |bucket: &Bucket| bucket.count >= rank;
    let at = below.partition_point(|bucket| !reaches(bucket));
    let Some(bucket) = below.get(at) else {
        return highest.upper;
    };
    match at.checked_sub(1).map(|before| below[before]) {
        None if bucket.upper <= 0.0 => bucket.upper,
        None => bucket.upper * (rank / bucket.count),
        Some(before) => {
            let share = (rank - before.count) / (bucket.count - before.count);
            before.upper + (bucket.upper - before.upper) * share
        }
    }
}

/// Raises counts that are less than a lower bucket's. Returns whether a difference was large enough
/// for an annotation.
fn make_monotonic(buckets: &mut [Bucket]) -> bool {
    let mut forced = false;
    let Some((first, rest)) = buckets.split_first_mut() else {
        return forced;
    };
    let mut greatest = first.count;
    for bucket in rest {
        if bucket.count == greatest {
            continue;
        }
        if nearly_equal(greatest, bucket.count) {
            bucket.count = greatest;
        } else if bucket.count < greatest {
            bucket.count = greatest;
            forced = true;
        } else {
            greatest = bucket.count;
        }
    }
    forced
}

fn nearly_equal(a: f64, b: f64) -> bool {
    if a.is_nan() && b.is_nan() || a == b {
        return true;
    }
    let sum = a.abs() + b.abs();
    let difference = (a - b).abs();
    if a == 0.0 || b == 0.0 || sum < f64::MIN_POSITIVE {
        return difference < SMALL_DIFFERENCE * f64::MIN_POSITIVE;
    }
    // Most counts differ by far more, so the division is only done for those near the limit.
    difference < 2.0 * SMALL_DIFFERENCE * sum && difference / sum.min(f64::MAX) < SMALL_DIFFERENCE
}

#[cfg(test)]
mod tests {
    use super::*;

    const INF: f64 = f64::INFINITY;

    fn quantile(q: f64, buckets: &[(f64, f64)]) -> Quantile {
        let mut buckets =
            buckets.iter().map(|&(upper, count)| Bucket { upper, count }).collect::<Vec<_>>();
        bucket_quantile(q, &mut buckets)
    }

    fn value(q: f64, buckets: &[(f64, f64)]) -> f64 {
        quantile(q, buckets).value
    }

    #[test]
    fn ranks_are_interpolated_within_their_bucket() {
        let buckets = [(1.0, 10.0), (2.0, 20.0), (INF, 20.0)];
        assert_eq!(value(0.25, &buckets), 0.5);
        assert_eq!(value(0.75, &buckets), 1.5);
        assert_eq!(value(1.0, &buckets), 2.0);
        assert_eq!(value(0.5, &[(-1.0, 10.0), (INF, 10.0)]), -1.0);
    }

    #[test]
    fn ranks_above_the_greatest_bound_return_that_bound() {
        assert_eq!(value(0.9, &[(1.0, 1.0), (2.0, 2.0), (INF, 10.0)]), 2.0);
    }

    #[test]
    fn quantiles_outside_of_zero_to_one_are_infinite() {
        let buckets = [(1.0, 1.0), (INF, 2.0)];
        assert_eq!(value(-0.1, &buckets), -INF);
        assert_eq!(value(1.1, &buckets), INF);
        assert!(value(f64::NAN, &buckets).is_nan());
    }

    #[test]
    fn histograms_without_observations_or_without_infinity_have_none() {
        assert!(value(0.5, &[(1.0, 0.0), (INF, 0.0)]).is_nan());
        assert!(value(0.5, &[(1.0, 1.0), (2.0, 2.0)]).is_nan());
        assert!(value(0.5, &[(INF, 2.0)]).is_nan());
        assert!(value(0.5, &[]).is_nan());
        assert!(value(0.5, &[(1.0, f64::NAN), (INF, f64::NAN)]) == 1.0);
    }

    #[test]
    fn decreasing_counts_are_raised_and_reported_unless_tiny() {
        let fell = quantile(0.5, &[(1.0, 10.0), (2.0, 8.0), (INF, 20.0)]);
        assert_eq!(fell, Quantile { value: 1.0, forced_monotonic: true });
        let tiny = quantile(0.5, &[(1.0, 10.0), (2.0, 10.0 - 1e-14), (INF, 20.0)]);
        assert_eq!(tiny, Quantile { value: 1.0, forced_monotonic: false });
    }

    #[test]
    fn fractions_are_those_that_prometheus_computes() {
        let fraction = |lower, upper, buckets: &[(f64, f64)]| {
            let buckets = buckets.iter().map(|&(upper, count)| Bucket { upper, count });
            bucket_fraction(lower, upper, &mut buckets.collect())
        };
        let buckets = [(2.0, 10.0), (4.0, 15.0), (INF, 20.0)];
        assert_eq!(fraction(-1.0, 1.0, &buckets), 0.25);
        assert_eq!(fraction(1.0, 3.0, &buckets), 0.375);
        assert_eq!(fraction(1.0, 100.0, &buckets), 0.5);
        assert_eq!(fraction(-INF, INF, &buckets), 1.0);
        assert_eq!(fraction(3.0, 2.0, &buckets), 0.0);
        assert_eq!(fraction(-5.0, 5.0, &[(-1.0, 10.0), (INF, 20.0)]), 0.0);
        assert!(fraction(0.0, 1.0, &[(INF, 0.0)]).is_nan() && fraction(0.0, 1.0, &[]).is_nan());
    }

    #[test]
    fn buckets_with_equal_bounds_are_added_up() {
        let buckets = [(1.0, 5.0), (1.0, 5.0), (2.0, 20.0), (INF, 20.0)];
        assert_eq!(value(0.25, &buckets), 0.5);
    }
}
