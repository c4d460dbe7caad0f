//! The sums of a block's windows. The fine buckets tell most of a sum, so only the rest is stored.
//!
//! ```text
//! by offsets:  0 · divisor │ the offsets of 32 windows │ of the next 32 │ …
//! by columns:  divisor · least difference │ the lower halves of the differences │ the upper halves
//! ```
//!
//! All sums are divided by their greatest common divisor first, which mostly is the weight of a
//! span. A block takes the shorter form:
//!
//! - **By offsets:** the bounds of a window's buckets give the least and the greatest sum that it
//!   can have. Its offset from the least one takes only as many bits as that range needs.
//! - **By columns:** the differences from an estimate, in which each span lasts as long as the
//!   middle of its bucket. That fits any sums, and is shorter if windows have many spans, or all
//!   spans take about as long.

use std::ops::Range;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Delta, Layout, SPAN_WEIGHT};

use super::bit_stream::{BitReader, BitWriter, PEEK_BITS};
use super::buckets::CHUNK_WINDOWS;
use crate::family::column;

/// The marker that says that a block's sums of durations are encoded by offsets, not by columns. It
/// is written in place of the divisor, which is never zero.
const BY_OFFSETS: u128 = 0;

/// Decodes the sums of a block.
pub(super) struct Sums<'a> {
    layout: &'a Layout,
    divisor: u128,
    form: Form<'a>,
}

enum Form<'a> {
    Offsets {
        later_chunks: Reader<'a>,
        chunk: BitReader<'a>,
    },
    /// Each sum is stored as its difference from an estimate. `least` is the smallest difference.
    /// `low` and `high` have the lower and the upper 64 bits of the amount by which each difference
    /// exceeds it.
    Columns {
        least: u128,
        low: Vec<u64>,
        high: Vec<u64>,
    },
}

/// The range of sums that the buckets of a window allow, divided by the block's divisor.
#[derive(Clone, Copy)]
struct PossibleSums {
    least: u64,
    /// The number of possible sums, which is at least two.
    count: u64,
}

pub(super) fn encode_sums(deltas: &[&Delta], layout: &Layout) -> Vec<u8> {
    let divisor = deltas.iter().fold(0, |divisor, delta| common_divisor(divisor, delta.sum)).max(1);
    let columns = encode_columns(deltas, layout, divisor);
    let offsets = encode_offsets(deltas, layout, divisor);
    offsets.filter(|offsets| offsets.len() <= columns.len()).unwrap_or(columns)
}

fn encode_columns(deltas: &[&Delta], layout: &Layout, divisor: u128) -> Vec<u8> {
    let difference = |delta: &&Delta| {
        let estimate = estimate(&delta.buckets, layout.middles_ns(), divisor);
        divided(delta.sum, divisor).wrapping_sub(estimate) as i128
    };
    let differences: Vec<_> = deltas.iter().map(difference).collect();
    let least = differences.iter().min().copied().unwrap_or_default();
    let mut w = Writer::new();
    w.varint(divisor);
    w.varint(((least << 1) ^ (least >> 127)) as u128);
    for shift in [0, u64::BITS] {
        let halves: Vec<_> = differences
            .iter()
            .map(|difference| (difference.wrapping_sub(least) as u128 >> shift) as u64)
            .collect();
        column::write_for_deltas(&halves, &mut w);
    }
    w.into_bytes()
}

/// Encodes the sums by offsets. Returns `None` if a sum lies outside the range that its buckets
/// allow.
fn encode_offsets(deltas: &[&Delta], layout: &Layout, divisor: u128) -> Option<Vec<u8>> {
    let mut w = Writer::new();
    w.varint(BY_OFFSETS);
    w.varint(divisor);
    for chunk in deltas.chunks(CHUNK_WINDOWS) {
        let mut bits = BitWriter::default();
        for delta in chunk {
            let possible = PossibleSums::for_buckets(&delta.buckets, layout, divisor);
            let offset = divided(delta.sum, divisor).checked_sub(possible.least.into())?;
            let offset = u64::try_from(offset).ok().filter(|offset| *offset < possible.count)?;
            bits.write(offset, possible.width(offset));
        }
        w.bytes(&bits.into_bytes());
    }
    Some(w.into_bytes())
}

impl<'a> Sums<'a> {
    /// Prepares to decode the sums of the `wanted` rows of a block that has `rows` rows.
    pub(super) fn decode(
        bytes: &'a [u8],
        rows: usize,
        wanted: Range<usize>,
        layout: &'a Layout,
    ) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let divisor = r.varint_u128()?;
        if divisor == BY_OFFSETS {
            let divisor = r.varint_u128()?.max(1);
            let form = Form::Offsets { later_chunks: r, chunk: BitReader::new(&[]) };
            return Ok(Sums { layout, divisor, form });
        }
        let zigzag = r.varint_u128()?;
        let least = (zigzag >> 1) ^ (zigzag & 1).wrapping_neg();
        let mut low = Vec::new();
        let mut high = Vec::new();
        column::read_part(&mut r, rows, wanted.clone(), &mut low)?;
        column::read_part(&mut r, rows, wanted, &mut high)?;
        r.finish()?;
        Ok(Sums { layout, divisor, form: Form::Columns { least, low, high } })
    }

    /// Moves on to the next chunk of windows, or to the first one.
    pub(super) fn next_chunk(&mut self) -> Result<(), DecodeError> {
        if let Form::Offsets { later_chunks, chunk } = &mut self.form {
            *chunk = BitReader::new(later_chunks.bytes()?);
        }
        Ok(())
    }

    /// Decodes the sum of durations of the chunk's next window, given the window's `buckets`. `row`
    /// is the window's position among the wanted rows.
    #[inline(always)]
    pub(super) fn read(&mut self, row: usize, buckets: &[(u16, u64)]) -> u128 {
        let quotient = match &mut self.form {
            Form::Offsets { chunk, .. } => {
                let possible = PossibleSums::for_buckets(buckets, self.layout, self.divisor);
                let offset = chunk.read(possible.width(chunk.peek(chunk.position)));
                u128::from(possible.least) + u128::from(offset)
            }
            Form::Columns { least, low, high } => {
                let half =
                    |column: &[u64]| u128::from(column.get(row).copied().unwrap_or_default());
                let difference = least.wrapping_add(half(low) | half(high) << u64::BITS);
                estimate(buckets, self.layout.middles_ns(), self.divisor).wrapping_add(difference)
            }
        };
        quotient.wrapping_mul(self.divisor)
    }
}

impl PossibleSums {
    /// Computes the range of sums from the bounds of a window's buckets. Overflow is harmless,
    /// because the writer checks that each sum is among the possible ones.
    #[inline]
    fn for_buckets(buckets: &[(u16, u64)], layout: &Layout, divisor: u128) -> Self {
        let ranges_us = layout.ranges_us();
        let mut least = 0u64;
        let mut greatest = 0u64;
        for &(bucket, units) in buckets {
            let [from_us, to_us] = ranges_us[usize::from(bucket)];
            least = least.wrapping_add(from_us.wrapping_mul(units));
            greatest = greatest.wrapping_add(to_us.wrapping_mul(units));
        }
        let [least, greatest] = [least, greatest].map(|sum| divided(sum.into(), divisor) as u64);
        let distance = greatest.wrapping_sub(least).clamp(1, 1 << (PEEK_BITS - 1));
        PossibleSums { least, count: distance + 1 }
    }

    /// The number of bits in which `offset`, the distance of a sum from the least possible one, is
    /// written. Its lower bits determine this number, so a reader can peek at them first. The
    /// highest bit is written only if two possible offsets share the lower bits, so the code is as
    /// short as a truncated binary code.
    #[inline]
    fn width(self, offset: u64) -> u32 {
        let lower_bits = self.count.ilog2();
        let highest_bit = 1 << lower_bits;
        lower_bits + u32::from(offset % highest_bit < self.count - highest_bit)
    }
}

/// Estimates a window's sum, divided by `divisor`, as if each span lasted as long as the middle of
/// its bucket. Overflow is harmless, because the reader and the writer compute the same estimate.
#[inline]
fn estimate(buckets: &[(u16, u64)], middles_ns: &[u64], divisor: u128) -> u128 {
    let sum = buckets
        .iter()
        .map(|&(bucket, units)| {
            u128::from(middles_ns[usize::from(bucket)] / 1000) * u128::from(units)
        })
        .fold(0, u128::wrapping_add);
    divided(sum, divisor)
}

#[inline]
fn divided(sum: u128, divisor: u128) -> u128 {
    // The division by a constant is much faster.
    if divisor == SPAN_WEIGHT.into() { sum / u128::from(SPAN_WEIGHT) } else { sum / divisor }
}

/// The greatest common divisor. It has a fast path for the usual result, the weight of a span.
fn common_divisor(divisor: u128, sum: u128) -> u128 {
    if divisor == SPAN_WEIGHT.into() && sum.is_multiple_of(SPAN_WEIGHT.into()) {
        return divisor;
    }
    if divisor == 0 { sum } else { common_divisor(sum % divisor, divisor) }
}
