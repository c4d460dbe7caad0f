//! The open windows of one producer: what its requests added since the last flush.
//!
//! They know the first journal record that contributed to them, since the journal must keep all
//! records from there on.

use std::collections::BTreeMap;

use tributary_model::{Layout, RequestSamples, SampleRow, WindowEnd};
use tributary_otlp::{GroupTable, RequestDeltas, WindowDeltas};
use tributary_time::Timestamp;
use tributary_wal::Index;

use crate::journal::record::FlushScope;

#[derive(Debug, Default)]
pub(crate) struct OpenWindows {
    deltas: WindowDeltas,
    /// The samples of requests, in the order of the journal.
    samples: Vec<RequestSamples>,
    /// For each open window, the index of the first journal record that added to it.
    first: BTreeMap<WindowEnd, Index>,
    first_with_samples: Option<Index>,
}

impl OpenWindows {
    pub(crate) fn is_empty(&self) -> bool {
        self.deltas.is_empty() && self.samples.is_empty()
    }

    pub(crate) fn deltas(&self) -> &WindowDeltas {
        &self.deltas
    }

    pub(crate) fn bytes(&self) -> usize {
        self.deltas.bytes() + self.samples.iter().map(RequestSamples::bytes).sum::<usize>()
    }

    /// The first record that contributed to an open window or sample.
    pub(crate) fn first_needed(&self) -> Option<Index> {
        self.first.values().copied().chain(self.first_with_samples).min()
    }

    /// Adds a request's deltas. Must be called in journal order.
    pub(crate) fn merge(&mut self, at: Index, layout: &Layout, request: &RequestDeltas) {
        for end in &request.windows {
            self.first.entry(*end).or_insert(at);
        }
        self.deltas.merge(layout, request);
    }

    pub(crate) fn merge_samples(&mut self, at: Index, samples: RequestSamples) {
        self.first_with_samples.get_or_insert(at);
        self.samples.push(samples);
    }

    /// Merges `earlier` into these windows. Its data must come from earlier journal records.
    pub(crate) fn absorb(&mut self, earlier: OpenWindows) {
        self.deltas.absorb(earlier.deltas);
        self.samples.splice(..0, earlier.samples);
        self.first.extend(earlier.first);
        self.first_with_samples = earlier.first_with_samples.or(self.first_with_samples);
    }

    /// Whether a flush would contain anything.
    pub(crate) fn would_take(&self, scope: FlushScope, watermark: Timestamp) -> bool {
        self.first_with_samples.is_some()
            || self.first.keys().any(|end| takes(scope, watermark, *end))
    }

    /// The series of all unflushed requests with samples, in the order of the journal.
    pub(crate) fn series(&self) -> Vec<SampleRow<'_>> {
        let count = self.samples.iter().map(|request| request.rows().len()).sum();
        let mut series = Vec::with_capacity(count);
        for request in &self.samples {
            series.extend(request.rows());
        }
        series
    }

    /// The number of batches that a flush needs, by shard. `series` is the result of
    /// [`Self::series`], with `is_known` set where the shard has the labels.
    pub(crate) fn batch_counts(
        &self,
        scope: FlushScope,
        watermark: Timestamp,
        series: &[SampleRow<'_>],
        shards: u16,
        groups: &GroupTable,
    ) -> BTreeMap<u16, u32> {
        self.deltas.batch_counts(|end| takes(scope, watermark, end), series, shards, groups)
    }

    /// Removes and returns the windows that a flush with this scope and watermark contains,
    /// together with all samples.
    pub(crate) fn take(&mut self, scope: FlushScope, watermark: Timestamp) -> OpenWindows {
        OpenWindows {
            deltas: self.deltas.take(|end| takes(scope, watermark, end)),
            samples: std::mem::take(&mut self.samples),
            first: self.first.extract_if(.., |end, _| takes(scope, watermark, *end)).collect(),
            first_with_samples: self.first_with_samples.take(),
        }
    }
}

fn takes(scope: FlushScope, watermark: Timestamp, end: WindowEnd) -> bool {
    let has_ended = end.timestamp() <= watermark;
    match scope {
        FlushScope::Ended { ahead } => {
            has_ended || end.timestamp() > watermark.saturating_add(ahead)
        }
        FlushScope::FirstPart => has_ended,
        FlushScope::All => true,
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::Tenant;
    use tributary_otlp::{GroupIndex, GroupNumber};
    use tributary_time::Millis;

    use super::*;

    fn request(ends: &[i64]) -> RequestDeltas {
        let mut request = RequestDeltas::new(Layout::default().id());
        for end in ends {
            let window = request.add_window(WindowEnd(*end));
            request.add_cell(
                GroupIndex(0),
                GroupNumber(0),
                window,
                tributary_otlp::Observation::from_duration(&Layout::default(), 1000),
            );
        }
        request
    }

    fn merge(open: &mut OpenWindows, at: u64, ends: &[i64]) {
        open.merge(Index(at), &Layout::default(), &request(ends));
    }

    const ENDED: FlushScope = FlushScope::Ended { ahead: Millis::from_secs(30) };

    #[test]
    fn a_flush_takes_ended_windows_and_those_far_ahead() {
        let mut open = OpenWindows::default();
        merge(&mut open, 5, &[10_000, 20_000]);
        merge(&mut open, 6, &[20_000, 30_000, 600_000]);
        let taken = open.take(ENDED, Timestamp::from_secs(20));
        assert_eq!(taken.first_needed(), Some(Index(5)));
        let ends: Vec<_> = taken.deltas.window_ends().map(|end| end.0).collect();
        assert_eq!(ends, [10_000, 20_000, 600_000]);
        assert_eq!(open.first_needed(), Some(Index(6)));
        assert!(!open.would_take(ENDED, Timestamp::from_secs(20)));
        assert_eq!(open.take(ENDED, Timestamp::from_secs(20)).first_needed(), None);
        assert_eq!(open.take(FlushScope::All, Timestamp::MIN).first_needed(), Some(Index(6)));
        assert!(open.is_empty() && open.first_needed().is_none());
    }

    #[test]
    fn a_partial_flush_leaves_windows_far_ahead_open() {
        let mut open = OpenWindows::default();
        merge(&mut open, 5, &[10_000, 20_000, 600_000]);
        let part = open.deltas().part(1, WindowEnd(i64::MIN), WindowEnd(20_000));
        assert_eq!(part, Some(WindowEnd(10_000)), "one window is always taken");
        assert_eq!(open.deltas().part(1 << 20, WindowEnd(i64::MIN), WindowEnd(20_000)), None);
        let taken = open.take(FlushScope::FirstPart, Timestamp::from_secs(10));
        let ends =
            |deltas: &WindowDeltas| deltas.window_ends().map(|end| end.0).collect::<Vec<_>>();
        assert_eq!(
            (ends(&taken.deltas), ends(open.deltas())),
            (vec![10_000], vec![20_000, 600_000])
        );
    }

    #[test]
    fn restored_windows_are_the_same_as_if_they_had_stayed_open() {
        let mut together = OpenWindows::default();
        let mut earlier = OpenWindows::default();
        let mut later = OpenWindows::default();
        for (at, ends) in [(5, [10_000, 20_000]), (6, [20_000, 30_000])] {
            merge(&mut together, at, &ends);
            merge(if at == 5 { &mut earlier } else { &mut later }, at, &ends);
        }
        later.absorb(earlier);
        assert_eq!(later.first, together.first);
        assert_eq!(later.deltas().len(), together.deltas().len());
    }

    #[test]
    fn samples_go_with_the_next_flush() {
        let mut open = OpenWindows::default();
        let mut with_sample = tributary_model::RequestSamplesBuilder::new(&Tenant::default());
        with_sample.add(&mut vec![("__name__", "up")], &[(Timestamp::from_ms(1), 1.0.into())]);
        open.merge_samples(Index(3), with_sample.finish());
        assert_eq!(open.first_needed(), Some(Index(3)));
        assert_eq!(
            open.batch_counts(ENDED, Timestamp::EPOCH, &open.series(), 4, &GroupTable::new(1))
                .len(),
            1
        );
        assert_eq!(open.take(ENDED, Timestamp::EPOCH).series().len(), 1);
        assert!(open.is_empty());
    }
}
