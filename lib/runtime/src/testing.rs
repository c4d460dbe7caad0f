//! Clocks for tests.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;
use tributary_time::{NanoTimestamp, Timestamp};

use crate::Clock;

/// A clock that only changes when a test sets it.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
}

impl ManualClock {
    pub fn at(now: Timestamp) -> Self {
        ManualClock { now_ms: now.as_ms().into() }
    }

    pub fn set(&self, now: Timestamp) {
        self.now_ms.store(now.as_ms(), Relaxed);
    }
}

impl Clock for ManualClock {
    fn now_ns(&self) -> NanoTimestamp {
        self.now().into()
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_ms(self.now_ms.load(Relaxed))
    }
}

/// A clock that follows tokio's time, which a test can pause.
#[derive(Debug)]
pub struct TokioClock {
    began: Instant,
    from: NanoTimestamp,
    ahead_ms: AtomicU64,
}

impl TokioClock {
    /// Creates a clock whose current time is `now`.
    pub fn starting_at(now: NanoTimestamp) -> Self {
        TokioClock { began: Instant::now(), from: now, ahead_ms: AtomicU64::new(0) }
    }

    /// Makes the clock show a time that is `ahead` of its own.
    pub fn set_ahead(&self, ahead: Duration) {
        self.ahead_ms.store(ahead.as_millis() as u64, Relaxed);
    }
}

impl Clock for TokioClock {
    fn now_ns(&self) -> NanoTimestamp {
        let ahead_ns = self.ahead_ms.load(Relaxed) * 1_000_000;
        let elapsed_ns = self.began.elapsed().as_nanos() as u64;
        NanoTimestamp::from_ns(self.from.as_ns() + ahead_ns + elapsed_ns)
    }
}
