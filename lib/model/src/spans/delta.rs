//! What happened to a group in one window: a count, a sum and buckets, all of them integers.
//!
//! Merging is addition, field by field, so any order and any grouping of deltas of one layout give the same
//! sum. There are no floats, whose rounding would depend on the order.

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::layout::Layout;
use crate::spans::window::WindowEnd;

/// What one span adds to `count` and `buckets`. A sampled span adds a multiple of it.
pub const SPAN_WEIGHT: u64 = 1024;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delta {
    /// The number of spans, in units of 1/1024 span.
    pub count: u64,
    /// The sum of durations in microseconds. Each span's duration is rounded half up.
    pub sum_us: u128,
    /// The number of spans in each bucket of the layout, in units of 1/1024 span.
    pub buckets: Vec<u64>,
}

/// Receives the parts of deltas.
pub trait DeltaSink {
    /// A window begins. Its buckets follow.
    fn window(&mut self, end: WindowEnd, count: u64, sum_us: u128);

    /// A bucket of the latest window that has spans.
    fn bucket(&mut self, bucket: usize, units: u64);
}

impl Delta {
    pub fn empty(layout: &Layout) -> Self {
        Delta { count: 0, sum_us: 0, buckets: vec![0; layout.buckets()] }
    }

    pub fn clear(&mut self) {
        self.count = 0;
        self.sum_us = 0;
        self.buckets.fill(0);
    }

    /// Adds another delta of the same layout. Overflow wraps, so that addition stays associative; 2^64 units
    /// are 18 quadrillion spans in one window.
    pub fn merge(&mut self, other: &Delta) {
        debug_assert_eq!(self.buckets.len(), other.buckets.len(), "deltas of two layouts");
        self.count = self.count.wrapping_add(other.count);
        self.sum_us = self.sum_us.wrapping_add(other.sum_us);
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *mine = mine.wrapping_add(*theirs);
        }
    }

    /// Encodes the delta. Most buckets are empty, so only the others are written, each after its distance
    /// from the one before.
    pub fn encode(&self, w: &mut Writer) {
        w.varint(self.count);
        w.varint(self.sum_us);
        let filled = || self.buckets.iter().enumerate().filter(|(_, units)| **units > 0);
        w.varint(filled().count() as u64);
        let mut next = 0;
        for (at, &units) in filled() {
            w.varint((at - next) as u64);
            w.varint(units);
            next = at + 1;
        }
    }

    pub fn decode(r: &mut Reader<'_>, layout: &Layout) -> Result<Self, DecodeError> {
        let mut delta = Delta::empty(layout);
        delta.read(r)?;
        Ok(delta)
    }

    /// Decodes a delta in place. `self` must have the same layout.
    pub fn read(&mut self, r: &mut Reader<'_>) -> Result<(), DecodeError> {
        self.count = r.varint()?;
        self.sum_us = r.varint_u128()?;
        self.buckets.fill(0);
        let filled = r.varint()?;
        let mut next = 0u64;
        for _ in 0..filled {
            let at = next.checked_add(r.varint()?).ok_or(DecodeError::Bad("bucket"))?;
            let bucket = usize::try_from(at).ok().and_then(|at| self.buckets.get_mut(at));
            *bucket.ok_or(DecodeError::Bad("bucket"))? = match r.varint()? {
                0 => return Err(DecodeError::Bad("bucket: empty")),
                units => units,
            };
            next = at + 1;
        }
        Ok(())
    }
}

impl Delta {
    pub(crate) fn read_parts(
        r: &mut Reader<'_>,
        end: WindowEnd,
        counts_only: bool,
        sink: &mut impl DeltaSink,
    ) -> Result<(), DecodeError> {
        let count = r.varint()?;
        if counts_only {
            sink.window(end, count, 0);
            r.skip_varints(1)?;
            let filled = r.varint()?;
            return r.skip_varints(2 * filled);
        }
        sink.window(end, count, r.varint_u128()?);
        let mut next = 0u64;
        for _ in 0..r.varint()? {
            let (empty, units) = r.varint_pair()?;
            let bucket = next.checked_add(empty).ok_or(DecodeError::Bad("bucket"))?;
            sink.bucket(usize::try_from(bucket).unwrap_or(usize::MAX), units);
            next = bucket + 1;
        }
        Ok(())
    }

    /// Skips an encoded delta that was checked before.
    pub(crate) fn skip(r: &mut Reader<'_>) -> Result<(), DecodeError> {
        r.varint()?;
        r.varint_u128()?;
        for _ in 0..r.varint()? {
            r.varint()?;
            r.varint()?;
        }
        Ok(())
    }
}

/// For tests. Production code counts spans in smaller integers, and does its own rounding.
impl Delta {
    pub fn observe(&mut self, layout: &Layout, duration_ns: u64) {
        self.count += SPAN_WEIGHT;
        self.sum_us += (u128::from(duration_ns) + 500) / 1000;
        self.buckets[layout.bucket(duration_ns)] += SPAN_WEIGHT;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_round_trips() {
        let layout = Layout::default();
        let mut delta = Delta::empty(&layout);
        for ns in [0, 5_000_000, 5_000_001, u64::MAX] {
            delta.observe(&layout, ns);
        }
        let mut w = Writer::new();
        delta.encode(&mut w);
        let bytes = w.into_bytes();
        assert_eq!(Delta::decode(&mut Reader::new(&bytes), &layout), Ok(delta));
    }
}
