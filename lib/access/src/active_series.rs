//! The series to which a tenant has lately written on this node, for its limit of active series.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use tributary_model::{Limit, LimitExceeded, SeriesId};

/// A series is active until it has had no sample for this many minutes, as in Mimir.
const IDLE_MINUTES: u32 = 20;
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct ActiveSeries {
    began: Instant,
    /// The current minute, counted from `began`.
    minute: u32,
    /// The minute of each series' last sample. The key is 64 of the 128 bits of the series' id,
    /// which is enough for counting.
    last_minute: HashMap<u64, u32>,
}

impl ActiveSeries {
    pub fn new(now: Instant) -> Self {
        ActiveSeries { began: now, minute: 0, last_minute: HashMap::new() }
    }

    /// Forgets the series that have become idle, and returns how many are left.
    pub fn advance_to(&mut self, now: Instant) -> usize {
        let minute = (now - self.began).div_duration_f64(MINUTE) as u32;
        if minute > self.minute {
            self.minute = minute;
            self.last_minute.retain(|_, last| minute - *last <= IDLE_MINUTES);
            self.last_minute.shrink_to(2 * self.last_minute.len());
        }
        self.last_minute.len()
    }

    /// Records a sample, and returns whether its series is new. A series that is active already
    /// always passes, so that dashboards keep working while new ones are rejected.
    pub fn admit(&mut self, id: SeriesId, limit: Limit) -> Result<bool, LimitExceeded> {
        if let Some(last) = self.last_minute.get_mut(&(id.0 as u64)) {
            *last = self.minute;
            return Ok(false);
        }
        limit.check(self.last_minute.len() + 1)?;
        self.last_minute.insert(id.0 as u64, self.minute);
        Ok(true)
    }

    /// The memory that the hash table uses. It has one control byte for each slot, and keeps an
    /// eighth of the slots empty.
    pub(crate) fn bytes(&self) -> usize {
        self.last_minute.capacity() * 8 / 7 * (size_of::<(u64, u32)>() + 1)
    }

    pub(crate) fn forget(&mut self, id: SeriesId) {
        self.last_minute.remove(&(id.0 as u64));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_the_limit_active_series_go_on_and_idle_ones_are_evicted() {
        let began = Instant::now();
        let limit = Limit::ACTIVE_SERIES.set_to(Some(2));
        let mut active = ActiveSeries::new(began);
        let mut admitted_at = |minute, ids: [u128; 3]| {
            active.advance_to(began + minute * MINUTE);
            ids.map(|id| active.admit(SeriesId(id), limit).is_ok())
        };
        assert_eq!(admitted_at(0, [1, 2, 3]), [true, true, false]);
        assert_eq!(admitted_at(IDLE_MINUTES, [3, 1, 4]), [false, true, false]);
        assert_eq!(admitted_at(IDLE_MINUTES + 1, [3, 2, 1]), [true, false, true]);
    }

    #[test]
    fn idle_series_give_their_memory_back() {
        let began = Instant::now();
        let mut active = ActiveSeries::new(began);
        for id in 0..1000 {
            _ = active.admit(SeriesId(id), Limit::ACTIVE_SERIES);
        }
        assert!(active.bytes() > 1000 * size_of::<(u64, u32)>());
        active.advance_to(began + (IDLE_MINUTES + 1) * MINUTE);
        assert_eq!(active.bytes(), 0);
    }
}
