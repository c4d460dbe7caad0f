//! The total time for which an edge has run, over all its processes. The dedup window is measured
//! by it.
//!
//! It does not advance while the edge is down. A new process continues from the highest recorded
//! uptime. The time that the last process ran after its last record is lost, so ages may come out
//! too low, but never too high.

use std::time::Duration;

use tokio::time::Instant;

/// An edge's uptime in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Uptime(pub(crate) u64);

impl Uptime {
    /// The time since `earlier`, or zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Uptime) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// A clock that tells the edge's [`Uptime`]: that of earlier processes plus the time for which this
/// one has run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunningTime {
    at_start: Uptime,
    started: Instant,
}

impl RunningTime {
    /// Starts the clock at `latest`, the highest uptime that earlier processes recorded.
    pub(crate) fn resume_from(latest: Uptime) -> Self {
        RunningTime { at_start: latest, started: Instant::now() }
    }

    pub(crate) fn now(&self) -> Uptime {
        let ran_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        Uptime(self.at_start.0.saturating_add(ran_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_start_goes_on_where_the_last_record_was() {
        let running = RunningTime::resume_from(Uptime(5_000));
        assert_eq!(running.now(), Uptime(5_000));
        tokio::time::advance(Duration::from_millis(1_250)).await;
        assert_eq!(running.now(), Uptime(6_250));
        assert_eq!(running.now().since(Uptime(5_000)), Duration::from_millis(1_250));
        assert_eq!(Uptime(1).since(running.now()), Duration::ZERO);
    }
}
