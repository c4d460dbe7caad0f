//! Sliding window counter: the bytes of the last ten seconds.

use std::time::Duration;

use tokio::time::Instant;

/// The length of the sliding window. It is the usual width of a window of spans, after which an
/// edge flushes it.
const PERIOD: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct RecentBytes {
    /// When the current period has begun.
    since: Instant,
    current: u64,
    previous: u64,
}

impl RecentBytes {
    pub(crate) fn new(now: Instant) -> Self {
        RecentBytes { since: now, current: 0, previous: 0 }
    }

    pub(crate) fn add(&mut self, bytes: u64, now: Instant) {
        self.advance_to(now);
        self.current += bytes;
    }

    /// Estimates the bytes of the last ten seconds. The previous period counts in proportion to its
    /// overlap with them.
    pub(crate) fn get(&mut self, now: Instant) -> u64 {
        self.advance_to(now);
        let part = 1.0 - (now - self.since).div_duration_f64(PERIOD);
        self.current + (self.previous as f64 * part) as u64
    }

    fn advance_to(&mut self, now: Instant) {
        if now - self.since >= 2 * PERIOD {
            *self = RecentBytes::new(now);
        } else if now - self.since >= PERIOD {
            self.since += PERIOD;
            self.previous = std::mem::take(&mut self.current);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_fade_within_two_periods() {
        let began = Instant::now();
        let mut recent = RecentBytes::new(began);
        recent.add(1000, began);
        let after = [9, 15, 20].map(|seconds| recent.get(began + Duration::from_secs(seconds)));
        assert_eq!(after, [1000, 500, 0]);
    }
}
