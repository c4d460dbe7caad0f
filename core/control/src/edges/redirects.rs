//! Decides which edges a slow core sends to the other cores. No IO.
//!
//! An edge may reach no other core, and a slow core is better than none. So an edge that keeps
//! coming back is served, and is only sent away again once a minute.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_tls::pki::PeerName;

/// An edge is refused for this long at the beginning of each period.
const REFUSAL: Duration = Duration::from_secs(5);
const PERIOD: Duration = Duration::from_secs(60);
/// An edge that has not asked for this long has found another core. It then probes this one only
/// every ten seconds.
const LONGEST_GAP: Duration = Duration::from_secs(4);

/// The edges that keep sending requests to this core while it is slow.
#[derive(Default)]
pub(crate) struct Redirects(Mutex<BTreeMap<PeerName, RequestTimes>>);

/// When an edge's first and latest request arrived, among those without a long gap in between.
struct RequestTimes {
    first: Instant,
    latest: Instant,
}

impl Redirects {
    /// Takes note of a request, and returns whether to send the edge away.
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
