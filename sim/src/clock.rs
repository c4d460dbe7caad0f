//! A node's wall clock: the simulated time with a constant skew, which sometimes jumps by minutes.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tributary_runtime::Clock;

/// The maximum offset of a clock from the simulated time in seconds, apart from its skew.
pub(crate) const LONGEST_STEP_S: u64 = 300;

#[derive(Clone, Debug)]
pub(crate) struct SteppingClock {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    /// The constant offset of the clock from the simulated time.
    skew_ms: i64,
    /// The offset of the last jump, in addition to the skew.
    off_ms: i64,
    steps: Vec<Step>,
}

#[derive(Debug)]
struct Step {
    at_ms: i64,
    /// The time that the clock showed just before the jump.
    said_ms: i64,
}

impl SteppingClock {
    pub(crate) fn new(skew_ms: i64) -> Self {
        let inner = Inner { skew_ms, off_ms: 0, steps: Vec::new() };
        SteppingClock { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Makes the clock jump to this offset from the simulated time.
    pub(crate) fn step_to(&self, off_ms: i64) {
        let said_ms = self.now_ms();
        let mut inner = self.inner.lock();
        inner.steps.push(Step { at_ms: now_ms(), said_ms });
        inner.off_ms = off_ms;
    }

    /// The most by which the clock has ever been ahead or behind.
    pub(crate) fn largest_error_ms(&self) -> i64 {
        let present_ms = (self.now_ms() - now_ms()).abs();
        let inner = self.inner.lock();
        inner.steps.iter().map(|step| (step.said_ms - step.at_ms).abs()).fold(present_ms, i64::max)
    }

    /// The highest time that the clock has shown since a moment of simulated time.
    pub(crate) fn furthest_ms_since(&self, moment_ms: i64) -> i64 {
        let now_ms = self.now_ms();
        let inner = self.inner.lock();
        let steps = inner.steps.iter().filter(|step| step.at_ms >= moment_ms);
        steps.map(|step| step.said_ms).fold(now_ms, i64::max)
    }
}

impl Clock for SteppingClock {
    fn now_ns(&self) -> u64 {
        let inner = self.inner.lock();
        now_ns().saturating_add_signed((inner.skew_ms + inner.off_ms) * 1_000_000)
    }
}

/// The true simulated time, which no node sees.
pub(crate) fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("simulated time starts long after the epoch").as_nanos() as u64
}

pub(crate) fn now_ms() -> i64 {
    (now_ns() / 1_000_000) as i64
}
