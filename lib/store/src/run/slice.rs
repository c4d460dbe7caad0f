//! A slice of one stream of a run: the unit in which chunks are sorted by id.

use tributary_time::Timestamp;

use super::content::Stream;
use super::description::Run;
use crate::delete::TimeRange;
use crate::family::KeyWriter;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Slice<'a> {
    pub(crate) run: &'a Run,
    pub(crate) stream: Stream,
    pub(crate) start: Timestamp,
}

impl<'a> Slice<'a> {
    /// The slices of a stream that overlap a range, which must not reach beyond the run's period.
    pub(crate) fn within(
        run: &'a Run,
        stream: Stream,
        range: TimeRange,
    ) -> impl Iterator<Item = Self> {
        let starts = run.content.slices(stream).starts(range);
        starts.map(move |start| Slice { run, stream, start })
    }

    /// The slices of a run's coarsest stream. They are the cheapest way to find every group or
    /// series of the run.
    pub(crate) fn coarsest(run: &'a Run) -> impl Iterator<Item = Self> {
        let stream = run.complete_streams().next_back().unwrap_or(Stream::Values);
        Slice::within(run, stream, run.extent())
    }

    pub(crate) fn range(self) -> TimeRange {
        let to = self.run.content.slices(self.stream).end(self.start);
        TimeRange { from: self.start, to }
    }

    /// The common key prefix of the slice's chunks.
    pub(crate) fn prefix(self) -> KeyWriter {
        self.run.rows().prefix().u8(self.stream as u8).time(self.start)
    }
}
