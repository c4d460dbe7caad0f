//! The samples of one batch in the head. A series takes 20 bytes, its first sample about 12, and
//! each further one 3 to 10.
//!
//! A sample is encoded as the distance from the time before it, and the bits in which it differs
//! from the value before it.

use std::cmp::Ordering;

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Point, SampleValue, SeriesId, keep_first_values};
use tributary_time::Timestamp;

/// The encoded samples of one tenant's batch, by series.
#[derive(Clone, Debug, Default)]
pub(crate) struct SampleBatch {
    /// The ids of the series, in ascending order.
    series: Vec<SeriesId>,
    /// For each series, where its part of `points` ends.
    ends: Vec<u32>,
    /// The encoded samples of all series, one series after the other. The times of each series
    /// ascend.
    points: Vec<u8>,
}

/// Decodes the samples of one series.
#[derive(Clone, Debug)]
pub(crate) struct HeadPoints<'a> {
    rest: Reader<'a>,
    previous: (i64, u64),
}

/// The time and the float bits from which the first sample of a series is encoded as a difference.
const ORIGIN: (i64, u64) = (0, 0);
/// The marker of a sample that is a histogram or an exemplar, whose bytes follow. For a float, this
/// byte is the number of trailing zeros in its XOR with the previous float.
const COMPOSITE: u8 = u8::MAX;

impl SampleBatch {
    /// Adds a series with a greater id than all others.
    pub(super) fn push(&mut self, id: SeriesId, points: &[Point]) {
        self.write_points(ORIGIN, points);
        self.push_encoded(id, &[]);
    }

    /// Merges this batch with one whose samples count only at times that this one lacks. Also
    /// returns how many of them were dropped, since their time already had another value.
    pub(super) fn merged(&self, later: &SampleBatch) -> (SampleBatch, u64) {
        let series = self.series.len().max(later.series.len());
        let mut merged = SampleBatch {
            series: Vec::with_capacity(series),
            ends: Vec::with_capacity(series),
            points: Vec::with_capacity(self.points.len() + later.points.len()),
        };
        let mut mine = 0;
        let mut theirs = 0;
        let mut conflicts = 0;
        loop {
            let order = match (self.series.get(mine), later.series.get(theirs)) {
                (Some(mine), Some(theirs)) => mine.cmp(theirs),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => break,
            };
            match order {
                Ordering::Less => merged.push_encoded(self.series[mine], self.encoded(mine)),
                Ordering::Greater => {
                    merged.push_encoded(later.series[theirs], later.encoded(theirs));
                }
                Ordering::Equal => {
                    let id = self.series[mine];
                    conflicts += merged.push_joined(id, self.encoded(mine), later.encoded(theirs));
                }
            }
            mine += usize::from(order.is_le());
            theirs += usize::from(order.is_ge());
        }
        merged.shrink();
        (merged, conflicts)
    }

    pub(crate) fn get(&self, id: SeriesId) -> Option<HeadPoints<'_>> {
        self.series.binary_search(&id).ok().map(|at| self.points(at))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SeriesId, HeadPoints<'_>)> {
        self.series.iter().enumerate().map(|(at, id)| (*id, self.points(at)))
    }

    pub(crate) fn is_empty(&self) -> bool {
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

    /// Adds a series by joining two lists of its encoded samples. Returns the number of samples
    /// that were dropped because their time already had another value. Usually `later` just
    /// continues `earlier`, and then only its first sample is encoded anew.
    fn push_joined(&mut self, id: SeriesId, earlier: &[u8], later: &[u8]) -> u64 {
        let mut after = HeadPoints::new(later);
        if let Some(first @ (_, SampleValue::Float(_))) = after.next() {
            let mut before = HeadPoints::new(earlier);
            while before.next().is_some() {}
            if first.0.as_ms() > before.previous.0 {
                self.points.extend_from_slice(earlier);
                self.write_points(before.previous, &[first]);
                self.push_encoded(id, &later[later.len() - after.rest.left()..]);
                return 0;
            }
        }
        let mut points: Vec<_> = HeadPoints::new(earlier).chain(HeadPoints::new(later)).collect();
        let conflicts = keep_first_values(&mut points);
        self.push(id, &points);
        conflicts
    }

    /// Encodes and appends points. `previous` is the time of the sample before them, and the bits
    /// of the last float.
    fn write_points(&mut self, mut previous: (i64, u64), points: &[Point]) {
        let mut w = Writer::onto(std::mem::take(&mut self.points));
        for (time, value) in points {
            let time_ms = time.as_ms();
            w.varint_u64(time_ms.wrapping_sub(std::mem::replace(&mut previous.0, time_ms)) as u64);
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
        HeadPoints::new(self.encoded(at))
    }
}

impl<'a> HeadPoints<'a> {
    fn new(encoded: &'a [u8]) -> Self {
        HeadPoints { rest: Reader::new(encoded), previous: ORIGIN }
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
        let time = Timestamp::from_ms(*time_ms);
        match self.rest.u8().expect(OWN) {
            COMPOSITE => {
                return Some((time, SampleValue::Composite(self.rest.bytes().expect(OWN).into())));
            }
            shift @ 0..64 => *bits ^= self.rest.varint().expect(OWN) << shift,
            _ => {}
        }
        Some((time, SampleValue::Float(*bits)))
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
            let points: Vec<_> = points
                .iter()
                .map(|(time_ms, bits)| (Timestamp::from_ms(*time_ms), SampleValue::Float(*bits)))
                .collect();
            batch.push(SeriesId(*id), &points);
        }
        batch
    }

    proptest! {
        #[test]
        fn merged_batches_have_the_first_value_of_each_time(mut first in samples(), second in samples()) {
            let (merged, conflicts) = batch(&first).merged(&batch(&second));
            let mut expected_conflicts = 0;
            for (id, points) in second {
                for (time_ms, bits) in points {
                    let kept = *first.entry(id).or_default().entry(time_ms).or_insert(bits);
                    expected_conflicts += u64::from(kept != bits);
                }
            }
            let found = merged.iter().map(|(id, points)| (id.0, points.map(|(time, value)| (time.as_ms(), value.float().to_bits())).collect()));
            prop_assert_eq!((found.collect::<Samples>(), conflicts), (first, expected_conflicts));
        }
    }
}
