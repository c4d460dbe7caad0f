//! Samples that are stored as they are, such as a node's own metrics.

use std::fmt;
use std::ops::RangeInclusive;

use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::{Reader, Writer};
use crate::id_hasher::IdHasher;
use crate::labels::{Labels, METRIC_NAME};
use crate::sample_value::SampleValue;
use crate::spans::group::shard_of;
use crate::tenant::Tenant;

/// A sample series' id: a hash of its metric's name in the first 32 bits, and a hash of its tenant
/// and all its labels in the other 96. So the series of a metric are neighbours in a shard.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesId(pub u128);

/// The version of the series encoding: the first byte that is hashed. No group encoding begins with
/// it.
const SERIES_V1: u8 = 129;

/// The number of bits of a series id below the hash of the metric's name.
const BELOW_METRIC: u32 = 96;
const LABELS_MASK: u128 = (1 << BELOW_METRIC) - 1;

impl SeriesId {
    pub fn from_labels(tenant: &Tenant, labels: &Labels) -> Self {
        let mut w = Writer::new();
        labels.encode(&mut w);
        SeriesId::from_encoded(&mut SeriesId::hasher(tenant), &w.into_bytes())
    }

    pub(crate) fn hasher(tenant: &Tenant) -> IdHasher {
        IdHasher::new(SERIES_V1, tenant)
    }

    /// The id of encoded labels, which must be valid.
    #[inline]
    pub(crate) fn from_encoded(hasher: &mut IdHasher, labels: &[u8]) -> Self {
        let first = first_id_of(metric_name(labels).unwrap_or_default());
        SeriesId(first | hasher.hash(labels) & LABELS_MASK)
    }

    /// The range that has the ids of a metric's series. Rarely, two metrics share one.
    pub fn range_of(metric: &str) -> RangeInclusive<Self> {
        let first = first_id_of(metric.as_bytes());
        SeriesId(first)..=SeriesId(first | LABELS_MASK)
    }

    pub fn shard(self, shards: u16) -> u16 {
        shard_of(self.0 << (u128::BITS - BELOW_METRIC), shards)
    }
}

fn first_id_of(metric: &[u8]) -> u128 {
    u128::from(xxh3_64(metric)) << BELOW_METRIC
}

/// The metric's name in encoded labels. It is the first label, unless one begins with a capital.
fn metric_name(labels: &[u8]) -> Option<&[u8]> {
    let mut r = Reader::new(labels);
    for _ in 0..r.varint().ok()? {
        let name = r.bytes().ok()?;
        let value = r.bytes().ok()?;
        if name == METRIC_NAME.as_bytes() {
            return Some(value);
        }
    }
    None
}

/// One sample of a series: its time and its value.
pub type Point = (Timestamp, SampleValue);

/// Sorts points by time, and keeps the first of each time. Returns how many of the others had
/// another value.
pub fn keep_first_values(points: &mut Vec<Point>) -> u64 {
    let mut conflicts = 0;
    if !points.is_sorted_by(|a, b| a.0 < b.0) {
        points.sort_by_key(|(time, _)| *time);
        points.dedup_by(|later, first| {
            conflicts += u64::from(later.0 == first.0 && later.1 != first.1);
            later.0 == first.0
        });
    }
    conflicts
}

/// The size of points in bytes, as limits count it: 16 for each, and the buckets and labels of
/// histograms and exemplars.
pub fn points_bytes(points: &[Point]) -> usize {
    points.iter().map(|(_, value)| size_of::<(i64, f64)>() + value.heap_bytes()).sum()
}

impl fmt::Debug for SeriesId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_pinned() {
        let up = Labels::from_pairs([("__name__", "up"), ("job", "tributary")]);
        let id = SeriesId::from_labels(&Tenant::default(), &up);
        assert_eq!(format!("{id:?}"), PINNED);
    }

    #[test]
    fn the_series_of_a_metric_are_neighbours_and_spread_over_the_shards() {
        let instance_id = |number: u32| {
            let pairs = [("Zone", "a"), ("__name__", "up"), ("instance", &number.to_string())];
            SeriesId::from_labels(&Tenant::default(), &Labels::from_pairs(pairs))
        };
        let ids: Vec<_> = (0..100).map(instance_id).collect();
        assert!(ids.iter().all(|id| SeriesId::range_of("up").contains(id)));
        assert!(!ids.iter().any(|id| SeriesId::range_of("down").contains(id)));
        assert!((0..4).all(|shard| ids.iter().any(|id| id.shard(4) == shard)));
    }

    const PINNED: &str = "3252f164bddb5d93a023d82ae3bf32b3";
}
