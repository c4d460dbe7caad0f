//! The buckets of a histogram and the width of its windows.
//!
//! Every span is counted in a **fine bucket**. The fine buckets are those of the [grid](GRID_NS),
//! divided further by the configured **bounds**, which are the `le` values of the classic
//! histogram. So each `le` series is an exact sum of fine buckets. Most fine buckets are empty and
//! take no space.
//!
//! A layout's id is a hash of its contents, so edges with the same configuration have the same id.
//! The id is part of every delta's key: deltas of different layouts are never added.

use std::sync::{Arc, OnceLock};

use tributary_time::{Millis, NanoTimestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{DecodeError, Reader, Writer};
use crate::spans::grid::{self, GRID_NS};
use crate::spans::window::WindowEnd;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LayoutId(pub u64);

#[derive(Clone)]
pub struct Layout {
    window_width: Millis,
    /// The configured bounds, ascending. They are inclusive.
    bounds_ns: Arc<[u64]>,
    /// The configured bucket bounds that are not among those of the standard grid (eight for each
    /// doubling). Each of them divides a bucket of the grid into two fine buckets.
    dividing_ns: Vec<u64>,
    /// The tables of the fine buckets. They are computed lazily, since a layout is decoded from
    /// every batch.
    fine: OnceLock<Arc<FineBuckets>>,
}

struct FineBuckets {
    bounds_ns: Vec<u64>,
    middles_ns: Vec<u64>,
    ranges_us: Vec<[u64; 2]>,
}

/// The first byte of an encoded layout. The values of removed encodings are never used again.
const LAYOUT_V1: u8 = 3;

impl Layout {
    pub const MAX_BOUNDS: usize = 1024;
    /// The narrowest window that an edge can be configured with, and that a shard accepts.
    pub const MIN_WINDOW: Millis = Millis::SECOND;

    /// A layout with the given bounds. `None` unless they ascend strictly and the window divides a
    /// day.
    pub fn new(window_width: Millis, bounds_ns: Vec<u64>) -> Option<Self> {
        let ascending = bounds_ns.is_sorted_by(|a, b| a < b);
        let aligned = window_width > Millis::ZERO && Millis::DAY % window_width == Millis::ZERO;
        let divides = |bound: &u64| GRID_NS.get(grid::bounds_below(*bound)) != Some(bound);
        if !ascending || !aligned || bounds_ns.len() > Self::MAX_BOUNDS {
            return None;
        }
        Some(Layout {
            window_width,
            dividing_ns: bounds_ns.iter().copied().filter(divides).collect(),
            bounds_ns: bounds_ns.into(),
            fine: OnceLock::new(),
        })
    }

    pub fn window_width(&self) -> Millis {
        self.window_width
    }

    /// The configured bucket bounds in nanoseconds: the `le` values of the classic histogram.
    pub fn bounds_ns(&self) -> &[u64] {
        &self.bounds_ns
    }

    /// The upper bounds of all fine buckets but the last, which has none.
    pub fn fine_bounds_ns(&self) -> &[u64] {
        &self.fine().bounds_ns
    }

    /// For each fine bucket, the duration that stands for its spans: the geometric mean of its
    /// bounds.
    pub fn middles_ns(&self) -> &[u64] {
        &self.fine().middles_ns
    }

    /// For each fine bucket, the least and the greatest duration of its spans, rounded outward to
    /// the microseconds in which sums are counted. The last bucket has no upper bound, so it has
    /// its lower one twice.
    pub fn ranges_us(&self) -> &[[u64; 2]] {
        &self.fine().ranges_us
    }

    /// The number of fine buckets.
    pub fn buckets(&self) -> usize {
        GRID_NS.len() + self.dividing_ns.len() + 1
    }

    /// The index of the first fine bucket whose bound is not below the duration.
    #[inline]
    pub fn bucket(&self, duration_ns: u64) -> u16 {
        let dividing = self.dividing_ns.partition_point(|&bound| bound < duration_ns);
        (grid::bounds_below(duration_ns) + dividing) as u16
    }

    /// Returns the fine bucket that stores the bucket `index` of a
    /// [page](crate::HistogramPart::Page) of an exponential histogram. When the fine bucket is read
    /// as a native histogram, it gets that index again.
    pub fn bucket_of_page(&self, index: i32) -> u16 {
        self.bucket(grid::bound_ns(index))
    }

    /// For each fine bucket, the index of the bucket that it belongs to in a classic histogram with
    /// these bounds. If one of them lies inside a fine bucket, that belongs to the side which has
    /// its middle.
    pub fn classic_buckets(&self, bounds_ns: &[u64]) -> Vec<u16> {
        let mut below = 0;
        self.middles_ns()
            .iter()
            .map(|middle| {
                below += bounds_ns[below..].iter().take_while(|bound| *bound < middle).count();
                below as u16
            })
            .collect()
    }

    fn fine(&self) -> &FineBuckets {
        self.fine.get_or_init(|| {
            let mut bounds_ns = [&GRID_NS[..], &self.dividing_ns].concat();
            bounds_ns.sort();
            let middle = |pair: &[u64]| {
                ((u128::from(pair[0]) * u128::from(pair[1])).isqrt() as u64).max(pair[0] + 1)
            };
            let first = bounds_ns[0];
            let last = bounds_ns[bounds_ns.len() - 1];
            let inner = bounds_ns.windows(2).map(middle);
            let middles_ns =
                [first / 2].into_iter().chain(inner).chain([last.saturating_add(1)]).collect();
            let lower_ns = [0].iter().chain(&bounds_ns);
            let upper_ns = bounds_ns.iter().chain([&last]);
            let ranges_us = lower_ns
                .zip(upper_ns)
                .map(|(lower, upper)| [lower / 1000, upper.div_ceil(1000)])
                .collect();
            Arc::new(FineBuckets { bounds_ns, middles_ns, ranges_us })
        })
    }

    /// The window that contains `time`. A time on a boundary belongs to the window that starts
    /// there.
    #[inline]
    pub fn window(&self, time: NanoTimestamp) -> WindowEnd {
        let width_ms = self.window_width.as_ms() as u64;
        let windows_before = time.as_ns() / (width_ms * 1_000_000);
        // At most 2^64 ns in milliseconds plus a day, which fits into an i64.
        WindowEnd(((windows_before + 1) * width_ms) as i64)
    }

    pub fn id(&self) -> LayoutId {
        let mut w = Writer::new();
        self.encode(&mut w);
        LayoutId(xxh3_64(&w.into_bytes()))
    }

    pub fn encode(&self, w: &mut Writer) {
        w.u8(LAYOUT_V1);
        w.varint(self.window_width.as_ms() as u64);
        w.varint(self.bounds_ns.len() as u64);
        let mut previous = 0;
        for &bound in self.bounds_ns() {
            w.varint(bound - previous);
            previous = bound;
        }
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tag = r.u8()?;
        if tag != LAYOUT_V1 {
            return Err(DecodeError::UnknownVersion(tag));
        }
        let width_ms = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("window width"))?;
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
        Layout::new(Millis::from_ms(width_ms.into()), bounds_ns).ok_or(DecodeError::Bad("layout"))
    }
}

impl PartialEq for Layout {
    fn eq(&self, other: &Self) -> bool {
        (self.window_width, &self.bounds_ns) == (other.window_width, &other.bounds_ns)
    }
}

impl Eq for Layout {}

impl std::fmt::Debug for Layout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "windows of {} ms with the bounds {:?} ns",
            self.window_width.as_ms(),
            self.bounds_ns
        )
    }
}

/// Windows of ten seconds and bounds from 2 ms to 15 s, which are the defaults of the Collector's
/// span metrics connector.
impl Default for Layout {
    fn default() -> Self {
        const BOUNDS_MS: [u64; 16] =
            [2, 4, 6, 8, 10, 50, 100, 200, 400, 800, 1000, 1400, 2000, 5000, 10_000, 15_000];
        let bounds_ns = BOUNDS_MS.iter().map(|ms| ms * 1_000_000).collect();
        Layout::new(Millis::from_secs(10), bounds_ns).expect("the bounds ascend")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_bounds_divide_the_grid_and_are_inclusive() {
        let layout = Layout::default();
        assert_eq!(layout.buckets(), 297 + 14 + 1, "1 s and 2 s are on the grid");
        for (bucket, bound) in (0..).zip(layout.fine_bounds_ns()) {
            assert_eq!([layout.bucket(*bound), layout.bucket(bound + 1)], [bucket, bucket + 1]);
        }
        let classic = layout.classic_buckets(layout.bounds_ns());
        let buckets = [0, 2_000_000, 2_000_001, 15_000_000_000, u64::MAX]
            .map(|ns| classic[usize::from(layout.bucket(ns))]);
        assert_eq!(buckets, [0, 0, 1, 15, 16]);
    }

    #[test]
    fn a_bound_that_the_layout_lacks_moves_to_the_nearest_one_of_the_grid() {
        let layout = Layout::default();
        // The grid has 297.3 ms and 324.2 ms.
        let classic = |bound_ms: u64, ms: u64| {
            layout.classic_buckets(&[bound_ms * 1_000_000])
                [usize::from(layout.bucket(ms * 1_000_000))]
        };
        assert_eq!(
            [classic(300, 297), classic(300, 298), classic(320, 324), classic(320, 325)],
            [0, 1, 0, 1]
        );
    }

    #[test]
    fn extreme_bounds_stay_exact() {
        let bounds = vec![0, 1, 2, 954, u64::MAX - 1, u64::MAX];
        let layout = Layout::new(Millis::SECOND, bounds.clone()).expect("ascends");
        let classic = layout.classic_buckets(&bounds);
        assert_eq!(
            bounds.iter().map(|ns| classic[usize::from(layout.bucket(*ns))]).collect::<Vec<_>>(),
            [0, 1, 2, 3, 4, 5]
        );
    }

    #[test]
    fn time_on_a_boundary_belongs_to_the_next_window() {
        let layout = Layout::default();
        assert_eq!(layout.window(NanoTimestamp::from_ns(9_999_999_999)), WindowEnd(10_000));
        assert_eq!(layout.window(NanoTimestamp::from_ns(10_000_000_000)), WindowEnd(20_000));
        assert_eq!(layout.window(NanoTimestamp::from_ns(u64::MAX)).0, 18_446_744_080_000);
    }

    #[test]
    fn default_layout_id_is_pinned() {
        assert_eq!(Layout::default().id(), LayoutId(DEFAULT_ID));
    }

    #[test]
    fn unordered_bounds_and_unaligned_windows_are_rejected() {
        assert!(Layout::new(Millis::from_secs(10), vec![2, 2]).is_none());
        assert!(Layout::new(Millis::from_secs(7), vec![2]).is_none());
        let mut w = Writer::new();
        Layout::default().encode(&mut w);
        let bytes = w.into_bytes();
        assert_eq!(Layout::decode(&mut Reader::new(&bytes)), Ok(Layout::default()));
    }

    const DEFAULT_ID: u64 = 1_067_155_058_885_391_667;
}
