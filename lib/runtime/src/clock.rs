//! The wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

/// Milliseconds in a day.
pub const DAY_MS: i64 = 24 * 3600 * 1000;

/// A clock counts as wrong if it differs from the cluster time by more milliseconds than this.
pub const MAX_CLOCK_OFFSET_MS: u64 = 30_000;

/// A node's wall clock. Timers use tokio, which the simulator replaces.
pub trait Clock: Send + Sync + 'static {
    /// Nanoseconds since the epoch.
    fn now_ns(&self) -> u64;

    fn now_ms(&self) -> i64 {
        (self.now_ns() / 1_000_000) as i64
    }
}

/// The machine's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ns(&self) -> u64 {
        // A clock before 1970 counts as 1970. Spans are then dropped with reason `future`, which a
        // metric counts.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX)
    }
}
