//! The sums of a block's windows, encoded as their difference from an estimate: each span is taken
//! to last as long as the middle of its fine bucket. That saves about five bits in each window.
//!
//! All sums are divided by their greatest common divisor first, which mostly is the weight of a
//! span.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Delta, Layout, SPAN_WEIGHT};

use crate::family::column;

pub(super) struct Sums<'a> {
    middles_ns: &'a [u64],
    divisor: u128,
    /// The least difference from the estimate, and the lower and upper half of what each one has
    /// above it.
    least: u128,
    low: Vec<u64>,
    high: Vec<u64>,
}

pub(super) fn encode_sums(deltas: &[&Delta], layout: &Layout) -> Vec<u8> {
    let divisor = deltas.iter().fold(0, |divisor, delta| common_divisor(divisor, delta.sum)).max(1);
    let difference = |delta: &&Delta| {
        let estimate = estimate(&delta.buckets, layout.middles_ns(), divisor);
        divided(delta.sum, divisor).wrapping_sub(estimate) as i128
    };
    let differences = Vec::from_iter(deltas.iter().map(difference));
    let least = differences.iter().min().copied().unwrap_or_default();
    let mut w = Writer::new();
    w.varint(divisor);
    w.varint(((least << 1) ^ (least >> 127)) as u128);
    for shift in [0, u64::BITS] {
        let half = |difference: &i128| (difference.wrapping_sub(least) as u128 >> shift) as u64;
        column::write_of_deltas(&Vec::from_iter(differences.iter().map(half)), &mut w);
    }
    w.into_bytes()
}

impl<'a> Sums<'a> {
    /// Decodes the sums of the first `wanted` of all `rows`.
    pub(super) fn decode(
        bytes: &[u8],
        (rows, wanted): (usize, usize),
        layout: &'a Layout,
    ) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let divisor = r.varint_u128()?.max(1);
        let zigzag = r.varint_u128()?;
        let least = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
        let [mut low, mut high] = [Vec::new(), Vec::new()];
        column::read_first(&mut r, rows, wanted, &mut low)?;
        column::read_first(&mut r, rows, wanted, &mut high)?;
        r.finish().map(|()| Sums { middles_ns: layout.middles_ns(), divisor, least, low, high })
    }

    /// The sum of the row that has these buckets.
    #[inline]
    pub(super) fn of(&self, row: usize, buckets: &[(u16, u64)]) -> u128 {
        let half = |column: &[u64]| u128::from(column.get(row).copied().unwrap_or_default());
        let difference = self.least.wrapping_add(half(&self.low) | half(&self.high) << u64::BITS);
        estimate(buckets, self.middles_ns, self.divisor)
            .wrapping_add(difference)
            .wrapping_mul(self.divisor)
    }
}

/// Overflow is harmless, because the reader and the writer compute the same estimate.
#[inline]
fn estimate(buckets: &[(u16, u64)], middles_ns: &[u64], divisor: u128) -> u128 {
    let product = |&(bucket, units): &(u16, u64)| {
        u128::from(middles_ns[usize::from(bucket)] / 1000) * u128::from(units)
    };
    let sum = buckets.iter().map(product).fold(0, u128::wrapping_add);
    divided(sum, divisor)
}

#[inline]
fn divided(sum: u128, divisor: u128) -> u128 {
    // The division by a constant is much faster.
    if divisor == SPAN_WEIGHT.into() { sum / u128::from(SPAN_WEIGHT) } else { sum / divisor }
}

/// The greatest common divisor. It is fast for the usual one.
fn common_divisor(divisor: u128, sum: u128) -> u128 {
    if divisor == SPAN_WEIGHT.into() && sum.is_multiple_of(SPAN_WEIGHT.into()) {
        return divisor;
    }
    if divisor == 0 { sum } else { common_divisor(sum % divisor, divisor) }
}
