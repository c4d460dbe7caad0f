//! Finds in the catalogue which slices a read needs of a group, and which parts of them.

use std::ops::Range;

use tributary_model::{Layout, LayoutId, Tenant};
use tributary_time::{Millis, Timestamp};

use super::read_range::{ReadRange, WindowRequest};
use super::resolutions::Resolutions;
use crate::delete::TimeRange;
use crate::family::{HOUR, Tier, TimePartition};
use crate::run::{Content, Run, SeriesKind, Slice, Stream, overlapping};
use crate::shard::model::view::View;

/// The maximum number of windows in a page, if its groups have spans in every window. A window
/// takes 2 to 40 bytes, so that is at most about 20 MiB.
pub(super) const PAGE_WINDOWS: u64 = 1 << 19;

/// The size of a stored chunk, as the number of windows that take as much space. It is the minimum
/// in the estimate of how much a read loads for an entry, since that loads the whole chunk.
const CHUNK_WINDOWS: u64 = 200;

/// The size of a stored sum over an interval, such as an hour, as the number of windows that take
/// as much space. It is used to estimate how much a read loads.
const SUM_WINDOWS: u64 = 4;

/// The slices that a read needs for one kind of group, and the time ranges that it needs from each.
pub(super) struct Sources<'a> {
    cuts: Option<&'a [Timestamp]>,
    range: ReadRange,
    /// The ranges in which the groups may have deletes. Runs of these times are read window by
    /// window.
    deleted: Vec<TimeRange>,
    pub(super) slices: Vec<Slice<'a>>,
    /// The part that is read of each slice, in the order of `slices`.
    pub(super) parts: Vec<SlicePart>,
    /// The time ranges that are read, concatenated for all slices. Each of `parts` has the
    /// positions of its own.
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
            cuts: request.cuts,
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
            let width = layout.map_or(Layout::MIN_WINDOW, |layout| tier.width(layout));
            let runs = overlapping(runs, self.range.decoded);
            for day_runs in runs.chunk_by(|run, next| run.day() == next.day()) {
                let sums = self.day_sums(view, tenant, &day_runs[0], width);
                for run in sums.map_or(day_runs, std::slice::from_ref) {
                    self.add_run(run, id, tier, width);
                }
            }
        }
    }

    /// The time ranges that are read from the slice of `part`, in ascending order.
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
        width: Millis,
    ) -> Option<&'a Run> {
        let sums = view.catalogue.day_sums(tenant, run).filter(|sums| !self.has_deletes(sums))?;
        let day_runs = view.catalogue.runs_in(tenant, run.content, sums.period());
        let extent = sums.extent();
        let is_whole = extent.intersection(self.range.decoded) == extent && {
            let resolutions = self.resolutions(sums, extent, Tier::Raw, width);
            extent.overlapping(resolutions.for_stream(Stream::Values)).is_empty()
        };
        (is_whole && sums.is_sum_of(day_runs, self.range.cutoffs)).then_some(sums)
    }

    fn add_run(&mut self, run: &'a Run, layout: LayoutId, tier: Tier, width: Millis) {
        let mut extent = run.extent();
        if self.has_deletes(run) {
            // A deleted window counts from the start of its hour.
            extent.from = HOUR.start(run.first_time);
        }
        if extent.intersection(self.range.decoded).is_empty() {
            return;
        }
        let resolutions = self.resolutions(run, extent, tier, width);
        for stream in Stream::ALL.into_iter().filter(|stream| run.has(*stream)) {
            let ranges = extent.overlapping(resolutions.for_stream(stream));
            let Some((first, last)) = ranges.first().zip(ranges.last()) else { continue };
            let covered = TimeRange { from: first.from, to: last.to }.intersection(extent);
            for slice in Slice::within(run, stream, covered) {
                let inside = slice.range().overlapping(ranges);
                if inside.is_empty() {
                    continue;
                }
                let ranges = self.ranges.len()..self.ranges.len() + inside.len();
                self.ranges.extend_from_slice(inside);
                let windows = most_windows(slice.range().intersection(extent), stream, width);
                self.windows += windows;
                self.slices.push(slice);
                self.parts.push(SlicePart { layout, tier, ranges, windows });
            }
        }
    }

    /// Chooses the resolution in which each part of a run's time range is read: single windows, or
    /// the coarsest stored sums that the request allows.
    fn resolutions(&self, run: &Run, extent: TimeRange, tier: Tier, width: Millis) -> Resolutions {
        let ReadRange { decoded, from, .. } = self.range;
        let inside = extent.intersection(TimeRange { from, ..decoded });
        let has_minutes = self.reads_minute_counts(run, inside, width);
        let minute_counts = has_minutes.then_some(Stream::MinuteCounts);
        let mut resolutions = Resolutions::new(run.complete_streams().chain(minute_counts));
        if self.has_deletes(run) && run.period().to > from {
            resolutions.add_windows(decoded);
            return resolutions;
        }
        let month = TimePartition::Month.start(run.first_time);
        // Sums may reach beyond a cut if the run has nothing there.
        let moved = |cut: Timestamp| {
            if cut <= extent.from {
                month
            } else if cut >= extent.to {
                TimePartition::Month.end(month)
            } else if tier == Tier::Raw && Millis::from_mins(5) % width == Millis::ZERO {
                // A cut at 12:00:07 separates the same windows of 10 s as one at 12:00:00.
                cut.floor(width)
            } else {
                cut
            }
        };
        let mut previous = moved(from);
        resolutions.add(TimeRange { from: moved(decoded.from), to: previous });
        if self.cuts.is_none() {
            resolutions.add_windows(TimeRange { from: previous, to: decoded.to });
            return resolutions;
        }
        for cut in self.cuts_in(inside).chain([decoded.to]) {
            let to = moved(cut).max(previous);
            resolutions.add(TimeRange { from: previous, to });
            previous = to;
        }
        resolutions
    }

    /// Whether the counts by the minute replace the windows of a run in this range. With cuts
    /// inside minutes, the windows would have to be loaded as well.
    fn reads_minute_counts(&self, run: &Run, range: TimeRange, width: Millis) -> bool {
        run.has(Stream::MinuteCounts)
            && self.range.needs_only_counts
            && self.cuts.is_some()
            && Millis::MINUTE % width == Millis::ZERO
            && self.cuts_in(range).all(|cut| cut.offset_in(Millis::MINUTE) == Millis::ZERO)
    }

    /// The cuts that divide a range, as they apply to stored windows.
    fn cuts_in(&self, range: TimeRange) -> impl Iterator<Item = Timestamp> {
        let cuts = self.cuts.unwrap_or_default();
        let later = &cuts[cuts.partition_point(|cut| *cut <= range.from)..];
        let later = later.iter().map(|cut| self.range.cutoffs.boundary(*cut));
        later.take_while(move |cut| *cut < range.to)
    }
}

/// Estimates how much is loaded at most for one group's entry with data in `range`, as a number of
/// windows. It is never less than the size of a chunk.
fn most_windows(range: TimeRange, stream: Stream, width: Millis) -> u64 {
    let range_ms = range.to.abs_diff(range.from).as_ms() as u64;
    let intervals = |length: Millis| range_ms.div_ceil(length.as_ms() as u64);
    let windows = match stream.interval() {
        None => intervals(width),
        Some(_) if stream == Stream::MinuteCounts => intervals(Millis::MINUTE),
        Some(TimePartition::Part { length }) => SUM_WINDOWS * intervals(length),
        Some(TimePartition::Month) => SUM_WINDOWS * intervals(Millis::from_days(31)),
    };
    windows.max(CHUNK_WINDOWS)
}
