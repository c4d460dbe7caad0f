//! A cache of the groups and series that are in the index of each day.
//!
//! One that is not in the cache is indexed again, which is idempotent. So applying a command needs
//! no lookup in the database.
//!
//! Entries leave only by age, with their whole day. If the cache is full, further series are not
//! added, and those in it stay. So no workload can make it forget series that it is about to need.

use std::collections::{BTreeMap, HashSet};

use tributary_model::Tenant;
use tributary_time::{Millis, Timestamp};

use crate::family::Day;

/// The number of shares into which the memory limit is divided. A tenant's table for the current
/// day can always grow to one share, so that one tenant cannot take the cache from all others.
const TENANT_SHARES: usize = 64;
/// The time without data after which a day other than the current one is evicted.
const IDLE_TIME: Millis = Millis::from_mins(10);
/// The interval at which the cache evicts the days that have had no data for a while.
const SWEEP_EVERY: Millis = Millis::MINUTE;
/// The fixed memory overhead of each cached day of a tenant, besides its hash table, in bytes.
const DAY_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct ActiveSeriesCache {
    tenants: BTreeMap<Tenant, BTreeMap<Day, IndexedSeries>>,
    /// When the last batch was received.
    now: Timestamp,
    /// When the cache last searched for idle days.
    swept_at: Timestamp,
    /// The memory of all tenants' tables for the current day, in bytes.
    current_bytes: usize,
    /// The memory of all tenants' hash tables for days other than the current one, in bytes.
    other_bytes: usize,
}

#[derive(Debug, Default)]
struct IndexedSeries {
    /// The lower 64 bits of the id of each group or series in the day's index. They are a hash of
    /// all its labels.
    ids: HashSet<u64>,
    /// When a batch last had data of this day.
    last_used: Timestamp,
}

impl ActiveSeriesCache {
    pub(crate) fn has(&self, tenant: &Tenant, day: Day, id: u128) -> bool {
        let indexed = self.tenants.get(tenant).and_then(|days| days.get(&day));
        indexed.is_some_and(|indexed| indexed.ids.contains(&(id as u64)))
    }

    /// Sets the time, and drops the days that have become idle.
    pub(crate) fn advance_to(&mut self, now: Timestamp) {
        let today = Day::containing(now);
        let is_same_day = today == Day::containing(self.now);
        self.now = now;
        // The clocks of the cores differ, so the time can also go back.
        if is_same_day && now.abs_diff(self.swept_at) < SWEEP_EVERY {
            return;
        }
        self.swept_at = now;
        self.current_bytes = 0;
        self.other_bytes = 0;
        for days in self.tenants.values_mut() {
            days.retain(|day, indexed| {
                *day == today || now.abs_diff(indexed.last_used) < IDLE_TIME
            });
            for (day, indexed) in days {
                if *day == today {
                    self.current_bytes += indexed.bytes();
                } else {
                    self.other_bytes += indexed.bytes();
                }
            }
        }
        self.tenants.retain(|_, days| !days.is_empty());
    }

    /// Marks a tenant's day as recently used, so that it is not evicted. It is called when a batch
    /// has data of that day.
    pub(crate) fn touch(&mut self, tenant: &Tenant, day: Day) {
        if let Some(indexed) = self.tenants.get_mut(tenant).and_then(|days| days.get_mut(&day)) {
            indexed.last_used = self.now;
        }
    }

    /// Adds a series, unless that needs more memory and the cache is full.
    pub(crate) fn insert(&mut self, tenant: &Tenant, day: Day, id: u128, budget_bytes: usize) {
        // The current day has half of the budget, so that a backfill leaves capacity for it. A
        // table may double once more at the limit.
        let limit_bytes = budget_bytes / 4;
        let is_current = day == Day::containing(self.now);
        let bytes = if is_current { &mut self.current_bytes } else { &mut self.other_bytes };
        let known = self.tenants.get_mut(tenant).and_then(|days| days.get_mut(&day));
        let own_bytes = known.as_deref().map_or(0, IndexedSeries::bytes);
        let may_grow =
            *bytes < limit_bytes || (is_current && own_bytes < limit_bytes / TENANT_SHARES);
        let indexed = match known {
            Some(indexed) if may_grow || indexed.ids.len() < indexed.ids.capacity() => indexed,
            None if may_grow => {
                *bytes += DAY_BYTES;
                self.tenants.entry(tenant.clone()).or_default().entry(day).or_default()
            }
            _ => return,
        };
        *bytes = bytes.saturating_sub(indexed.bytes());
        indexed.ids.insert(id as u64);
        indexed.last_used = self.now;
        *bytes += indexed.bytes();
    }

    /// Removes groups or series from all cached days, so that they are indexed again with their
    /// next data.
    pub(crate) fn remove(&mut self, tenant: &Tenant, ids: impl Iterator<Item = u128> + Clone) {
        for indexed in self.tenants.get_mut(tenant).into_iter().flat_map(BTreeMap::values_mut) {
            for id in ids.clone() {
                indexed.ids.remove(&(id as u64));
            }
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.current_bytes + self.other_bytes
    }
}

impl IndexedSeries {
    fn bytes(&self) -> usize {
        // An eighth of the table stays free, and each slot has a control byte.
        DAY_BYTES + self.ids.capacity() * 8 / 7 * (size_of::<u64>() + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: Timestamp = Timestamp::from_ms(Millis::from_hours(10 * 24 + 12).as_ms());
    const TODAY: Day = Day(10);
    const LIMIT_BYTES: usize = 10_000;

    /// Simulates the arrival of a day's data for this many series, and returns how many of them
    /// were in the cache.
    fn receive(cache: &mut ActiveSeriesCache, now: Timestamp, day: Day, series: u128) -> usize {
        let tenant = Tenant::default();
        let (known, new): (Vec<_>, Vec<_>) =
            (0..series).partition(|id| cache.has(&tenant, day, *id));
        cache.advance_to(now);
        cache.touch(&tenant, day);
        for id in new {
            cache.insert(&tenant, day, id, 4 * LIMIT_BYTES);
        }
        known.len()
    }

    #[test]
    fn more_series_than_fit_displace_none() {
        let mut cache = ActiveSeriesCache::default();
        let known =
            [0, 1, 2, 3].map(|hour| receive(&mut cache, NOON + hour * Millis::HOUR, TODAY, 9000));
        assert!(known[1] > LIMIT_BYTES / 11 && known[1..] == [known[1]; 3], "{known:?}");
        assert!((LIMIT_BYTES..2 * LIMIT_BYTES).contains(&cache.bytes()), "{}", cache.bytes());
    }

    #[test]
    fn a_tenant_gets_capacity_beside_one_that_has_filled_the_cache() {
        let mut cache = ActiveSeriesCache::default();
        cache.advance_to(NOON);
        let small = Tenant::new("small").unwrap();
        for (tenant, series) in [(&Tenant::default(), 100_000), (&small, 200)] {
            for id in 0..series {
                cache.insert(tenant, TODAY, id, 1 << 20);
            }
        }
        assert!(!cache.has(&Tenant::default(), TODAY, 99_999));
        assert!(cache.has(&small, TODAY, 199));
    }

    #[test]
    fn a_backfill_leaves_capacity_for_the_current_day() {
        let mut cache = ActiveSeriesCache::default();
        for day in -1000..10 {
            receive(&mut cache, NOON, Day(day), 100);
        }
        assert!(cache.bytes() < 2 * LIMIT_BYTES);
        assert_eq!([(); 2].map(|()| receive(&mut cache, NOON, TODAY, 500)), [0, 500]);
    }

    #[test]
    fn another_day_stays_only_while_it_gets_data() {
        let mut cache = ActiveSeriesCache::default();
        let tenant = Tenant::default();
        receive(&mut cache, NOON, TODAY, 5);
        let known =
            [0, 9, 18].map(|minute| receive(&mut cache, NOON + minute * Millis::MINUTE, Day(3), 5));
        assert_eq!(known, [0, 5, 5]);
        cache.advance_to(NOON + Millis::from_mins(28));
        assert!(cache.has(&tenant, TODAY, 1) && !cache.has(&tenant, Day(3), 1));
        assert!(!cache.has(&Tenant::new("other").unwrap(), TODAY, 1));
        cache.advance_to(NOON + Millis::DAY);
        assert_eq!(cache.bytes(), 0);
    }
}
