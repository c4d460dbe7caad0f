//! A node's wall clock: the simulated time with a constant skew, which sometimes jumps by minutes.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tributary_runtime::Clock;
use tributary_time::{Millis, NanoTimestamp, Timestamp};

/// The maximum offset of a clock from the simulated time in seconds, apart from its skew.
pub(crate) const LONGEST_STEP_S: u64 = 300;

#[derive(Clone, Debug)]
pub(crate) struct SteppingClock {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    /// The constant offset of the clock from the simulated time.
    skew: Millis,
    /// The offset of the last jump, in addition to the skew.
    offset: Millis,
    steps: Vec<Step>,
}

#[derive(Debug)]
struct Step {
    at: Timestamp,
    /// The time that the clock showed just before the jump.
    shown: Timestamp,
}

impl SteppingClock {
    pub(crate) fn new(skew: Millis) -> Self {
        let inner = Inner { skew, offset: Millis::ZERO, steps: Vec::new() };
        SteppingClock { inner: Arc::new(Mutex::new(inner)) }
    }

    /// Makes the clock jump to this offset from the simulated time.
    pub(crate) fn step_to(&self, offset: Millis) {
        let shown = self.now();
        let mut inner = self.inner.lock();
        inner.steps.push(Step { at: now(), shown });
        inner.offset = offset;
    }

    /// The most by which the clock has ever been ahead or behind.
    pub(crate) fn largest_error(&self) -> Millis {
        let present = self.now().abs_diff(now());
        let inner = self.inner.lock();
        inner.steps.iter().map(|step| step.shown.abs_diff(step.at)).fold(present, Millis::max)
    }

    /// The highest time that the clock has shown since a moment of simulated time.
    pub(crate) fn furthest_since(&self, moment: Timestamp) -> Timestamp {
        let present = self.now();
        let inner = self.inner.lock();
        let steps = inner.steps.iter().filter(|step| step.at >= moment);
        steps.map(|step| step.shown).fold(present, Timestamp::max)
    }
}

impl Clock for SteppingClock {
    fn now_ns(&self) -> NanoTimestamp {
        let inner = self.inner.lock();
        let error_ns = (inner.skew + inner.offset).as_ms() * 1_000_000;
        NanoTimestamp::from_ns(now_ns().saturating_add_signed(error_ns))
    }
}

/// The true simulated time, which no node sees.
pub(crate) fn now() -> Timestamp {
    NanoTimestamp::from_ns(now_ns()).to_timestamp()
}

/// The true simulated time, as the fields of a span have it.
pub(crate) fn now_ns() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("simulated time starts long after the epoch").as_nanos() as u64
}
