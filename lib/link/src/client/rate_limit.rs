//! A token bucket for the bulk data that an edge sends.

use std::num::NonZeroU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The size of the token bucket: after an idle time, the bytes for this much time may be sent at
/// once.
const BURST: Duration = Duration::from_millis(50);

pub(crate) struct RateLimit {
    bytes_per_second: NonZeroU64,
    /// The time at which all bytes admitted so far will have been sent at the configured rate.
    free_at: Mutex<Instant>,
}

impl RateLimit {
    /// Bulk data is admitted in chunks of this many bytes.
    pub(crate) const CHUNK_BYTES: usize = 4 << 10;

    pub(crate) fn new(bytes_per_second: NonZeroU64) -> Self {
        RateLimit { bytes_per_second, free_at: Mutex::new(Instant::now()) }
    }

    pub(crate) async fn admit(&self, bytes: usize) {
        let takes = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.get() as f64);
        let now = Instant::now();
        let queued = {
            let mut free_at = self.free_at.lock();
            let queued = free_at.saturating_duration_since(now);
            *free_at = now + queued + takes;
            queued
        };
        if queued > BURST {
            sleep_until(now + (queued - BURST)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_earns_no_more_than_a_short_burst() {
        let limit = RateLimit::new(NonZeroU64::new(100_000).unwrap());
        tokio::time::sleep(Duration::from_secs(60)).await;
        let began = Instant::now();
        for _ in 0..1000 {
            limit.admit(1000).await;
        }
        assert!((9_900..10_000).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
    }
}
