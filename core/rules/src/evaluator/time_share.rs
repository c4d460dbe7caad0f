//! Token bucket: limits work that can wait to a share of the time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

pub(super) struct TimeShare {
    /// How long work may run without a pause when the token bucket is full.
    burst: Duration,
    /// The seconds of pause that follow each second of work.
    pause_factor: u32,
    /// The time at which the pauses that are owed for all work so far have passed, so that the
    /// token bucket is full again.
    paid_at: Mutex<Instant>,
}

impl TimeShare {
    pub(super) fn new(burst: Duration, pause_factor: u32) -> Self {
        TimeShare { burst, pause_factor, paid_at: Mutex::new(Instant::now()) }
    }

    /// The time from which on more work may be done.
    pub(super) fn free_at(&self, now: Instant) -> Instant {
        now + self
            .paid_at
            .lock()
            .saturating_duration_since(now)
            .saturating_sub(self.pause_factor * self.burst)
    }

    pub(super) fn spend(&self, work: Duration) {
        let mut paid_at = self.paid_at.lock();
        *paid_at = Instant::now().max(*paid_at) + self.pause_factor * work;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn work_beyond_a_burst_is_followed_by_a_pause() {
        let burst = Duration::from_secs(15);
        let share = TimeShare::new(burst, 120);
        share.spend(burst);
        assert_eq!(share.free_at(Instant::now()), Instant::now());
        share.spend(Duration::from_secs(1));
        assert_eq!(share.free_at(Instant::now()), Instant::now() + Duration::from_secs(120));
    }
}
