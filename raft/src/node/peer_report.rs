//! What a core says about itself in its response to a heartbeat.

use std::time::Duration;

use tokio::time::Instant;
use tributary_proto::link::{HeartbeatResponse, Latencies, SlowCause};

#[derive(Clone, Copy)]
pub(crate) struct PeerReport {
    /// When the response has arrived.
    pub(crate) at: Instant,
    /// When the heartbeat was sent. The core has read its clocks in between.
    asked_at: Instant,
    clock_ms: i64,
    cluster_ms: Option<i64>,
    pub(crate) deletion_ms: Option<i64>,
    pub(crate) latencies: Option<Latencies>,
    pub(crate) slow_cause: SlowCause,
    pub(crate) is_cut_off: bool,
    pub(crate) is_reverted: bool,
    pub(crate) is_low_on_space: bool,
    pub(crate) is_stopping: bool,
}

impl PeerReport {
    pub(crate) fn new(answer: &HeartbeatResponse, asked_at: Instant) -> Self {
        PeerReport {
            at: Instant::now(),
            asked_at,
            clock_ms: answer.now_ms,
            cluster_ms: answer.cluster_ms,
            deletion_ms: answer.deletion_ms,
            latencies: answer.latencies,
            slow_cause: answer.slow_cause(),
            is_cut_off: answer.is_cut_off,
            is_reverted: answer.is_reverted,
            is_low_on_space: answer.is_low_on_space,
            is_stopping: answer.is_stopping,
        }
    }

    /// Of the times that the core's clock may show now, the one that is nearest to `time_ms`. So a
    /// response that was delayed does not look like a wrong clock.
    pub(crate) fn clock_near(&self, time_ms: i64) -> i64 {
        let earliest_ms = later(self.clock_ms, self.at.elapsed());
        time_ms.max(earliest_ms).min(later(self.clock_ms, self.asked_at.elapsed()))
    }

    /// The cluster time as the core sees it now, if it has learnt one.
    pub(crate) fn cluster_ms_now(&self) -> Option<i64> {
        Some(later(self.cluster_ms?, self.at.elapsed()))
    }
}

fn later(time_ms: i64, by: Duration) -> i64 {
    time_ms.saturating_add(by.as_millis() as i64)
}
