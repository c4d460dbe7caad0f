//! The rate of a tenant's spans, from which a budget gets its probability.

use tokio::time::Instant;

/// The time constant of the moving average, in seconds: after it, a request has lost 63 % of its
/// weight. SDKs export every five seconds.
const SMOOTHING_S: f64 = 5.0;

#[derive(Default)]
pub(super) struct SpanRate {
    /// The moving average of the tenant's spans per second at this edge as of its last request, and
    /// the time of that request.
    own: Option<(f64, Instant)>,
    /// The tenant's spans per second at all other edges, as the relay has last reported it. It
    /// stays as it was while the relay cannot be reached.
    pub(super) other_edges: f64,
}

impl SpanRate {
    pub(super) fn own(&self) -> f64 {
        self.own.map_or(0.0, |(rate, at)| rate * (-at.elapsed().as_secs_f64() / SMOOTHING_S).exp())
    }

    pub(super) fn total(&self) -> f64 {
        self.own() + self.other_edges
    }

    /// Adds a request's spans to this edge's rate. Returns the spans per second of all edges, with
    /// half of these spans included.
    pub(super) fn add(&mut self, spans: u32) -> f64 {
        let before = self.own();
        let step = f64::from(spans) / SMOOTHING_S;
        self.own = Some((before + step, Instant::now()));
        before + step / 2.0 + self.other_edges
    }
}
