//! The wall clock.

use std::time::{SystemTime, UNIX_EPOCH};

use tributary_time::{Millis, NanoTimestamp, Timestamp};

/// A clock counts as wrong if it differs from the cluster time by more than this.
pub const MAX_CLOCK_OFFSET: Millis = Millis::from_secs(30);

/// A node's wall clock. Timers use tokio, which the simulator replaces.
pub trait Clock: Send + Sync + 'static {
    fn now_ns(&self) -> NanoTimestamp;

    fn now(&self) -> Timestamp {
        self.now_ns().to_timestamp()
    }
}

/// The machine's wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ns(&self) -> NanoTimestamp {
        // A clock before 1970 counts as 1970. Spans are then dropped with reason `future`, which a
        // metric counts.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        NanoTimestamp::from_ns(u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX))
    }
}
