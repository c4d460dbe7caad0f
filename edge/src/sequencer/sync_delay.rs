//! Group commit delay: decides whether a request waits for others, so that they share a sync of the
//! journal.
//!
//! A sync and the threads that it wakes cost more CPU than counting 512 spans does. At a steady
//! pace, requests arrive one by one, and each would pay for a sync of its own. But clients that
//! send only after they have a response would just be slowed down by a delay. All their requests
//! arrive at its beginning, which tells them apart.

use std::time::Duration;

/// The time for which a request waits for others to share its sync.
pub(super) const DELAY: Duration = Duration::from_millis(10);
/// The number of requests in a sync from which its cost no longer matters.
const ENOUGH_REQUESTS: usize = 8;
/// The greatest number of syncs between two attempts, while delays gain nothing.
const MAX_SKIPPED: u32 = 256;

#[derive(Debug, Default)]
pub(super) struct SyncDelay {
    /// The number of syncs that begin at once before the next delay.
    to_skip: u32,
    /// The number of syncs that will begin at once after the next delay, if that gains nothing.
    penalty: u32,
}

impl SyncDelay {
    /// Whether the next sync is delayed, for which this number of requests waits.
    pub(super) fn is_due(&mut self, requests: usize) -> bool {
        let is_due = self.to_skip == 0 && requests < ENOUGH_REQUESTS;
        self.to_skip = self.to_skip.saturating_sub(1);
        is_due
    }

    /// Learns from a delay that ended with this number of requests, none of which came in the last
    /// `silence`.
    pub(super) fn ended(&mut self, requests: usize, silence: Duration) {
        // Twice the average time between two requests, and half of the delay at most.
        if requests > 1 && silence <= 2 * DELAY / requests.max(4) as u32 {
            self.penalty = 0;
        } else {
            self.to_skip = self.penalty;
            self.penalty = (2 * self.penalty + 1).min(MAX_SKIPPED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the delays of 1,000 syncs. `before` and `after` are the numbers of waiting requests.
    fn delays(delay: &mut SyncDelay, (before, after): (usize, usize), silence: Duration) -> usize {
        let mut waits = 0;
        for _ in 0..1000 {
            if delay.is_due(before) {
                delay.ended(after, silence);
                waits += 1;
            }
        }
        waits
    }

    #[test]
    fn only_requests_that_keep_arriving_are_delayed() {
        let mut delay = SyncDelay::default();
        assert_eq!(delays(&mut delay, (1, 3), DELAY / 3), 1000);
        assert_eq!(delays(&mut delay, (ENOUGH_REQUESTS, 30), Duration::ZERO), 0);
        assert!(delays(&mut delay, (1, 1), DELAY) < 15, "one client waits for its answers");
        assert!(delays(&mut delay, (1, 16), DELAY / 3) < 15, "many clients do so");
        assert!(delays(&mut delay, (1, 3), DELAY / 3) > 700, "the delays begin again");
    }
}
