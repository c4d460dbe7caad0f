//! A cache of the groups and series that recently had data, and the days under which each is
//! indexed.
//!
//! A series that is not in the cache is defined and indexed again, which changes nothing if it was
//! before. So the cache needs memory for active series only, and applying a command needs no lookup
//! in the database.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

use crate::family::Day;

#[derive(Debug, Default)]
pub(crate) struct ActiveSeriesCache {
    recent: Days,
    /// Series that had no data since the cache was last rotated.
    previous: Days,
}

type Days = HashMap<[u32; 4], ActiveDays, BuildHasherDefault<IdHasher>>;

/// The last day under which a series is indexed, and which of the 32 days before it. Late data
/// mostly belongs to these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ActiveDays {
    last: Day,
    /// One bit for each earlier day; the lowest is the day before `last`.
    before: u32,
}

/// The cache is rotated once it holds this many times as many series as were recently active, plus
/// `MIN_SERIES`.
const SIZE_FACTOR: usize = 4;
/// Number of series below which the cache is never rotated.
const MIN_SERIES: usize = 10_000;

impl ActiveSeriesCache {
    /// Returns `None` if the series is not in the cache.
    pub(crate) fn days(&self, id: u128) -> Option<ActiveDays> {
        let id = id_words(id);
        self.recent.get(&id).or_else(|| self.previous.get(&id)).copied()
    }

    pub(crate) fn insert(&mut self, id: u128, day: Day) {
        let days = self.days(id).map_or(ActiveDays { last: day, before: 0 }, |days| days.with(day));
        self.recent.insert(id_words(id), days);
    }

    /// Removes a series, so that its next data defines it again.
    pub(crate) fn remove(&mut self, id: u128) {
        let id = id_words(id);
        self.recent.remove(&id);
        self.previous.remove(&id);
    }

    /// Drops series without recent data, once the cache is large. `active`: number of series that
    /// had data since the last checkpoint.
    pub(crate) fn rotate(&mut self, active: usize) {
        if self.recent.len() + self.previous.len() > SIZE_FACTOR * active + MIN_SERIES {
            self.previous = std::mem::take(&mut self.recent);
        }
    }
}

impl ActiveDays {
    pub(crate) fn has(self, day: Day) -> bool {
        match self.last.0.checked_sub(day.0) {
            Some(0) => true,
            Some(back @ 1..=32) => self.before & 1 << (back - 1) != 0,
            _ => false,
        }
    }

    fn with(self, day: Day) -> Self {
        match i64::from(day.0) - i64::from(self.last.0) {
            0 => self,
            later @ 1..=32 => {
                // The previous last day becomes one of the earlier days.
                let before = (u64::from(self.before) << 1 | 1) << (later - 1);
                ActiveDays { last: day, before: before as u32 }
            }
            33.. => ActiveDays { last: day, before: 0 },
            earlier @ -32..=-1 => ActiveDays { before: self.before | 1 << (-earlier - 1), ..self },
            _ => self,
        }
    }
}

/// Splits an id into words: as a map key they need 16 bytes and no alignment to 16.
fn id_words(id: u128) -> [u32; 4] {
    [id as u32, (id >> 32) as u32, (id >> 64) as u32, (id >> 96) as u32]
}

#[derive(Debug, Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        // Ids are hashes already. The low half is used, since many ids of a shard have the same
        // first bits.
        if let Some(low) = bytes.first_chunk() {
            self.0 = u64::from_le_bytes(*low);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_without_recent_data_are_dropped() {
        let mut cache = ActiveSeriesCache::default();
        (0..60_000).for_each(|id| cache.insert(id, Day(1)));
        cache.rotate(5_000);
        let last = |cache: &ActiveSeriesCache, id| cache.days(id).map(|days| days.last);
        assert_eq!(
            last(&cache, 59_999),
            Some(Day(1)),
            "it had no data lately, but is still cached"
        );
        (0..30_000).for_each(|id| cache.insert(id, Day(2)));
        cache.rotate(5_000);
        assert_eq!([last(&cache, 7), last(&cache, 59_999)], [Some(Day(2)), None]);
    }

    #[test]
    fn days_of_the_last_month_are_remembered() {
        let mut cache = ActiveSeriesCache::default();
        let mut inserted = Vec::new();
        let days = |cache: &ActiveSeriesCache| -> Vec<i32> {
            (-50..100).filter(|day| cache.days(7).is_some_and(|days| days.has(Day(*day)))).collect()
        };
        for day in [3, 1, 2, -29, 35, -30, 36, 4, 68, 69, 36, 37] {
            cache.insert(7, Day(day));
            inserted.push(day);
            let latest = inserted.iter().max().copied().unwrap_or_default();
            let mut expected: Vec<_> =
                inserted.iter().copied().filter(|day| latest - day <= 32).collect();
            expected.sort_unstable();
            expected.dedup();
            assert_eq!(days(&cache), expected, "{inserted:?}");
            inserted = expected;
        }
    }
}
