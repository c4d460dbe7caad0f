//! Limits the retries of all senders of one destination.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout};
use tributary_runtime::{Budget, Permit};

/// The number of retries that may begin in each `PACE_INTERVAL`. Those that succeed within it do
/// not count.
const PACED_RETRIES: usize = 4;
const PACE_INTERVAL: Duration = Duration::from_millis(400);

/// Keeps the senders that fail from flooding a destination, and from filling its slots.
pub(super) struct RetryLimits {
    paced: Budget,
    slow: Budget,
}

impl RetryLimits {
    pub(super) fn new(concurrency: usize) -> Self {
        let slow = (concurrency * 3 / 4).max(1);
        RetryLimits { paced: Budget::new(PACED_RETRIES), slow: Budget::new(slow) }
    }

    /// Runs a retry when the rate limit allows it. A destination that is down gets about ten a
    /// second, however many senders wait. A retry that hangs delays the next no longer than one
    /// that fails at once, and one that succeeds lets the next begin.
    pub(super) async fn pace<E>(
        &self,
        retry: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        let permit = self.paced.acquire(1).await;
        let end = Instant::now() + PACE_INTERVAL;
        let mut retry = pin!(retry);
        let Ok(result) = timeout(PACE_INTERVAL, &mut retry).await else {
            drop(permit);
            return retry.await;
        };
        if result.is_err() {
            sleep_until(end).await;
        }
        result
    }

    /// Waits for a permit to retry a request that has failed slowly, such as by a timeout. Such
    /// retries leave a quarter of the slots to the other senders.
    pub(super) async fn permit_slow(&self) -> Permit {
        self.slow.acquire(1).await
    }
}
