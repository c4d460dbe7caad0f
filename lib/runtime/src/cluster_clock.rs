//! The cluster time: the wall clock of a core, unless the other cores show that it is wrong
//! (decision 0099).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_time::{NanoTimestamp, Timestamp};

use crate::clock::Clock;

/// The machine's clock is used as it is while it differs from the agreed time by no more than this.
const TOLERANCE_NS: u64 = 1_000_000_000;

/// A wall clock that shows the time on which the cores have last agreed, plus the monotonic time
/// since then. So a jump of the machine's clock is never seen, not even until the cores next
/// compare their clocks.
pub struct ClusterClock {
    own: Arc<dyn Clock>,
    /// The time on which the cores have last agreed, and the monotonic instant at which it was set.
    agreed: Mutex<Option<(NanoTimestamp, Instant)>>,
}

impl ClusterClock {
    /// Makes a clock that shows the machine's time until it is set.
    pub fn new(own: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(ClusterClock { own, agreed: Mutex::default() })
    }

    /// The time of the machine's clock, right or wrong.
    pub fn own(&self) -> Timestamp {
        self.own.now()
    }

    /// Records the time on which the cores agree now. With `None`, this clock shows the machine's
    /// time.
    pub fn set(&self, agreed: Option<Timestamp>) {
        *self.agreed.lock() = agreed.map(|time| (time.into(), Instant::now()));
    }

    pub fn is_set(&self) -> bool {
        self.agreed.lock().is_some()
    }
}

impl Clock for ClusterClock {
    fn now_ns(&self) -> NanoTimestamp {
        let own = self.own.now_ns();
        let Some((agreed, at)) = *self.agreed.lock() else { return own };
        let expected_ns = agreed.as_ns().saturating_add(at.elapsed().as_nanos() as u64);
        if own.as_ns().abs_diff(expected_ns) <= TOLERANCE_NS {
            own
        } else {
            NanoTimestamp::from_ns(expected_ns)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testing::ManualClock;

    #[tokio::test(start_paused = true)]
    async fn the_machines_clock_counts_only_while_it_is_near_the_agreed_time() {
        let own = Arc::new(ManualClock::at(Timestamp::from_ms(50_000)));
        let clock = ClusterClock::new(own.clone());
        assert_eq!(clock.now().as_ms(), 50_000);
        clock.set(Some(Timestamp::from_ms(50_400)));
        assert_eq!(clock.now().as_ms(), 50_000);

        own.set(Timestamp::from_ms(900_000));
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!((clock.now().as_ms(), clock.own().as_ms()), (60_400, 900_000));
        own.set(Timestamp::from_ms(60_100));
        assert_eq!(clock.now().as_ms(), 60_100);
    }
}
