//! Decides which core a link tries next, and over which transport. No IO.
//!
//! QUIC is the first choice. TCP follows a second later, so it wins only where UDP does not work.

use std::time::Duration;

use tokio::time::Instant;
use tributary_runtime::Backoff;

use crate::transport::Transport;

/// How long an attempt to connect to one core runs before an attempt to the next core begins in
/// parallel. A dead core delays the connection by only this time.
const HEAD_START: Duration = Duration::from_millis(200);
/// How long attempts to connect use only the first transport, usually QUIC, before the other one is
/// tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_secs(1);
/// A connection that has lasted this long shows that its transport works.
const PROVEN_AFTER: Duration = Duration::from_secs(60);
/// The number of consecutive QUIC connections that fail within `PROVEN_AFTER`, from which on TCP is
/// tried first. Some firewalls let a handshake pass, and drop what follows. Others let UDP pass
/// only to a core that cannot serve.
const MAX_EARLY_FAILURES: u32 = 3;
/// The backoff between two probes for a better route, while the link uses TCP. A probe that gets no
/// response takes about 5 kB for each core.
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(10), Duration::from_secs(300));

/// The `host:port` addresses of the cores, in the order of preference. The names are resolved again
/// for each connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Addresses {
    /// The `host:port` addresses at which the cores serve the link over QUIC (UDP).
    pub quic: Vec<String>,
    /// The `host:port` addresses of the cores' admin ports, which serve the link over TCP.
    pub tcp: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) transport: Transport,
    pub(super) address: String,
}

/// Routes to try, each with the time after which its attempt begins.
pub(super) type Attempts = Vec<(Duration, Route)>;

pub(super) struct Routes {
    /// All routes in the order of preference. The list is never empty.
    all: Vec<Route>,
    /// The route that is connected, or is the first of its transport to be tried.
    current: Option<Route>,
    early_failures: u32,
    probe_backoff: Backoff,
    next_probe: Option<Instant>,
}

impl From<Vec<String>> for Addresses {
    fn from(quic: Vec<String>) -> Self {
        Addresses { quic, tcp: Vec::new() }
    }
}

impl Addresses {
    fn into_routes(self) -> Vec<Route> {
        let quic =
            self.quic.into_iter().map(|address| Route { transport: Transport::Quic, address });
        let tcp = self.tcp.into_iter().map(|address| Route { transport: Transport::Tcp, address });
        quic.chain(tcp).collect()
    }
}

impl Routes {
    pub(super) fn new(addresses: Addresses) -> Self {
        let all = addresses.into_routes();
        assert!(!all.is_empty(), "a link needs an address");
        Routes {
            all,
            current: None,
            early_failures: 0,
            probe_backoff: PROBE_BACKOFF,
            next_probe: None,
        }
    }

    /// Replaces the addresses, unless there are none.
    pub(super) fn set_addresses(&mut self, addresses: Addresses) {
        let all = addresses.into_routes();
        if !all.is_empty() {
            self.all = all;
        }
    }

    pub(super) fn has_quic(&self) -> bool {
        self.all[0].transport == Transport::Quic
    }

    pub(super) fn use_route(&mut self, route: Route) {
        self.current = Some(route);
    }

    /// The routes for a new connection.
    pub(super) fn attempts(&self) -> Attempts {
        let mut transports = [Transport::Quic, Transport::Tcp];
        if self.early_failures >= MAX_EARLY_FAILURES {
            transports.reverse();
        }
        staggered(transports.into_iter().flat_map(|transport| self.beginning_at_current(transport)))
    }

    /// The routes that are better than the current one, if it is time to probe them.
    pub(super) fn take_probes(&mut self, now: Instant) -> Attempts {
        if self.current.as_ref().is_some_and(|route| route.transport == Transport::Tcp) {
            if self.next_probe.is_some_and(|next| now < next) {
                return Vec::new();
            }
            self.next_probe = Some(now + self.probe_backoff.next_delay());
        }
        let position = self.all.iter().position(|route| Some(route) == self.current.as_ref());
        staggered(self.all[..position.unwrap_or(0)].iter().cloned())
    }

    /// Resets the failure count and the probe backoff once a QUIC connection has lasted long enough
    /// to show that QUIC works.
    pub(super) fn note_age(&mut self, route: &Route, lasted: Duration) {
        if route.transport == Transport::Quic && lasted >= PROVEN_AFTER {
            self.early_failures = 0;
            self.probe_backoff = PROBE_BACKOFF;
            self.next_probe = None;
        }
    }

    /// Makes the next core the first one to try, after the connection on `route` has failed or its
    /// core has redirected the client to the others. `lasted` is the age of that connection.
    pub(super) fn leave(&mut self, route: &Route, lasted: Duration) {
        match route.transport {
            _ if lasted >= PROVEN_AFTER => self.note_age(route, lasted),
            Transport::Quic => self.early_failures += 1,
            Transport::Tcp => self.early_failures = 0,
        }
        self.current = self.beginning_at_current(route.transport).into_iter().cycle().nth(1);
    }

    fn beginning_at_current(&self, transport: Transport) -> Vec<Route> {
        let mut routes: Vec<_> =
            self.all.iter().filter(|route| route.transport == transport).cloned().collect();
        let position = routes.iter().position(|route| Some(route) == self.current.as_ref());
        routes.rotate_left(position.unwrap_or(0));
        routes
    }
}

fn staggered(routes: impl Iterator<Item = Route>) -> Attempts {
    let mut attempts = Attempts::new();
    for route in routes {
        let delay = match attempts.last() {
            None => Duration::ZERO,
            Some((delay, before)) if before.transport == route.transport => *delay + HEAD_START,
            Some((delay, _)) => *delay + FALLBACK_DELAY,
        };
        attempts.push((delay, route));
    }
    attempts
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn routes() -> Routes {
        let [quic, tcp] = [["a", "b"], ["A", "B"]].map(|names| names.map(String::from).into());
        Routes::new(Addresses { quic, tcp })
    }

    fn described(attempts: &Attempts) -> String {
        attempts
            .iter()
            .map(|(delay, route)| format!("{}@{}", route.address, delay.as_millis()))
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Connects to the first route, and loses it.
    fn fail_after(routes: &mut Routes, lasted: Duration) {
        let (_, route) = routes.attempts().remove(0);
        routes.use_route(route.clone());
        routes.leave(&route, lasted);
    }

    #[test]
    fn a_failure_leads_to_the_next_core_and_not_to_tcp() {
        let mut routes = routes();
        for expected in ["a@0 b@200", "b@0 a@200"].repeat(3) {
            assert_eq!(described(&routes.attempts()), format!("{expected} A@1200 B@1400"));
            fail_after(&mut routes, PROVEN_AFTER);
        }
    }

    #[test]
    fn tcp_comes_first_where_quic_keeps_failing_after_its_handshake() {
        let mut routes = routes();
        for _ in 0..3 {
            fail_after(&mut routes, 5 * SECOND);
        }
        assert_eq!(described(&routes.attempts()), "A@0 B@200 b@1200 a@1400");
        fail_after(&mut routes, 5 * SECOND);
        assert_eq!(described(&routes.attempts()), "a@0 b@200 B@1200 A@1400");
    }

    #[test]
    fn a_link_on_tcp_probes_quic_ever_more_rarely() {
        let mut routes = routes();
        routes.use_route(routes.attempts().remove(2).1);
        let began = Instant::now();
        let is_probed = |second: &u32| !routes.take_probes(began + *second * SECOND).is_empty();
        assert_eq!(
            (0..1000).filter(is_probed).collect::<Vec<_>>(),
            [0, 10, 30, 70, 150, 310, 610, 910]
        );
    }
}
