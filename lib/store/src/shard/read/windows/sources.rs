//! Finds in the catalogue which slices a read needs of a group, and which parts of them.

use std::ops::Range;

use tributary_model::{Layout, LayoutId, Tenant};

use super::read_range::{ReadRange, WindowRequest};
use super::resolutions::Resolutions;
use crate::delete::TimeRange;
use crate::family::{DAY_MS, HOUR, Tier, TimePartition};
use crate::run::{Content, Run, SeriesKind, Slice, Stream, overlapping};
use crate::shard::model::view::View;

/// The maximum number of windows in a page, if its groups have spans in every window. A window
/// takes 2 to 40 bytes, so that is at most about 20 MiB.
pub(super) const PAGE_WINDOWS: u64 = 1 << 19;

/// The size of a chunk, as the equivalent number of windows. Loading an entry loads all others of
/// its chunk too.
const CHUNK_WINDOWS: u64 = 200;

/// The size of a sum, as the equivalent number of windows.
const SUM_WINDOWS: u64 = 4;

/// The slices that a read needs for one kind of group, and the time ranges that it needs from each.
pub(super) struct Sources<'a> {
    cuts_ms: Option<&'a [i64]>,
    range: ReadRange,
    /// The ranges in which the groups may have deletes. Runs of these times are read window by
    /// window.
    deleted: Vec<TimeRange>,
    pub(super) slices: Vec<Slice<'a>>,
    /// What is read of each of these slices.
    pub(super) parts: Vec<SlicePart>,
    /// The ranges to which the parts refer.
    ranges: Vec<TimeRange>,
    /// The maximum number of windows that one group can have in all slices together.
    pub(super) windows: u64,
}

pub(super) struct SlicePart {
    pub(super) layout: LayoutId,
    pub(super) tier: Tier,
    ranges: Range<usize>,
    windows: u64,
}

impl<'a> Sources<'a> {
    pub(super) fn new(
        request: &WindowRequest<'a>,
        range: ReadRange,
        deleted: Vec<TimeRange>,
    ) -> Self {
        Sources {
            cuts_ms: request.cuts_ms,
            range,
            deleted,
            slices: Vec::new(),
            parts: Vec::new(),
            ranges: Vec::new(),
            windows: 0,
        }
    }

    /// Adds the slices of all runs of one kind.
    pub(super) fn add_runs(&mut self, view: &'a View, tenant: &Tenant, wanted: SeriesKind) {
        for runs in view.catalogue.group_runs(tenant) {
            let (kind, id, tier) = match runs[0].content {
                Content::Deltas { kind, layout, tier } => (kind, layout, tier),
                Content::OperationSums { layout, .. } => {
                    (SeriesKind::Operations, layout, Some(Tier::Raw))
                }
                _ => continue,
            };
            if kind != wanted {
                continue;
            }
            // The decoder reports a layout that is unknown.
            let layout = view.layouts.get(&(tenant.clone(), id));
            let tier = tier.unwrap_or(Tier::Hours);
            let width_ms =
                layout.map_or(Layout::MIN_WINDOW_MS.into(), |layout| tier.width_ms(layout));
            let runs = overlapping(runs, self.range.decoded);
            for day_runs in runs.chunk_by(|run, next| run.day() == next.day()) {
                let sums = self.day_sums(view, tenant, &day_runs[0], width_ms);
                for run in sums.map_or(day_runs, std::slice::from_ref) {
                    self.add_run(run, id, tier, width_ms);
                }
            }
        }
    }

    /// The times that are read of a slice, in ascending order.
    pub(super) fn ranges(&self, part: &SlicePart) -> &[TimeRange] {
        &self.ranges[part.ranges.clone()]
    }

    /// Divides the slices into pieces that each fit into a page. There is only one piece, unless a
    /// single group is too large for a page.
    pub(super) fn pieces(&self) -> Vec<Range<usize>> {
        let mut pieces = Vec::new();
        let mut first = 0;
        let mut windows = 0;
        for (index, part) in self.parts.iter().enumerate() {
            if windows + part.windows > PAGE_WINDOWS && index > first {
                pieces.push(first..index);
                first = index;
                windows = 0;
            }
            windows += part.windows;
        }
        pieces.push(first..self.parts.len());
        pieces
    }

    fn has_deletes(&self, run: &Run) -> bool {
        self.deleted.iter().any(|range| !range.intersection(run.period()).is_empty())
    }

    /// Returns the run of daily sums that can be read in place of all runs on the day of `run`, if
    /// there is one.
    fn day_sums(
        &self,
        view: &'a View,
        tenant: &Tenant,
        run: &Run,
        width_ms: i64,
    ) -> Option<&'a Run> {
        let sums = view.catalogue.day_sums(tenant, run).filter(|sums| !self.has_deletes(sums))?;
        let day_runs = view.catalogue.runs_in(tenant, run.content, sums.period());
        let extent = sums.extent();
        let is_whole = extent.intersection(self.range.decoded) == extent && {
            let resolutions = self.resolutions(sums, extent, Tier::Raw, width_ms);
            extent.overlapping(resolutions.for_stream(Stream::Values)).is_empty()
        };
        (is_whole && sums.is_sum_of(day_runs, self.range.cutoffs)).then_some(sums)
    }

    fn add_run(&mut self, run: &'a Run, layout: LayoutId, tier: Tier, width_ms: i64) {
        let mut extent = run.extent();
        if self.has_deletes(run) {
            // A deleted window counts from the start of its hour.
            extent.from_ms = HOUR.start(run.first_ms);
        }
        if extent.intersection(self.range.decoded).is_empty() {
            return;
        }
        let resolutions = self.resolutions(run, extent, tier, width_ms);
        for stream in run.streams() {
            let ranges = extent.overlapping(resolutions.for_stream(stream));
            let Some((first, last)) = ranges.first().zip(ranges.last()) else { continue };
            let covered =
                TimeRange { from_ms: first.from_ms, to_ms: last.to_ms }.intersection(extent);
            for slice in Slice::within(run, stream, covered) {
                let inside = slice.range().overlapping(ranges);
                if inside.is_empty() {
                    continue;
                }
                let ranges = self.ranges.len()..self.ranges.len() + inside.len();
                self.ranges.extend_from_slice(inside);
                let windows = most_windows(slice.range().intersection(extent), stream, width_ms);
                self.windows += windows;
                self.slices.push(slice);
                self.parts.push(SlicePart { layout, tier, ranges, windows });
            }
        }
    }

    /// Divides the times at which a run has data among its streams.
    fn resolutions(&self, run: &Run, extent: TimeRange, tier: Tier, width_ms: i64) -> Resolutions {
        let ReadRange { decoded, from_ms, cutoffs, .. } = self.range;
        let mut resolutions = Resolutions::new(run.streams());
        if self.has_deletes(run) && run.period().to_ms > from_ms {
            resolutions.add_windows(decoded);
            return resolutions;
        }
        let month_ms = TimePartition::Month.start(run.first_ms);
        // Sums may reach beyond a cut if the run has nothing there.
        let moved = |cut_ms: i64| {
            if cut_ms <= extent.from_ms {
                month_ms
            } else if cut_ms >= extent.to_ms {
                TimePartition::Month.end(month_ms)
            } else if tier == Tier::Raw && 300_000 % width_ms == 0 {
                // A cut at 12:00:07 separates the same windows of 10 s as one at 12:00:00.
                cut_ms - cut_ms.rem_euclid(width_ms)
            } else {
                cut_ms
            }
        };
        let mut previous_ms = moved(from_ms);
        resolutions.add(TimeRange { from_ms: moved(decoded.from_ms), to_ms: previous_ms });
        let Some(cuts_ms) = self.cuts_ms else {
            resolutions.add_windows(TimeRange { from_ms: previous_ms, to_ms: decoded.to_ms });
            return resolutions;
        };
        let inside = extent.intersection(TimeRange { from_ms, ..decoded });
        let later = &cuts_ms[cuts_ms.partition_point(|cut_ms| *cut_ms <= inside.from_ms)..];
        let later = later.iter().map(|cut_ms| cutoffs.boundary(*cut_ms));
        for cut_ms in later.take_while(|cut_ms| *cut_ms < inside.to_ms).chain([decoded.to_ms]) {
            let to_ms = moved(cut_ms).max(previous_ms);
            resolutions.add(TimeRange { from_ms: previous_ms, to_ms });
            previous_ms = to_ms;
        }
        resolutions
    }
}

/// The most windows that the chunk of an entry with data in this range can have.
fn most_windows(range: TimeRange, stream: Stream, width_ms: i64) -> u64 {
    let intervals = |length_ms: i64| range.to_ms.abs_diff(range.from_ms).div_ceil(length_ms as u64);
    let windows = match stream.interval() {
        None => intervals(width_ms),
        Some(TimePartition::Part { length_ms }) => SUM_WINDOWS * intervals(length_ms),
        Some(TimePartition::Month) => SUM_WINDOWS * intervals(31 * DAY_MS),
    };
    windows.max(CHUNK_WINDOWS)
}
