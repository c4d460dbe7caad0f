//! The time limits for receiving a request's body, and for discarding that of a rejected one.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::reject_reason::RejectReason;

/// How long to read and discard the rest of a rejected request, so that the client can read the
/// response.
pub(crate) const DISCARD_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits the total time that the edge waits for the client. Time that the edge spends on its own
/// work, or on waiting for a permit, does not count.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyReadTimeout {
    limit: Duration,
    left: Duration,
}

impl BodyReadTimeout {
    pub(crate) fn new(limit: Duration) -> Self {
        BodyReadTimeout { limit, left: limit }
    }

    /// Waits for the next part from the client.
    pub(crate) async fn wait<T>(
        &mut self,
        next: impl Future<Output = Result<T, RejectReason>>,
    ) -> Result<T, RejectReason> {
        let began = Instant::now();
        let received = timeout(self.left, next).await;
        self.left = self.left.saturating_sub(began.elapsed());
        received.map_err(|_| RejectReason::Slow { limit: self.limit })?
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);

    async fn arrives_after(seconds: u64) -> Result<u64, RejectReason> {
        sleep(Duration::from_secs(seconds)).await;
        Ok(seconds)
    }

    #[tokio::test(start_paused = true)]
    async fn only_time_spent_waiting_for_the_client_counts() {
        let mut read_timeout = BodyReadTimeout::new(LIMIT);
        assert_eq!(read_timeout.wait(arrives_after(20)).await, Ok(20));
        sleep(2 * LIMIT).await;
        assert_eq!(read_timeout.wait(arrives_after(9)).await, Ok(9));
        assert_eq!(
            read_timeout.wait(arrives_after(2)).await,
            Err(RejectReason::Slow { limit: LIMIT })
        );
    }
}
