//! The grid of fine buckets, which is the same for all tenants.
//!
//! It is that of Prometheus's native histograms of schema 3, in seconds: the upper bound of bucket
//! `i` is 2^(i/8) s, so each bound is 9 % above the one before. The grid reaches from 2^-20 s (0.95
//! µs) to 2^17 s (36 hours).

use crate::histogram::NativeHistogram;

/// The number of buckets until the bound has doubled.
const BUCKETS_PER_DOUBLING: usize = 8;
/// The lowest bound of the grid is 2^`FIRST_POWER` seconds, and the highest 2^`LAST_POWER`.
const FIRST_POWER: i32 = -20;
const LAST_POWER: i32 = 17;
const LEN: usize = (LAST_POWER - FIRST_POWER) as usize * BUCKETS_PER_DOUBLING + 1;

/// The inclusive upper bounds of the grid's buckets in nanoseconds, rounded down. They are computed
/// with integers, so that all machines get the same ones.
pub const GRID_NS: [u64; LEN] = {
    const FRACTION_BITS: i32 = 60;
    let one = 1u128 << FRACTION_BITS;
    let growth = (((2 * one * one).isqrt() * one).isqrt() * one).isqrt();
    let mut bounds = [0; LEN];
    let mut factor = one;
    let mut index = 0;
    while index < LEN {
        let power = FIRST_POWER + (index / BUCKETS_PER_DOUBLING) as i32;
        factor = if index % BUCKETS_PER_DOUBLING == 0 { one } else { factor * growth / one };
        bounds[index] = ((factor * 1_000_000_000) >> (FRACTION_BITS - power)) as u64;
        index += 1;
    }
    bounds
};

impl NativeHistogram {
    /// Builds a native histogram of durations in seconds from counts in the grid's buckets. Each
    /// count comes with the position of its bucket, which is the number of the grid's bounds below
    /// it. The positions have to ascend, and position 0 becomes the zero bucket.
    pub fn from_grid(counts: impl Iterator<Item = (usize, f64)>, sum: f64) -> Self {
        let schema = BUCKETS_PER_DOUBLING.ilog2() as i32;
        let zero_threshold = 2f64.powi(FIRST_POWER);
        let mut histogram = NativeHistogram { schema, zero_threshold, sum, ..Self::default() };
        for (below, count) in counts.filter(|(_, count)| *count != 0.0) {
            let index = below as i32 + FIRST_POWER * BUCKETS_PER_DOUBLING as i32;
            histogram.count += count;
            match histogram.positive.last_mut() {
                _ if below == 0 => histogram.zero_count += count,
                Some((last, sum)) if *last == index => *sum += count,
                _ => histogram.positive.push((index, count)),
            }
        }
        histogram
    }
}

/// The upper bound of the bucket that has this index in [`NativeHistogram::from_grid`]. The index
/// has to be from -159 to 136.
pub(crate) fn bound_ns(index: i32) -> u64 {
    GRID_NS[(index - FIRST_POWER * BUCKETS_PER_DOUBLING as i32) as usize]
}

/// The number of a duration's bits, after its highest one, that select an entry of
/// [`BOUNDS_BELOW`]. The durations of an entry differ by at most 6.25 %, so at most one bound lies
/// among them.
const SELECTING_BITS: u32 = 4;

/// A lookup table from the highest bits of a duration to the number of the grid's bounds below the
/// shortest duration with those bits.
static BOUNDS_BELOW: [u16; 64 << SELECTING_BITS] = {
    let mut table = [0; 64 << SELECTING_BITS];
    let mut entry = 0;
    let mut below = 0;
    while entry < table.len() {
        let leading = (1 << SELECTING_BITS) + (entry as u128) % (1 << SELECTING_BITS);
        let shortest = ((leading << (entry >> SELECTING_BITS)) >> SELECTING_BITS) as u64;
        while below < LEN && GRID_NS[below] < shortest {
            below += 1;
        }
        table[entry] = below as u16;
        entry += 1;
    }
    table
};

/// The number of the grid's bounds that are below a duration.
#[inline]
pub(crate) fn bounds_below(duration_ns: u64) -> usize {
    let zeros = (duration_ns | 1).leading_zeros();
    let selecting = duration_ns << zeros << 1 >> (u64::BITS - SELECTING_BITS);
    let entry = ((63 - zeros as usize) << SELECTING_BITS) + selecting as usize;
    let below = usize::from(BOUNDS_BELOW[entry]);
    below + usize::from(GRID_NS.get(below).is_some_and(|bound| *bound < duration_ns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_those_of_native_histograms_of_schema_3() {
        for (index, bound_ns) in (8 * FIRST_POWER..).zip(GRID_NS) {
            let exact_ns = 1e9 * 2f64.powf(f64::from(index) / 8.0);
            assert!((exact_ns - 0.5 - bound_ns as f64).abs() < 0.6, "{index}: {bound_ns}");
        }
        assert_eq!(
            [GRID_NS[0], GRID_NS[160], GRID_NS[LEN - 1]],
            [953, 1_000_000_000, 1_000_000_000 << 17]
        );
    }

    #[test]
    fn the_table_agrees_with_a_search() {
        let powers = (0..64).map(|power| 1 << power);
        for near in GRID_NS.into_iter().chain(powers).chain([u64::MAX - 1]) {
            for ns in [near - 1, near, near + 1] {
                assert_eq!(bounds_below(ns), GRID_NS.partition_point(|bound| *bound < ns), "{ns}");
            }
        }
    }
}
