//! Group commit delay: decides whether a request waits for others, so that they share a sync of the
//! journal.
//!
//! A sync and the threads that it wakes cost more CPU than counting 512 spans does. At a steady
//! pace, requests arrive one by one, and each would pay for a sync of its own. But clients that
//! send only after they have a response would just be slowed down by a delay. All their requests
//! arrive at its beginning, which tells them apart.
//!
//! The delay begins short. While requests keep arriving, it grows until enough of them share a
//! sync.

use std::time::Duration;

/// The shortest delay for which a request waits for others to share its sync.
const MIN_DELAY: Duration = Duration::from_millis(10);
/// The longest delay for which a request waits for others to share its sync.
const MAX_DELAY: Duration = Duration::from_millis(30);
/// The number of waiting requests at which the journal is synced without a delay, because the cost
/// of a sync per request is then small.
const ENOUGH_REQUESTS: usize = 8;
/// The maximum number of syncs that begin without a delay before a delay is tried again. It limits
/// the backoff after delays during which no further requests kept arriving.
const MAX_SKIPPED: u32 = 256;
/// The maximum number of times that the sequencer yields to other tasks before an undelayed sync.
const MAX_YIELDS: u32 = 4;
/// The longest time for which the sequencer yields to other tasks before an undelayed sync.
const MAX_YIELDING: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct SyncDelay {
    delay: Duration,
    /// The number of syncs that begin at once before the next delay.
    to_skip: u32,
    /// The current backoff: the number of syncs that will begin without a delay, if the next delay
    /// gathers no steady flow of requests.
    penalty: u32,
}

impl Default for SyncDelay {
    fn default() -> Self {
        SyncDelay { delay: MIN_DELAY, to_skip: 0, penalty: 0 }
    }
}

impl SyncDelay {
    /// Returns how long to delay the next sync, for which `requests` requests are waiting, or
    /// `None` if it should begin at once.
    pub(super) fn next(&mut self, requests: usize) -> Option<Duration> {
        let is_due = self.to_skip == 0 && requests < ENOUGH_REQUESTS;
        self.to_skip = self.to_skip.saturating_sub(1);
        is_due.then_some(self.delay)
    }

    /// Adapts the delay before future syncs to how useful the last one was. It has ended with
    /// `requests` waiting requests, of which the last arrived `silence` ago.
    pub(super) fn ended(&mut self, requests: usize, silence: Duration) {
        // Twice the average time between two requests, and half of the delay at most.
        if requests > 1 && silence <= 2 * self.delay / requests.max(4) as u32 {
            let for_enough = self.delay * ENOUGH_REQUESTS as u32 / requests as u32;
            self.delay = for_enough.clamp(MIN_DELAY, MAX_DELAY);
            self.penalty = 0;
        } else {
            self.delay = MIN_DELAY;
            self.to_skip = self.penalty;
            self.penalty = (2 * self.penalty + 1).min(MAX_SKIPPED);
        }
    }
}

/// Whether the sequencer should yield to other tasks once more before it syncs this number of
/// requests. A single request is usually from a single client, which waits for its response.
pub(super) fn is_worth_a_yield(requests: usize, yields: u32, elapsed: Duration) -> bool {
    (2..ENOUGH_REQUESTS).contains(&requests) && yields < MAX_YIELDS && elapsed < MAX_YIELDING
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the delays of 1,000 syncs. `before` and `after` are the numbers of waiting requests.
    fn delays(delay: &mut SyncDelay, before: usize, after: usize, silence: Duration) -> usize {
        let mut waits = 0;
        for _ in 0..1000 {
            if delay.next(before).is_some() {
                delay.ended(after, silence);
                waits += 1;
            }
        }
        waits
    }

    #[test]
    fn only_requests_that_keep_arriving_are_delayed() {
        let mut delay = SyncDelay::default();
        assert_eq!(delays(&mut delay, 1, 3, MIN_DELAY / 3), 1000);
        assert_eq!(delays(&mut delay, ENOUGH_REQUESTS, 30, Duration::ZERO), 0);
        assert!(delays(&mut delay, 1, 1, MIN_DELAY) < 15, "one client waits for its answers");
        assert!(delays(&mut delay, 1, 16, MIN_DELAY / 3) < 15, "many clients do so");
        assert!(delays(&mut delay, 1, 3, MIN_DELAY / 3) > 700, "the delays begin again");
    }

    /// The delay after 20 syncs, while a request arrives after each `interval`.
    fn settled(delay: &mut SyncDelay, interval: Duration) -> Duration {
        for _ in 0..20 {
            let waited = delay.next(1).expect("each delay gains something");
            let later = waited.div_duration_f64(interval) as u32;
            delay.ended(1 + later as usize, waited - later * interval);
        }
        delay.delay
    }

    #[test]
    fn the_delay_is_no_longer_than_enough_requests_need() {
        let mut delay = SyncDelay::default();
        let ms = Duration::from_millis;
        assert_eq!(settled(&mut delay, ms(5)), MAX_DELAY);
        assert!((ms(14)..=ms(16)).contains(&settled(&mut delay, ms(2))));
        assert_eq!(settled(&mut delay, ms(1) / 2), MIN_DELAY);
        settled(&mut delay, ms(5));
        delay.ended(1, MAX_DELAY);
        assert_eq!(delay.next(1), Some(MIN_DELAY), "the clients wait for their responses");
    }
}
