//! Decides which edges a slow core sends to the other cores. No IO.
//!
//! An edge may reach no other core, and a slow core is better than none. So an edge that keeps
//! coming back is served, and is only sent away again once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_tls::pki::PeerName;

/// How long a slow core redirects an edge to the other cores, at the beginning of each `PERIOD`.
/// For the rest of the period it serves the edge, which may reach no other core.
const REFUSAL: Duration = Duration::from_secs(5);
const PERIOD: Duration = Duration::from_secs(60);
/// A slow core assumes that an edge has moved to another core once it has sent no request for this
/// long. Such an edge probes this core only every ten seconds.
const LONGEST_GAP: Duration = Duration::from_secs(4);

/// The edges that keep sending requests to this core while it is slow.
#[derive(Default)]
pub(crate) struct Redirects(Mutex<BTreeMap<PeerName, RequestTimes>>);

/// The arrival times of the first and the latest request in an edge's current run of requests. A
/// gap of `LONGEST_GAP` ends the run.
struct RequestTimes {
    first: Instant,
    latest: Instant,
}

impl Redirects {
    /// Records a request of an edge to this slow core, and returns whether to redirect the edge to
    /// another core.
    pub(crate) fn is_redirected(&self, edge: &PeerName, now: Instant) -> bool {
        let mut edges = self.0.lock();
        let keeps_asking = |times: &RequestTimes| now - times.latest < LONGEST_GAP;
        if !edges.get(edge).is_some_and(keeps_asking) {
            edges.retain(|_, requests| keeps_asking(requests));
        }
        let times = edges.entry(edge.clone()).or_insert(RequestTimes { first: now, latest: now });
        times.latest = now;
        (now - times.first).as_secs() % PERIOD.as_secs() < REFUSAL.as_secs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redirected_seconds(ask_every_s: usize) -> Vec<u64> {
        let began = Instant::now();
        let redirects = Redirects::default();
        let edge = PeerName::Edge("north".into());
        let is_redirected =
            |second: &u64| redirects.is_redirected(&edge, began + Duration::from_secs(*second));
        (0..70).step_by(ask_every_s).filter(is_redirected).collect()
    }

    #[test]
    fn an_edge_without_another_core_is_served_most_of_the_time() {
        assert_eq!(redirected_seconds(2), [0, 2, 4, 60, 62, 64]);
    }

    #[test]
    fn an_edge_that_only_probes_is_always_sent_away() {
        assert_eq!(redirected_seconds(10), [0, 10, 20, 30, 40, 50, 60]);
    }
}
