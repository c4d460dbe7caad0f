//! Converts fine buckets to those of a layout with other bounds, so that they can be added.

use tributary_model::{Layout, SPAN_WEIGHT};

/// The mapping between the fine buckets of two layouts. For each source bucket, it lists the target
/// buckets that overlap it. Each comes with the cumulative share of the source bucket that lies
/// below its upper bound, in units of 1/1024.
pub(super) struct Rebucketing(Vec<Vec<(u16, u64)>>);

impl Rebucketing {
    /// Splits each fine bucket of `source` at the bounds of `target`, interpolating on a
    /// logarithmic scale. Returns `None` if both have the same buckets.
    pub(super) fn between(source: &Layout, target: &Layout) -> Option<Self> {
        if source.bounds_ns() == target.bounds_ns() {
            return None;
        }
        let lowers = [0u64].into_iter().chain(source.fine_bounds_ns().iter().copied());
        let uppers = source.fine_bounds_ns().iter().copied().chain([u64::MAX]);
        let mut overlaps: Vec<Vec<(u16, u64)>> =
            Vec::with_capacity(source.fine_bounds_ns().len() + 1);
        for (bucket, (lower, upper)) in lowers.zip(uppers).enumerate() {
            let first =
                if bucket == 0 { 0 } else { usize::from(target.bucket(lower.saturating_add(1))) };
            let log = |ns: u64| (ns.max(1) as f64 / lower.max(1) as f64).ln();
            let share = |bucket: usize| match target.fine_bounds_ns().get(bucket) {
                Some(bound) if *bound < upper => log(*bound) / log(upper).max(f64::MIN_POSITIVE),
                _ => 1.0,
            };
            let last = first.max(usize::from(target.bucket(upper)));
            let shares = (first..=last)
                .map(|bucket| (bucket as u16, (share(bucket) * SPAN_WEIGHT as f64).round() as u64));
            overlaps.push(shares.collect());
        }
        Some(Rebucketing(overlaps))
    }

    /// Distributes the counts of source buckets over the target's buckets, and replaces `into` with
    /// the result. A whole span is split without rounding, so the result does not depend on how
    /// windows were merged before.
    pub(super) fn convert(&self, buckets: &[(u16, u64)], into: &mut Vec<(u16, u64)>) {
        into.clear();
        for &(bucket, units) in buckets {
            let mut moved = 0;
            for &(target, share) in &self.0[usize::from(bucket)] {
                let up_to_here =
                    (u128::from(units) * u128::from(share) / u128::from(SPAN_WEIGHT)) as u64;
                into.push((target, up_to_here - moved));
                moved = up_to_here;
            }
        }
    }
}
