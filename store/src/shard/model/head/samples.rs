//! The samples of one batch in the head. A series takes 20 bytes, and each of its samples 16.

use tributary_spanmetrics::{Point, SeriesId};

#[derive(Clone, Debug, Default)]
pub(crate) struct SampleBatch {
    /// In ascending order.
    series: Vec<SeriesId>,
    /// For each series, where its part of `points` ends.
    ends: Vec<u32>,
    /// The times of each series ascend.
    points: Vec<Point>,
}

impl SampleBatch {
    /// Adds a series with a greater id than all others.
    pub(super) fn push(&mut self, id: SeriesId, points: &[Point]) {
        self.series.push(id);
        self.points.extend_from_slice(points);
        self.ends
            .push(u32::try_from(self.points.len()).expect("a batch is far smaller than 4 GiB"));
    }

    /// Adds a batch that was applied later. Returns how many of its samples were dropped, since their time had another value.
    pub(super) fn add(&mut self, later: &SampleBatch) -> u64 {
        let earlier = std::mem::take(self);
        self.points.reserve_exact(earlier.points.len() + later.points.len());
        let (mut mine, mut theirs) = (earlier.iter().peekable(), later.iter().peekable());
        let (mut points, mut conflicts) = (Vec::new(), 0);
        while let Some(id) = mine.peek().into_iter().chain(theirs.peek()).map(|(id, _)| *id).min() {
            points.clear();
            for (_, of_series) in
                [mine.next_if(|(mine, _)| *mine == id), theirs.next_if(|(theirs, _)| *theirs == id)]
                    .into_iter()
                    .flatten()
            {
                points.extend_from_slice(of_series);
            }
            conflicts += keep_first_values(&mut points);
            self.push(id, &points);
        }
        self.shrink();
        conflicts
    }

    pub(crate) fn get(&self, id: SeriesId) -> Option<&[Point]> {
        self.series.binary_search(&id).ok().map(|at| self.points(at))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SeriesId, &[Point])> {
        self.series.iter().enumerate().map(|(at, id)| (*id, self.points(at)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    pub(super) fn shrink(&mut self) {
        self.series.shrink_to_fit();
        self.ends.shrink_to_fit();
        self.points.shrink_to_fit();
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.series[..]) + size_of_val(&self.ends[..]) + size_of_val(&self.points[..])
    }

    fn points(&self, at: usize) -> &[Point] {
        let begin = at.checked_sub(1).map_or(0, |before| self.ends[before] as usize);
        &self.points[begin..self.ends[at] as usize]
    }
}

/// Sorts points by time, and keeps the first of each time. Returns how many of the others had another value.
pub(crate) fn keep_first_values(points: &mut Vec<Point>) -> u64 {
    let mut conflicts = 0;
    if !points.is_sorted_by(|a, b| a.0 < b.0) {
        points.sort_by_key(|(time_ms, _)| *time_ms);
        points.dedup_by(|later, first| {
            conflicts += u64::from(later.0 == first.0 && later.1 != first.1);
            later.0 == first.0
        });
    }
    conflicts
}
