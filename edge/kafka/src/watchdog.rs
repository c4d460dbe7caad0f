//! Decides when a Kafka client is replaced by a new one (decision 0129).
//!
//! librdkafka can lose its brokers, its group or its identity for good, and does not always report
//! an error then. So a client has to confirm again and again that it works.

use std::time::Duration;

use tokio::time::Instant;
use tributary_runtime::Backoff;

/// The time after which a source is down if its client has not confirmed that it works. A working
/// client confirms that every 5 seconds.
const DOWN_AFTER: Duration = Duration::from_secs(20);
/// How long a client may be down before it is replaced. That doubles with each client that never
/// works.
const PATIENCE: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(80));

pub(crate) struct Watchdog {
    /// When the client has last worked, or when the first one was created.
    worked: Instant,
    /// Whether the client has reported that it will never work again.
    has_failed: bool,
    replace_at: Instant,
    patience: Backoff,
}

impl Default for Watchdog {
    fn default() -> Self {
        let now = Instant::now();
        let mut patience = PATIENCE;
        let replace_at = now + DOWN_AFTER + patience.next_delay();
        Watchdog { worked: now, has_failed: false, replace_at, patience }
    }
}

impl Watchdog {
    pub(crate) fn record_working(&mut self) {
        if !self.has_failed {
            *self = Watchdog::default();
        }
    }

    pub(crate) fn record_failure(&mut self) {
        self.has_failed = true;
    }

    /// For how long no client has worked, if the source is down.
    pub(crate) fn down_for(&self) -> Option<Duration> {
        let silence = self.worked.elapsed();
        (self.has_failed || silence >= DOWN_AFTER).then_some(silence)
    }

    /// Returns true if the client has to be replaced now. The source stays down until the new one
    /// works.
    pub(crate) fn take_replacement(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= self.replace_at;
        if is_due {
            self.has_failed = false;
            self.replace_at = now + DOWN_AFTER + self.patience.next_delay();
        }
        is_due
    }
}
