//! The samples of one batch in the head. A series takes 20 bytes, its first sample about 12, and
//! each further one 3 to 10.
//!
//! A sample is encoded as the distance from the time before it, and the bits in which it differs
//! from the value before it.

use std::cmp::Ordering;

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Point, SampleValue, SeriesId, keep_first_values};

#[derive(Clone, Debug, Default)]
pub(crate) struct SampleBatch {
    /// In ascending order.
    series: Vec<SeriesId>,
    /// For each series, where its part of `points` ends.
    ends: Vec<u32>,
    /// The times of each series ascend.
    points: Vec<u8>,
}

/// Decodes the samples of one series.
#[derive(Clone, Debug)]
pub(crate) struct HeadPoints<'a> {
    rest: Reader<'a>,
    previous: (i64, u64),
}

/// What the first sample of a series is compared with.
const ORIGIN: (i64, u64) = (0, 0);
/// Stands in the place of the shift if the bytes of a histogram or an exemplar follow.
const COMPOSITE: u8 = u8::MAX;

impl SampleBatch {
    /// Adds a series with a greater id than all others.
    pub(super) fn push(&mut self, id: SeriesId, points: &[Point]) {
        let mut w = Writer::onto(std::mem::take(&mut self.points));
        let mut previous = ORIGIN;
        for (time_ms, value) in points {
            w.varint_u64(time_ms.wrapping_sub(std::mem::replace(&mut previous.0, *time_ms)) as u64);
            match value {
                SampleValue::Float(bits) => {
                    let changed = bits ^ std::mem::replace(&mut previous.1, *bits);
                    w.u8(changed.trailing_zeros() as u8);
                    if changed != 0 {
                        w.varint_u64(changed >> changed.trailing_zeros());
                    }
                }
                SampleValue::Composite(bytes) => {
                    w.u8(COMPOSITE);
                    w.bytes(bytes);
                }
            }
        }
        self.points = w.into_bytes();
        self.push_encoded(id, &[]);
    }

    /// Adds a batch that was applied later. Returns how many of its samples were dropped, since
    /// their time had another value.
    pub(super) fn add(&mut self, later: &SampleBatch) -> u64 {
        let earlier = std::mem::take(self);
        self.points.reserve_exact(earlier.points.len() + later.points.len());
        let mut mine = 0;
        let mut theirs = 0;
        let mut points = Vec::new();
        let mut conflicts = 0;
        loop {
            let order = match (earlier.series.get(mine), later.series.get(theirs)) {
                (Some(mine), Some(theirs)) => mine.cmp(theirs),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => break,
            };
            match order {
                Ordering::Less => self.push_encoded(earlier.series[mine], earlier.encoded(mine)),
                Ordering::Greater => self.push_encoded(later.series[theirs], later.encoded(theirs)),
                Ordering::Equal => {
                    points.clear();
                    points.extend(earlier.points(mine).chain(later.points(theirs)));
                    conflicts += keep_first_values(&mut points);
                    self.push(earlier.series[mine], &points);
                }
            }
            mine += usize::from(order.is_le());
            theirs += usize::from(order.is_ge());
        }
        self.shrink();
        conflicts
    }

    pub(crate) fn get(&self, id: SeriesId) -> Option<HeadPoints<'_>> {
        self.series.binary_search(&id).ok().map(|at| self.points(at))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SeriesId, HeadPoints<'_>)> {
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
        size_of_val(&self.series[..]) + size_of_val(&self.ends[..]) + self.points.len()
    }

    fn push_encoded(&mut self, id: SeriesId, encoded: &[u8]) {
        self.series.push(id);
        self.points.extend_from_slice(encoded);
        self.ends
            .push(u32::try_from(self.points.len()).expect("a batch is far smaller than 4 GiB"));
    }

    fn encoded(&self, at: usize) -> &[u8] {
        let begin = at.checked_sub(1).map_or(0, |before| self.ends[before] as usize);
        &self.points[begin..self.ends[at] as usize]
    }

    fn points(&self, at: usize) -> HeadPoints<'_> {
        HeadPoints { rest: Reader::new(self.encoded(at)), previous: ORIGIN }
    }
}

impl Iterator for HeadPoints<'_> {
    type Item = Point;

    fn next(&mut self) -> Option<Point> {
        const OWN: &str = "the batch has encoded them itself";
        if self.rest.is_empty() {
            return None;
        }
        let (time_ms, bits) = &mut self.previous;
        *time_ms = time_ms.wrapping_add(self.rest.varint().expect(OWN) as i64);
        match self.rest.u8().expect(OWN) {
            COMPOSITE => {
                return Some((
                    *time_ms,
                    SampleValue::Composite(self.rest.bytes().expect(OWN).into()),
                ));
            }
            shift @ 0..64 => *bits ^= self.rest.varint().expect(OWN) << shift,
            _ => {}
        }
        Some((*time_ms, SampleValue::Float(*bits)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    type Samples = BTreeMap<u128, BTreeMap<i64, u64>>;

    fn samples() -> impl Strategy<Value = Samples> {
        let points =
            btree_map(prop_oneof![0..4i64, any::<i64>()], prop_oneof![0..2u64, any::<u64>()], 1..5);
        btree_map(0..6u128, points, 0..5)
    }

    fn batch(samples: &Samples) -> SampleBatch {
        let mut batch = SampleBatch::default();
        for (id, points) in samples {
            let points = points.iter().map(|(time_ms, bits)| (*time_ms, SampleValue::Float(*bits)));
            batch.push(SeriesId(*id), &Vec::from_iter(points));
        }
        batch
    }

    proptest! {
        #[test]
        fn merged_batches_have_the_first_value_of_each_time(mut first in samples(), second in samples()) {
            let mut merged = batch(&first);
            let conflicts = merged.add(&batch(&second));
            let mut expected_conflicts = 0;
            for (id, points) in second {
                for (time_ms, bits) in points {
                    let kept = *first.entry(id).or_default().entry(time_ms).or_insert(bits);
                    expected_conflicts += u64::from(kept != bits);
                }
            }
            let found = merged.iter().map(|(id, points)| (id.0, points.map(|(time_ms, value)| (time_ms, value.float().to_bits())).collect()));
            prop_assert_eq!((Samples::from_iter(found), conflicts), (first, expected_conflicts));
        }
    }
}
