//! Exponential backoff: the delay between the attempts of an operation that keeps failing.

use std::time::Duration;

/// The longest delay that a server can ask for with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);

/// An exponential backoff: each delay is twice the one before, up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    next: Duration,
    has_jitter: bool,
}

impl Backoff {
    /// A backoff with exact delays, so that tests with a paused clock repeat exactly.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Backoff { first, max, next: first, has_jitter: false }
    }

    /// The backoff for all servers outside the cluster, from 0.5 s to 10 s. Jitter shortens each
    /// delay by up to a half, so that the nodes do not return to a recovering server together. In
    /// the simulator, the jitter follows from the seed.
    pub const fn outgoing() -> Self {
        let exact = Backoff::new(Duration::from_millis(500), Duration::from_secs(10));
        Backoff { has_jitter: true, ..exact }
    }

    /// Returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next;
        self.next = self.max.min(2 * delay);
        if self.has_jitter { delay.mul_f64(1.0 - rand::random::<f64>() / 2.0) } else { delay }
    }

    /// Returns the delay that a server has asked for, up to five minutes, plus the next delay. The
    /// sum keeps the jitter, although the server tells all its clients the same.
    pub fn next_delay_after(&mut self, retry_after: Option<Duration>) -> Duration {
        retry_after.unwrap_or_default().min(MAX_RETRY_AFTER) + self.next_delay()
    }

    /// Starts again with the first delay, after a success.
    pub fn reset(&mut self) {
        self.next = self.first;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn delays_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_delay().as_secs(), 1);
    }

    #[test]
    fn clients_wait_at_least_as_long_as_asked_and_do_not_return_together() {
        for (asked_s, waited_ms) in [(0, 0), (60, 60_000), (u64::MAX, 300_000)] {
            let asked = Some(Duration::from_secs(asked_s));
            let delays_ms: BTreeSet<_> =
                (0..100).map(|_| Backoff::outgoing().next_delay_after(asked).as_millis()).collect();
            assert!(delays_ms.len() > 10, "{delays_ms:?}");
            assert!(delays_ms.iter().all(|ms| (waited_ms + 250..=waited_ms + 500).contains(ms)));
        }
    }
}
