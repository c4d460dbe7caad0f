//! What a core says about itself in its response to a heartbeat.

use std::time::Duration;

use tokio::time::Instant;
use tributary_proto::link::{HeartbeatResponse, Latencies, SlowCause};
use tributary_time::{Millis, Timestamp};

#[derive(Clone, Copy)]
pub(crate) struct PeerReport {
    /// When the response to the heartbeat arrived.
    pub(crate) at: Instant,
    /// When the heartbeat was sent. The peer read its clocks between this time and `at`.
    asked_at: Instant,
    clock: Timestamp,
    cluster_time: Option<Timestamp>,
    pub(crate) deletion_time: Option<Timestamp>,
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
            clock: Timestamp::from_ms(answer.now_ms),
            cluster_time: answer.cluster_ms.map(Timestamp::from_ms),
            deletion_time: answer.deletion_ms.map(Timestamp::from_ms),
            latencies: answer.latencies,
            slow_cause: answer.slow_cause(),
            is_cut_off: answer.is_cut_off,
            is_reverted: answer.is_reverted,
            is_low_on_space: answer.is_low_on_space,
            is_stopping: answer.is_stopping,
        }
    }

    /// Estimates what the peer's clock shows now. The round trip of the heartbeat leaves a range of
    /// possible times, of which this returns the one nearest to `time`. So a delayed response does
    /// not look like a wrong clock.
    pub(crate) fn clock_near(&self, time: Timestamp) -> Timestamp {
        let earliest = later(self.clock, self.at.elapsed());
        time.max(earliest).min(later(self.clock, self.asked_at.elapsed()))
    }

    /// The cluster time as the core sees it now, if it has learnt one.
    pub(crate) fn cluster_time_now(&self) -> Option<Timestamp> {
        Some(later(self.cluster_time?, self.at.elapsed()))
    }
}

fn later(time: Timestamp, by: Duration) -> Timestamp {
    time.saturating_add(Millis::from_duration(by))
}
