//! A delta: the count, the sum and the buckets of a group in one window, all as integers.
//!
//! Merging is addition, field by field, so any order and any grouping of deltas of one layout give
//! the same sum. There are no floats, whose rounding would depend on the order.

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::layout::Layout;

/// The weight of a span that stands only for itself. A span that was sampled with a probability of
/// 1/10 has ten times this weight.
pub const SPAN_WEIGHT: u64 = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    /// The sum of the spans' weights: the number of calls, in units of 1/1024.
    pub count: u64,
    /// The number of spans that were seen, whatever their weights.
    pub spans: u64,
    /// The sum of the spans' values, each multiplied by its weight. A duration counts in whole
    /// microseconds, rounded half up, and any other value as an [`Amount`](crate::Amount).
    pub sum: u128,
    /// The fine buckets that are not empty, in ascending order, each with the sum of its spans'
    /// weights.
    pub buckets: Vec<(u16, u64)>,
}

/// In an encoded delta, a bucket with at least this many spans takes a second integer. Smaller
/// counts share one integer with the bucket's position.
const MAX_INLINE_SPANS: u64 = 4;
const TOO_LARGE: DecodeError = DecodeError::Bad("delta: a number is too large");

impl Delta {
    pub fn clear(&mut self) {
        self.count = 0;
        self.spans = 0;
        self.sum = 0;
        self.buckets.clear();
    }

    /// Adds another delta of the same layout. Overflow wraps, so that addition stays associative;
    /// 2^64 units are 18 quadrillion spans in one window.
    pub fn merge(&mut self, other: &Delta) {
        self.count = self.count.wrapping_add(other.count);
        self.spans = self.spans.wrapping_add(other.spans);
        self.sum = self.sum.wrapping_add(other.sum);
        let mut at = 0;
        let known = self.buckets.len();
        for &(bucket, units) in &other.buckets {
            at += self.buckets[at..known].iter().take_while(|(mine, _)| *mine < bucket).count();
            match self.buckets[..known].get_mut(at) {
                Some((mine, sum)) if *mine == bucket => *sum = sum.wrapping_add(units),
                _ => self.buckets.push((bucket, units)),
            }
        }
        self.buckets.retain(|(_, units)| *units > 0);
        self.buckets.sort_by_key(|(bucket, _)| *bucket);
    }

    /// Returns the weight per span if it divides the count, the sum and all buckets, as it does if
    /// all spans had the same weight. Encodings then store it once.
    pub fn common_weight(&self) -> Option<u64> {
        let weight = self.count.checked_div(self.spans).filter(|weight| *weight > 0)?;
        let divides = weight * self.spans == self.count
            && self.sum.is_multiple_of(weight.into())
            && self.buckets.iter().all(|(_, units)| units.is_multiple_of(weight));
        divides.then_some(weight)
    }

    /// Returns, for each non-empty fine bucket, the duration in nanoseconds that stands for its
    /// spans, and the sum of their weights.
    pub fn durations(&self, layout: &Layout) -> impl Iterator<Item = (u64, u64)> {
        self.buckets
            .iter()
            .map(|(bucket, units)| (layout.middles_ns()[usize::from(*bucket)], *units))
    }

    /// Encodes the delta. A bucket mostly takes one byte, for its distance from the one before and
    /// for its number of spans.
    ///
    /// ```text
    /// spans · common weight, or zero and the count · sum · number of bytes that follow · buckets
    /// ```
    pub fn encode(&self, w: &mut Writer) {
        let weight = self.common_weight();
        w.varint_u64(self.spans);
        w.varint_u64(weight.unwrap_or(0));
        if weight.is_none() {
            w.varint_u64(self.count);
        }
        let unit = weight.unwrap_or(1);
        w.varint(self.sum / u128::from(unit));
        let mut bytes = 0;
        self.each_integer(unit, |integer| bytes += (integer | 1).ilog2() / 7 + 1);
        w.varint_u64(bytes.into());
        self.each_integer(unit, |integer| w.varint_u64(integer));
    }

    /// Passes the integers that encode the buckets to `take`.
    #[inline(always)]
    fn each_integer(&self, unit: u64, mut take: impl FnMut(u64)) {
        let mut next = 0;
        for &(bucket, units) in &self.buckets {
            let spans = if unit == SPAN_WEIGHT { units / SPAN_WEIGHT } else { units / unit };
            take(u64::from(bucket - next) * MAX_INLINE_SPANS + spans.min(MAX_INLINE_SPANS) - 1);
            if spans >= MAX_INLINE_SPANS {
                take(spans - MAX_INLINE_SPANS);
            }
            next = bucket + 1;
        }
    }

    /// Decodes a delta in place. Without a layout, the buckets are skipped, which requires that
    /// they were checked before.
    #[inline]
    pub(crate) fn read(
        &mut self,
        r: &mut Reader<'_>,
        layout: Option<&Layout>,
    ) -> Result<(), DecodeError> {
        self.spans = r.varint()?;
        let weight = r.varint()?;
        self.count = if weight == 0 {
            r.varint()?
        } else {
            self.spans.checked_mul(weight).ok_or(TOO_LARGE)?
        };
        let unit = weight.max(1);
        self.sum = r.varint_u128()?.checked_mul(unit.into()).ok_or(TOO_LARGE)?;
        self.buckets.clear();
        let bytes = r.bytes()?;
        let Some(layout) = layout else { return Ok(()) };
        // A bucket takes at most twelve bytes.
        if bytes.len() > 12 * layout.buckets()
            || read_buckets(bytes, unit, &mut self.buckets)? > layout.buckets() as u64
        {
            return Err(DecodeError::Bad("bucket"));
        }
        let is_canonical =
            if weight == 0 { self.common_weight().is_none() } else { self.spans > 0 };
        if is_canonical { Ok(()) } else { Err(DecodeError::Bad("delta: its weight")) }
    }
}

/// Decodes buckets into an empty list, and returns the index after the last one.
#[inline(never)]
fn read_buckets(bytes: &[u8], unit: u64, into: &mut Vec<(u16, u64)>) -> Result<u64, DecodeError> {
    // The reader is passed by value, so that the loop can keep it in registers.
    #[cold]
    fn long(mut r: Reader<'_>) -> Result<(u64, &[u8]), DecodeError> {
        Ok((r.varint()?, r.raw(r.left())?))
    }
    let integer = |bytes: &mut &[u8]| {
        let value;
        (value, *bytes) = match **bytes {
            [first @ ..0x80, ..] => (u64::from(first), &bytes[1..]),
            [first, second @ 1..0x80, ..] => {
                (u64::from(first & 0x7f) | u64::from(second) << 7, &bytes[2..])
            }
            _ => long(Reader::new(bytes))?,
        };
        Ok::<_, DecodeError>(value)
    };
    into.resize(bytes.len(), (0, 0));
    let mut left = bytes;
    let mut next = 0u64;
    let mut len = 0;
    for entry in into.iter_mut() {
        if left.is_empty() {
            break;
        }
        let head = integer(&mut left)?;
        let bucket = next.saturating_add(head / MAX_INLINE_SPANS);
        let mut spans = head % MAX_INLINE_SPANS + 1;
        if spans == MAX_INLINE_SPANS {
            spans = spans.checked_add(integer(&mut left)?).ok_or(TOO_LARGE)?;
        }
        *entry = (bucket as u16, spans.checked_mul(unit).ok_or(TOO_LARGE)?);
        next = bucket.saturating_add(1);
        len += 1;
    }
    into.truncate(len);
    Ok(next)
}

/// Helpers for tests. Production code counts spans in smaller integers, and does its own rounding.
impl Delta {
    pub fn observe(&mut self, layout: &Layout, duration_ns: u64) {
        self.observe_weighted(layout, duration_ns, SPAN_WEIGHT);
    }

    pub fn observe_weighted(&mut self, layout: &Layout, duration_ns: u64, weight: u64) {
        let sum = (u128::from(duration_ns) + 500) / 1000 * u128::from(weight);
        self.merge(&Delta {
            count: weight,
            spans: 1,
            sum,
            buckets: vec![(layout.bucket(duration_ns), weight)],
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encoded(delta: &Delta) -> Vec<u8> {
        let mut w = Writer::new();
        delta.encode(&mut w);
        w.into_bytes()
    }

    fn decoded(bytes: &[u8], layout: Option<&Layout>) -> Result<Delta, DecodeError> {
        let mut r = Reader::new(bytes);
        let mut delta = Delta::default();
        delta.read(&mut r, layout)?;
        r.finish().map(|()| delta)
    }

    proptest! {
        #[test]
        fn encoding_round_trips(
            spans in prop::collection::vec((prop_oneof![0..9_000u64, any::<u64>()], 0..9u8), 0..40),
            weights in [1..20_000u64, 1..20_000],
        ) {
            let layout = Layout::default();
            let mut delta = Delta::default();
            for (ns, kind) in spans {
                delta.observe_weighted(&layout, ns, weights[usize::from(kind / 8)]);
            }
            let bytes = encoded(&delta);
            prop_assert_eq!(decoded(&bytes, None), Ok(Delta { buckets: Vec::new(), ..delta.clone() }));
            prop_assert_eq!(decoded(&bytes, Some(&layout)), Ok(delta));
        }

        #[test]
        fn each_delta_has_only_one_encoding(bytes in prop::collection::vec(0..6u8, 4..8)) {
            if let Ok(delta) = decoded(&bytes, Some(&Layout::default())) {
                prop_assert_eq!(encoded(&delta), bytes);
            }
        }
    }
}
