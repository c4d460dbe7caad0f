//! Clocks for tests.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use crate::Clock;

/// A clock that only changes when a test sets it.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicI64,
}

impl ManualClock {
    pub fn at_ms(now_ms: i64) -> Self {
        ManualClock { now_ms: now_ms.into() }
    }

    pub fn set_ms(&self, now_ms: i64) {
        self.now_ms.store(now_ms, Relaxed);
    }
}

impl Clock for ManualClock {
    fn now_ns(&self) -> u64 {
        (self.now_ms().max(0) as u64).saturating_mul(1_000_000)
    }

    fn now_ms(&self) -> i64 {
        self.now_ms.load(Relaxed)
    }
}

/// A clock that follows tokio's time, which a test can pause.
#[derive(Debug)]
pub struct TokioClock {
    began: Instant,
    from_ns: u64,
    ahead_ms: AtomicU64,
}

impl TokioClock {
    /// Creates a clock whose current time is `now_ns`.
    pub fn starting_at_ns(now_ns: u64) -> Self {
        TokioClock { began: Instant::now(), from_ns: now_ns, ahead_ms: AtomicU64::new(0) }
    }

    /// Makes the clock show a time that is `ahead` of its own.
    pub fn set_ahead(&self, ahead: Duration) {
        self.ahead_ms.store(ahead.as_millis() as u64, Relaxed);
    }
}

impl Clock for TokioClock {
    fn now_ns(&self) -> u64 {
        let ahead_ns = self.ahead_ms.load(Relaxed) * 1_000_000;
        self.from_ns + ahead_ns + self.began.elapsed().as_nanos() as u64
    }
}
