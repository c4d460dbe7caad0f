//! A request for windows, and its times as they apply to stored windows.

use tributary_time::Timestamp;

use crate::delete::TimeRange;
use crate::family::RetentionCutoffs;

/// What [`View::read_windows`](crate::View::read_windows) reads. A window that is older than the
/// tenant's raw data counts with the end of its rollup: see [`RetentionCutoffs::window`].
#[derive(Clone, Copy, Debug)]
pub struct WindowRequest<'a> {
    /// The windows that end in this range are read, unless they have expired.
    pub range: TimeRange,
    /// Whether each window's sum of durations is needed. Otherwise it has an undefined value.
    pub sums: bool,
    /// Whether the fine buckets are needed. Otherwise they have undefined values.
    pub buckets: bool,
    /// Windows that end at this time or before may lack their sum and buckets.
    pub values_after: Timestamp,
    /// Whether the read is for cumulative counters. These also need the opening sum, which adds up
    /// all deltas before the range, and the deleted windows.
    pub counters: bool,
    /// The times that no sum may span, in ascending order. With them, several windows may be passed
    /// as one sum, unless a cut lies between them or their group has deletes. A window that ends at
    /// a cut is before it. With `None`, each window is passed by itself.
    pub cuts: Option<&'a [Timestamp]>,
}

/// The times of a request for windows, rounded down to the boundaries of the retained rollups. A
/// read then selects the same windows whether or not compaction has downsampled them yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadRange {
    pub(super) cutoffs: RetentionCutoffs,
    /// The range of the windows that are decoded.
    pub(super) decoded: TimeRange,
    /// Decoded windows that end at this time or before are added to the opening sum.
    pub(super) from: Timestamp,
    /// Decoded windows that end at this time or before need neither their sum nor their buckets.
    pub(super) values_after: Timestamp,
    /// Whether no window needs its sum or its buckets.
    pub(super) needs_only_counts: bool,
}

impl ReadRange {
    pub(super) fn new(request: &WindowRequest<'_>, cutoffs: RetentionCutoffs) -> Self {
        let from = cutoffs.boundary(request.range.from.max(cutoffs.hours));
        let to = cutoffs.boundary(request.range.to).max(from);
        let needs_only_counts = !request.sums && !request.buckets;
        let values_after = if needs_only_counts {
            Timestamp::MAX
        } else if request.counters {
            Timestamp::MIN
        } else {
            cutoffs.boundary(request.values_after)
        };
        let decoded = TimeRange { from: if request.counters { Timestamp::MIN } else { from }, to };
        ReadRange { cutoffs, decoded, from, values_after, needs_only_counts }
    }
}
