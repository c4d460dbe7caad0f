//! Samples that are stored as they are, such as a node's own metrics.

use std::fmt;

use crate::codec::Writer;
use crate::id_hasher::IdHasher;
use crate::labels::Labels;
use crate::sample_value::SampleValue;
use crate::spans::group::shard_of;
use crate::tenant::Tenant;

/// A sample series' id: a 128-bit hash over tenant and labels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesId(pub u128);

/// The version of the series encoding: the first byte that is hashed. No group encoding begins with
/// it.
const SERIES_V1: u8 = 129;

impl SeriesId {
    pub fn of(tenant: &Tenant, labels: &Labels) -> Self {
        let mut w = Writer::new();
        labels.encode(&mut w);
        SeriesId(SeriesId::hasher(tenant).hash(&w.into_bytes()))
    }

    pub(crate) fn hasher(tenant: &Tenant) -> IdHasher {
        IdHasher::new(SERIES_V1, tenant)
    }

    pub fn shard(self, shards: u16) -> u16 {
        shard_of(self.0, shards)
    }
}

/// One sample of a series: its time in milliseconds, and its value.
pub type Point = (i64, SampleValue);

/// Sorts points by time, and keeps the first of each time. Returns how many of the others had
/// another value.
pub fn keep_first_values(points: &mut Vec<Point>) -> u64 {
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
        let id = SeriesId::of(&Tenant::default(), &up);
        assert_eq!(format!("{id:?}"), PINNED);
    }

    const PINNED: &str = "d06a747ebddb5d93a023d82ae3bf32b3";
}
