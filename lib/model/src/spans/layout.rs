//! The bucket bounds of a histogram and the width of its windows.
//!
//! Bounds are either listed one by one, or grow exponentially. Exponential bounds keep the relative error of
//! quantiles constant without knowing the durations in advance. Most of their buckets are empty and take no
//! space.
//!
//! A layout's id is a hash of its contents, so edges with the same configuration have the same id. The id is
//! part of every delta's key: deltas of different layouts are never added.

use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::window::WindowEnd;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LayoutId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    window_ms: u32,
    /// For exponential bounds, the number of buckets until the bound has doubled.
    buckets_per_doubling: Option<u64>,
    /// Inclusive upper bounds, ascending. One more bucket without a bound follows.
    bounds_ns: Vec<u64>,
}

/// The first byte of an encoded layout. The values of removed encodings are never used again.
const EXPLICIT_V1: u8 = 1;
const EXPONENTIAL_V1: u8 = 2;

/// The range of exponential bounds, as powers of two in nanoseconds: from a microsecond to 36 minutes.
const DOUBLINGS: std::ops::Range<u32> = 10..41;

impl Layout {
    pub const MAX_BOUNDS: usize = 1024;
    /// The narrowest window that an edge can be configured with, and that a shard accepts.
    pub const MIN_WINDOW_MS: u32 = 1000;

    /// A layout with the given bounds. `None` unless they ascend strictly and the window divides a day.
    pub fn explicit(window_ms: u32, bounds_ns: Vec<u64>) -> Option<Self> {
        let ascending = bounds_ns.windows(2).all(|pair| pair[0] < pair[1]);
        let aligned = window_ms > 0 && 86_400_000 % window_ms == 0;
        (ascending && aligned && bounds_ns.len() <= Self::MAX_BOUNDS).then_some(Layout {
            window_ms,
            buckets_per_doubling: None,
            bounds_ns,
        })
    }

    /// A layout with exponential bounds, with `buckets_per_doubling` buckets until the bound has doubled.
    /// `None` unless that number is one of [`Self::DOUBLINGS`] and the window divides a day.
    pub fn exponential(window_ms: u32, buckets_per_doubling: u64) -> Option<Self> {
        if !Self::DOUBLINGS.contains(&buckets_per_doubling) {
            return None;
        }
        let steps = factors(buckets_per_doubling);
        let bounds = DOUBLINGS.flat_map(|power| steps.iter().map(move |step| step >> (60 - power)));
        let bounds_ns = bounds.chain([1 << DOUBLINGS.end]).collect();
        Some(Layout {
            buckets_per_doubling: Some(buckets_per_doubling),
            ..Layout::explicit(window_ms, bounds_ns)?
        })
    }

    /// The values of `buckets_per_doubling` that [`Self::exponential`] accepts.
    pub const DOUBLINGS: [u64; 6] = [1, 2, 4, 8, 16, 32];

    pub fn window_ms(&self) -> u32 {
        self.window_ms
    }

    pub fn bounds_ns(&self) -> &[u64] {
        &self.bounds_ns
    }

    pub fn buckets(&self) -> usize {
        self.bounds_ns.len() + 1
    }

    /// The index of the first bucket whose bound is not below the duration.
    #[inline]
    pub fn bucket(&self, duration_ns: u64) -> usize {
        self.bounds_ns.partition_point(|&bound| bound < duration_ns)
    }

    /// The window that contains `time_ns`. A time on a boundary belongs to the window that starts there.
    #[inline]
    pub fn window(&self, time_ns: u64) -> WindowEnd {
        let width_ns = u64::from(self.window_ms) * 1_000_000;
        let windows_before = time_ns / width_ns;
        // At most 2^64 ns in milliseconds plus a day, which fits into an i64.
        WindowEnd(((windows_before + 1) * u64::from(self.window_ms)) as i64)
    }

    pub fn id(&self) -> LayoutId {
        let mut w = Writer::new();
        self.encode(&mut w);
        LayoutId(xxh3_64(&w.into_bytes()))
    }

    pub fn encode(&self, w: &mut Writer) {
        if let Some(buckets_per_doubling) = self.buckets_per_doubling {
            w.u8(EXPONENTIAL_V1);
            w.varint(self.window_ms);
            return w.varint(buckets_per_doubling);
        }
        w.u8(EXPLICIT_V1);
        w.varint(self.window_ms);
        w.varint(self.bounds_ns.len() as u64);
        let mut previous = 0;
        for &bound in &self.bounds_ns {
            w.varint(bound - previous);
            previous = bound;
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tag = r.u8()?;
        if ![EXPLICIT_V1, EXPONENTIAL_V1].contains(&tag) {
            return Err(DecodeError::UnknownVersion(tag));
        }
        let window_ms = r.varint()?.try_into().map_err(|_| DecodeError::Bad("window width"))?;
        if tag == EXPONENTIAL_V1 {
            return Layout::exponential(window_ms, r.varint()?).ok_or(DecodeError::Bad("layout"));
        }
        let count = r.varint()?;
        if count > Self::MAX_BOUNDS as u64 {
            return Err(DecodeError::Bad("layout: too many bounds"));
        }
        let mut bounds_ns = Vec::new();
        let mut previous = 0u64;
        for _ in 0..count {
            previous = previous.checked_add(r.varint()?).ok_or(DecodeError::Bad("bound"))?;
            bounds_ns.push(previous);
        }
        Layout::explicit(window_ms, bounds_ns).ok_or(DecodeError::Bad("layout"))
    }
}

/// The bounds within one doubling, in units of 2^-60 of its first. They are computed with integers only, so
/// that all machines get the same bounds.
fn factors(buckets_per_doubling: u64) -> Vec<u64> {
    let one = 1u128 << 60;
    let mut root = 2 * one;
    for _ in 0..buckets_per_doubling.ilog2() {
        root = (root * one).isqrt();
    }
    let steps = std::iter::successors(Some(one), |step| Some(step * root / one));
    steps.take(buckets_per_doubling as usize).map(|step| step as u64).collect()
}

/// Windows of ten seconds and bounds from 2 ms to 15 s, which are the defaults of the Collector's span
/// metrics connector.
impl Default for Layout {
    fn default() -> Self {
        const BOUNDS_MS: [u64; 16] =
            [2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1000, 1400, 2000, 5000, 10_000, 15_000];
        let bounds_ns = BOUNDS_MS.iter().map(|ms| ms * 1_000_000).collect();
        Layout { window_ms: 10_000, buckets_per_doubling: None, bounds_ns }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_inclusive() {
        let layout = Layout::default();
        assert_eq!(layout.bucket(0), 0);
        assert_eq!(layout.bucket(2_000_000), 0);
        assert_eq!(layout.bucket(2_000_001), 1);
        assert_eq!(layout.bucket(15_000_000_000), 15);
        assert_eq!(layout.bucket(u64::MAX), 16);
    }

    #[test]
    fn time_on_a_boundary_belongs_to_the_next_window() {
        let layout = Layout::default();
        assert_eq!(layout.window(9_999_999_999), WindowEnd(10_000));
        assert_eq!(layout.window(10_000_000_000), WindowEnd(20_000));
        assert_eq!(layout.window(u64::MAX).0, 18_446_744_080_000);
    }

    #[test]
    fn default_layout_id_is_pinned() {
        assert_eq!(Layout::default().id(), LayoutId(DEFAULT_ID));
    }

    #[test]
    fn unordered_bounds_and_unaligned_windows_are_rejected() {
        assert!(Layout::explicit(10_000, vec![2, 2]).is_none());
        assert!(Layout::explicit(7_000, vec![2]).is_none());
        let mut w = Writer::new();
        Layout::default().encode(&mut w);
        let bytes = w.into_bytes();
        assert_eq!(Layout::decode(&mut Reader::new(&bytes)), Ok(Layout::default()));
    }

    #[test]
    fn exponential_bounds_grow_by_a_constant_factor() {
        for buckets_per_doubling in Layout::DOUBLINGS {
            let layout =
                Layout::exponential(10_000, buckets_per_doubling).expect("a supported value");
            let bounds = layout.bounds_ns();
            assert_eq!((bounds[0], bounds.last()), (1 << 10, Some(&(1 << 41))));
            let growth = 2f64.powf(1.0 / buckets_per_doubling as f64);
            for pair in bounds.windows(2) {
                let exact = pair[0] as f64 * growth;
                assert!((pair[1] as f64 - exact).abs() <= 3.0, "{pair:?} by {growth}");
            }
            let mut w = Writer::new();
            layout.encode(&mut w);
            assert_eq!(Layout::decode(&mut Reader::new(&w.into_bytes())), Ok(layout));
        }
        let eight = Layout::exponential(10_000, 8).expect("a supported value");
        assert_eq!(eight.bounds_ns()[..9], [1024, 1116, 1217, 1327, 1448, 1579, 1722, 1878, 2048]);
        assert!(
            Layout::exponential(10_000, 3).is_none() && Layout::exponential(7_000, 8).is_none()
        );
    }

    const DEFAULT_ID: u64 = 1_686_878_073_621_659_162;
}
