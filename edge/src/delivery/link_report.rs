//! What an edge tells the cores, and its own metrics, about its link and its backlog.

use std::time::Duration;

use tokio::time::Instant;
use tributary_link::{LinkStatus, Transport};
use tributary_proto::node::EdgeLink;
use tributary_runtime::{Metric, metric_specs};

metric_specs! {
    /// Bytes that an edge has sent to the cores, after compression. With QUIC they include the IP
    /// and UDP headers, and with TCP those of TLS.
    Counter "tributary_link_sent_bytes_total" => SENT;
    /// Bytes that an edge has received from the cores, counted in the same way.
    Counter "tributary_link_received_bytes_total" => RECEIVED;
    /// 1 while an edge reaches the cores over [TCP](../guides/networks.md) instead of QUIC,
    /// otherwise 0.
    Gauge "tributary_link_uses_tcp" => USES_TCP;
}

pub fn link_metrics(status: LinkStatus) -> Vec<Metric> {
    let report = from_status(status);
    vec![
        SENT.with_value(&[], report.sent_bytes as f64),
        RECEIVED.with_value(&[], report.received_bytes as f64),
        USES_TCP.with_value(&[], f64::from(u8::from(report.is_tcp))),
    ]
}

pub(crate) fn from_status(status: LinkStatus) -> EdgeLink {
    let (transport, round_trip) = status.connection.unzip();
    EdgeLink {
        is_tcp: transport == Some(Transport::Tcp),
        round_trip_us: round_trip.unwrap_or_default().as_micros() as u64,
        sent_bytes: status.sent_bytes,
        received_bytes: status.received_bytes,
        ..EdgeLink::default()
    }
}

/// Estimates how long the edge needs to send its backlog, from the rate at which that has shrunk
/// since the previous estimate.
#[derive(Default)]
pub(crate) struct CatchUp {
    last: Option<(Instant, u64)>,
}

impl CatchUp {
    /// Returns the estimated time until no messages wait, or `None` if their number has not fallen
    /// since the previous call.
    pub(crate) fn estimate(&mut self, now: Instant, waiting_messages: u64) -> Option<Duration> {
        let (at, before) = self.last.replace((now, waiting_messages))?;
        let shrunk = before.checked_sub(waiting_messages).filter(|shrunk| *shrunk > 0)?;
        Some((now - at).mul_f64(waiting_messages as f64 / shrunk as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backlog_that_shrinks_has_an_end() {
        let began = Instant::now();
        let mut catch_up = CatchUp::default();
        let estimates = [(0, 900), (10, 1000), (20, 1000), (30, 800)].map(|(second, waiting)| {
            catch_up.estimate(began + Duration::from_secs(second), waiting)
        });
        assert_eq!(estimates, [None, None, None, Some(Duration::from_secs(40))]);
    }
}
