//! Leaky bucket: measures a rate and limits it.

use std::time::Duration;

use thiserror::Error;
use tokio::time::Instant;

/// A tenant that has been quiet may send as much at once as its rate allows in this time.
const BURST: Duration = Duration::from_secs(10);
/// The least time over which the rate is measured.
const MEASURE_FOR: Duration = Duration::from_secs(5);
/// The longest backoff that a client is asked for, in seconds. Exporters drop their data rather
/// than wait much longer.
const LONGEST_RETRY_S: u64 = 30;

/// The error for a tenant that has exceeded a rate limit or its share of a resource. The same
/// request can succeed later.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{what}; try again in {retry_after_s} s")]
pub struct OverLimit {
    pub what: String,
    pub retry_after_s: u64,
}

/// A leaky bucket. The size of a request is known only once it is read, so the last request may
/// overfill the bucket, and the next ones wait for that much longer.
#[derive(Debug)]
pub struct Rate {
    level: f64,
    leaked_at: Instant,
    pub(crate) total: u64,
    /// The time and the total at which the current measurement began.
    measured_from: (Instant, u64),
    per_second: f64,
}

impl Rate {
    pub fn new(now: Instant) -> Self {
        Rate { level: 0.0, leaked_at: now, total: 0, measured_from: (now, 0), per_second: 0.0 }
    }

    /// Returns the seconds that a client has to wait if it has exceeded `limit` per second and used
    /// up its burst. Returns `None` if it may send now.
    pub fn wait_s(&mut self, limit: Option<u64>, now: Instant) -> Option<u64> {
        let elapsed = now - std::mem::replace(&mut self.leaked_at, now);
        let Some(limit) = limit.map(|limit| limit as f64) else {
            self.level = 0.0;
            return None;
        };
        self.level = (self.level - limit * elapsed.as_secs_f64()).max(0.0);
        let excess_s = self.level / limit - BURST.as_secs_f64();
        (excess_s > 0.0).then(|| (excess_s.ceil() as u64).min(LONGEST_RETRY_S))
    }

    pub(crate) fn add(&mut self, amount: u64) {
        self.fill(amount);
        self.total += amount;
    }

    /// Counts `amount` against the rate limit, without adding it to the measured rate.
    pub fn fill(&mut self, amount: u64) {
        self.level += amount as f64;
    }

    /// Returns the latest measured rate. Each measurement spans two calls of this method that are
    /// at least [`MEASURE_FOR`] apart.
    pub(crate) fn per_second(&mut self, now: Instant) -> f64 {
        let (from, total) = self.measured_from;
        if now - from >= MEASURE_FOR {
            self.per_second = (self.total - total) as f64 / (now - from).as_secs_f64();
            self.measured_from = (now, self.total);
        }
        self.per_second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_at_ten_times_the_rate_gets_the_burst_and_then_the_rate() {
        let began = Instant::now();
        let mut rate = Rate::new(began);
        for tenth in 0..1000 {
            if rate.wait_s(Some(100), began + Duration::from_millis(100 * tenth)).is_none() {
                rate.add(100);
            }
        }
        assert!((11_000..=11_100).contains(&rate.total), "{}", rate.total);
    }

    #[test]
    fn a_request_above_the_burst_passes_and_is_paid_for_afterwards() {
        let began = Instant::now();
        let mut rate = Rate::new(began);
        assert_eq!(rate.wait_s(Some(10), began), None);
        rate.add(170);
        assert_eq!(rate.wait_s(Some(10), began), Some(7));
        assert_eq!(rate.wait_s(Some(10), began + Duration::from_secs(7)), None);
        assert_eq!(rate.per_second(began + Duration::from_secs(10)), 17.0);
    }
}
