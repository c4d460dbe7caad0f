//! Sums of durations, encoded as their difference from an estimate: each span is taken to last as long as the middle
//! of its bucket.
//!
//! Sums take about half of a block's space, and the buckets already determine most of their value: the estimate makes
//! the sums of long blocks a tenth smaller. The middle of a bucket is the geometric mean of its bounds. The first
//! bucket uses half of its upper bound instead, and the last one 4/3 of its lower bound. Fitting the middles to each
//! block would save no more space than it takes to store them.

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Layout, SPAN_WEIGHT};

use crate::family::column::{self, SPAN_WEIGHT_SHIFT};

/// The estimated sum of durations of each row, computed from bucket counts that are shifted right by `shift` bits.
/// Overflow is harmless, because the reader and the writer compute the same estimate.
pub(super) struct EstimatedSums {
    us: Vec<u64>,
    shift: u32,
}

impl EstimatedSums {
    /// Estimates the sums of the given rows.
    pub(super) fn of(
        layout: &Layout,
        buckets: &[Vec<u64>],
        rows: Range<usize>,
        shift: u32,
    ) -> Self {
        let mut us = vec![0u64; rows.len()];
        for (bucket, column) in buckets.iter().enumerate() {
            let Some(column) = column.get(rows.clone()) else { continue };
            let middle = middle_us(layout.bounds_ns(), bucket);
            add_products(&mut us, column, shift, middle);
        }
        EstimatedSums { us, shift }
    }

    pub(super) fn write(&self, sums_us: &[u128], w: &mut Writer) {
        let sum_us = |row: usize| sums_us.get(row).copied().unwrap_or_default();
        let difference = |row| sum_us(row).wrapping_sub(self.sum_us(row)) as i128;
        let difference: Vec<i128> = (0..self.us.len()).map(difference).collect();
        let least = difference.iter().min().copied().unwrap_or_default();
        w.varint(((least << 1) ^ (least >> 127)) as u128);
        let above = || difference.iter().map(|difference| difference.wrapping_sub(least) as u128);
        column::write(&above().map(|above| above as u64).collect::<Vec<_>>(), w);
        column::write(&above().map(|above| (above >> u64::BITS) as u64).collect::<Vec<_>>(), w);
    }

    /// Decodes sums and appends them to `to`.
    pub(super) fn read(&self, r: &mut Reader<'_>, to: &mut Vec<u128>) -> Result<(), DecodeError> {
        let raw = r.varint_u128()?;
        let least = (raw >> 1) ^ 0u128.wrapping_sub(raw & 1);
        let rows = self.us.len();
        let (low, high) = (column::read(r, rows)?, column::read(r, rows)?);
        if self.shift == SPAN_WEIGHT_SHIFT && high.is_empty() && low.len() == rows {
            let sums = self.us.iter().zip(&low);
            to.extend(sums.map(|(&us, &above)| {
                u128::from(us).wrapping_add(least).wrapping_add(u128::from(above))
            }));
            return Ok(());
        }
        let word = |column: &[u64], row| u128::from(column.get(row).copied().unwrap_or_default());
        let sum = |row| {
            let above = word(&low, row) | word(&high, row) << u64::BITS;
            self.sum_us(row).wrapping_add(least).wrapping_add(above)
        };
        to.extend((0..rows).map(sum));
        Ok(())
    }

    fn sum_us(&self, row: usize) -> u128 {
        (u128::from(self.us[row]) << self.shift) / u128::from(SPAN_WEIGHT)
    }
}

/// Adds `(units[i] >> shift) * factor` to each `to[i]`, wrapping on overflow. The first loop handles the general case.
/// If `shift` is `SPAN_WEIGHT_SHIFT` and `factor` fits in 32 bits, the second loop multiplies 32-bit numbers instead,
/// which the compiler vectorises. The third loop then adds the products of the upper bits, if any are set.
fn add_products(to: &mut [u64], units: &[u64], shift: u32, factor: u64) {
    if shift != SPAN_WEIGHT_SHIFT || factor > u32::MAX.into() {
        for (to, units) in to.iter_mut().zip(units) {
            *to = to.wrapping_add((units >> shift).wrapping_mul(factor));
        }
        return;
    }
    let mut all = 0;
    for (to, units) in to.iter_mut().zip(units) {
        all |= units;
        let product = u64::from((units >> SPAN_WEIGHT_SHIFT) as u32) * u64::from(factor as u32);
        *to = to.wrapping_add(product);
    }
    if all >> SPAN_WEIGHT_SHIFT > u32::MAX.into() {
        for (to, units) in to.iter_mut().zip(units) {
            let above = units >> SPAN_WEIGHT_SHIFT >> u32::BITS << u32::BITS;
            *to = to.wrapping_add(above.wrapping_mul(factor));
        }
    }
}

fn middle_us(bounds_ns: &[u64], bucket: usize) -> u64 {
    let above = bucket.checked_sub(1).map(|at| bounds_ns[at]);
    let ns = match (above, bounds_ns.get(bucket)) {
        (None, None) => 0,
        (None, Some(to)) => to / 2,
        (Some(from), Some(to)) => (u128::from(from) * u128::from(*to)).isqrt() as u64,
        (Some(from), None) => from.saturating_add(from / 3),
    };
    ns / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_estimated_at_the_middle_of_its_bucket() {
        let layout = Layout::explicit(1000, vec![2_000_000, 8_000_000]).expect("ascends");
        let spans = |spans: [u64; 2]| spans.map(|spans| spans * SPAN_WEIGHT).to_vec();
        let buckets = [spans([1, 0]), spans([0, 3]), spans([1, 0])];
        let expected = EstimatedSums::of(&layout, &buckets, 0..2, 10);
        assert_eq!([expected.sum_us(0), expected.sum_us(1)], [1000 + 10_666, 3 * 4000]);
        let halves = [vec![], vec![512], vec![]];
        assert_eq!(EstimatedSums::of(&layout, &halves, 0..1, 9).sum_us(0), 2000);
    }

    #[test]
    fn products_of_any_size_are_added() {
        let units = [0, 7 << 10, u64::from(u32::MAX) << 10, 1 << 42, u64::MAX];
        for (shift, factor) in [(10, 3), (10, u64::MAX), (9, 3), (10, u32::MAX.into())] {
            let mut sums = [5; 5];
            add_products(&mut sums, &units, shift, factor);
            let expected = units.map(|of| (of >> shift).wrapping_mul(factor).wrapping_add(5));
            assert_eq!(sums, expected, "{shift} {factor}");
        }
    }

    #[test]
    fn sums_of_any_size_round_trip() {
        let layout = Layout::default();
        let buckets = vec![Vec::new(); layout.buckets()];
        let expected = EstimatedSums::of(&layout, &buckets, 0..5, 0);
        let sums = [0, 1, u128::from(u64::MAX) + 1, u128::MAX, 1 << 127];
        let mut w = Writer::new();
        expected.write(&sums, &mut w);
        let bytes = w.into_bytes();
        let mut read = vec![7];
        assert_eq!(expected.read(&mut Reader::new(&bytes), &mut read), Ok(()));
        assert_eq!(read[1..], sums);
    }
}
