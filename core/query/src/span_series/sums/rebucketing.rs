//! Converts fine buckets to those of a layout with other bounds, so that they can be added.

use tributary_model::{Layout, SPAN_WEIGHT};

/// For each fine bucket of the source, those of the target that it overlaps, each with the share of
/// it that lies up to their end, in 1/1024.
pub(super) struct Rebucketing(Vec<Vec<(u16, u64)>>);

impl Rebucketing {
    /// Divides each fine bucket of `source` by the bounds of `target`, in proportion to the
    /// logarithms. Returns `None` if both have the same buckets.
    pub(super) fn between(source: &Layout, target: &Layout) -> Option<Self> {
        if source.bounds_ns() == target.bounds_ns() {
            return None;
        }
        let lowers = [0].into_iter().chain(source.fine_bounds_ns().iter().copied());
        let uppers = source.fine_bounds_ns().iter().copied().chain([u64::MAX]);
        let parts = |(bucket, (lower, upper)): (usize, (u64, u64))| {
            let first =
                if bucket == 0 { 0 } else { usize::from(target.bucket(lower.saturating_add(1))) };
            let log = |ns: u64| (ns.max(1) as f64 / lower.max(1) as f64).ln();
            let share = |bucket: usize| match target.fine_bounds_ns().get(bucket) {
                Some(bound) if *bound < upper => log(*bound) / log(upper).max(f64::MIN_POSITIVE),
                _ => 1.0,
            };
            (first..=first.max(target.bucket(upper).into()))
                .map(|bucket| (bucket as u16, (share(bucket) * SPAN_WEIGHT as f64).round() as u64))
                .collect()
        };
        Some(Rebucketing(lowers.zip(uppers).enumerate().map(parts).collect()))
    }

    /// Divides buckets among those of the target. A whole span is divided exactly, so it does not
    /// matter how windows were merged before.
    pub(super) fn convert(&self, buckets: &[(u16, u64)], into: &mut Vec<(u16, u64)>) {
        into.clear();
        for &(bucket, units) in buckets {
            let mut moved = 0;
            for &(target, share) in &self.0[usize::from(bucket)] {
                let up_to_here =
                    (u128::from(units) * u128::from(share) / u128::from(SPAN_WEIGHT)) as u64;
                into.push((target, up_to_here - std::mem::replace(&mut moved, up_to_here)));
            }
        }
    }
}
