//! Another core of the cluster: the links to it, and what its responses to heartbeats say about it.
//!
//! While the direct link is bad, all requests go through a third core, the **relay**. So a partial
//! network partition changes nothing for the Raft groups, queries or the status (decision 0098).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_link::{Link, LinkError};
use tributary_proto::link::{HeartbeatResponse, Relay, Request, RequestKind, ResponseKind};

use crate::node::core_links::{CoreLinks, RESPONSE_TIMEOUT};
use crate::node::link_health::LinkHealth;
use crate::node::peer_report::PeerReport;

/// How long a core may take for a query or an export. QUIC notices much earlier that a core is
/// gone.
const BULK_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long a link has to be bad before it is reported as faulty. Requests are also relayed for a
/// moment when a core stops or starts, since the others do not all notice that at once.
const REPORT_FAULT_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Peer {
    pub(crate) id: u64,
    links: CoreLinks,
    route: Mutex<Arc<Route>>,
    /// When this process has learnt of the core.
    known_since: Instant,
    report: Mutex<Option<PeerReport>>,
    /// The longest time between two of the peer's responses to heartbeats since `take_longest_gap`
    /// was last called.
    longest_gap: Mutex<Duration>,
    /// The cores to which this peer can relay, each with the round trip in microseconds.
    good_links: Mutex<BTreeMap<u64, u64>>,
    direct: Mutex<LinkHealth>,
    relay: Mutex<Weak<Peer>>,
    /// Since when the direct link to this peer has been faulty: requests are relayed through a
    /// third core, or the link loses many packets.
    faulty_since: Mutex<Option<Instant>>,
    /// Since when the peer has been reporting that its link to the local core is bad. The local
    /// core cannot measure that direction, since only the sender of a packet notices that it was
    /// lost.
    avoided_since: Mutex<Option<Instant>>,
}

/// A kind of traffic. Each has a connection of its own, so that large messages do not hold up
/// urgent ones.
#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    /// Heartbeats and elections.
    Control,
    /// The replication of Raft log entries.
    Entries,
    /// Queries, and copies of replicas.
    Bulk,
}

struct Route {
    address: String,
    /// The link for each kind of [`Traffic`].
    links: [Link; 3],
}

impl Peer {
    pub(crate) fn new(id: u64, address: &str, links: CoreLinks) -> Arc<Self> {
        Arc::new(Peer {
            id,
            route: Mutex::new(Route::new(id, address, &links)),
            links,
            known_since: Instant::now(),
            report: Mutex::default(),
            longest_gap: Mutex::default(),
            good_links: Mutex::default(),
            direct: Mutex::new(LinkHealth::new(Instant::now())),
            relay: Mutex::default(),
            faulty_since: Mutex::default(),
            avoided_since: Mutex::default(),
        })
    }

    pub(crate) async fn ask<R: Request>(
        &self,
        traffic: Traffic,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, LinkError> {
        let Some(relay) = self.relay() else {
            return self.ask_directly(traffic, request, bulk).await;
        };
        let answer = relay.pass_on(self.id, traffic, request.clone().into(), bulk).await?;
        request.check(answer).ok_or_else(|| self.invalid_relayed_response())
    }

    pub(crate) async fn ask_directly<R: Request>(
        &self,
        traffic: Traffic,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, LinkError> {
        let route = self.route.lock().clone();
        let answer = route.links[traffic as usize].ask(request, bulk).await?;
        if let Traffic::Control = traffic {
            self.direct.lock().note_answer(Instant::now());
        }
        Ok(answer)
    }

    /// Sends later requests to this address. A wrong address does no harm, since only this id
    /// responds to them.
    pub(crate) fn set_address(&self, address: &str) {
        let mut route = self.route.lock();
        if route.address != address {
            *route = Route::new(self.id, address, &self.links);
        }
    }

    /// The round trip on the way that requests take, if there is a connection.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        match self.relay() {
            Some(relay) => relay.round_trip_to(self.id),
            None => self.direct_round_trip(),
        }
    }

    /// Records the peer's response to a heartbeat that was sent at `asked_at`. `own_id` is the id
    /// of the local core.
    pub(crate) fn note_answer(&self, answer: &HeartbeatResponse, asked_at: Instant, own_id: u64) {
        let mut longest_gap = self.longest_gap.lock();
        *longest_gap = self.silence().max(*longest_gap);
        *self.report.lock() = Some(PeerReport::new(answer, asked_at));
        self.good_links.lock().clone_from(&answer.good_links);
        // Release 0.1.0 reports neither its latencies nor its links.
        let is_avoided = answer.latencies.is_some() && !answer.good_links.contains_key(&own_id);
        let mut avoided_since = self.avoided_since.lock();
        *avoided_since = is_avoided.then(|| avoided_since.unwrap_or(asked_at));
    }

    /// Returns the longest time for which the peer has not responded to heartbeats since the last
    /// call.
    pub(crate) fn take_longest_gap(&self) -> Duration {
        let ended = std::mem::take(&mut *self.longest_gap.lock());
        ended.max(self.silence())
    }

    pub(crate) fn report(&self) -> Option<PeerReport> {
        *self.report.lock()
    }

    /// Returns the time since the core last responded to this process.
    pub(crate) fn silence(&self) -> Duration {
        self.report().map_or(self.known_since, |report| report.at).elapsed()
    }
}

/// The choice between the direct link and a relay.
impl Peer {
    /// Updates the health of the direct link, and chooses a relay among `peers` for later requests
    /// if that link is bad.
    pub(crate) fn choose_route(&self, max_silence: Duration, peers: &[Arc<Peer>]) {
        let totals = self.route.lock().links[Traffic::Control as usize].packet_counts();
        let mut direct = self.direct.lock();
        direct.observe(Instant::now(), max_silence, totals);
        let is_good = direct.is_good();
        let is_silent = direct.is_silent();
        let is_lossy = direct.is_lossy();
        drop(direct);

        // A bad link to the relay is better than none.
        let can_relay = |other: &&Arc<Peer>| {
            let link = other.direct.lock();
            link.is_good() || is_silent && !link.is_silent()
        };
        let others = peers.iter().filter(|other| !is_good && other.id != self.id).filter(can_relay);
        let with_round_trips =
            others.filter_map(|other| Some((other.round_trip_to(self.id)?, other)));
        let relay = with_round_trips.min_by_key(|(round_trip, _)| *round_trip);
        *self.relay.lock() = relay.map(|(_, other)| Arc::downgrade(other)).unwrap_or_default();

        let mut faulty_since = self.faulty_since.lock();
        let is_faulty = relay.is_some() || is_lossy && !is_silent;
        *faulty_since = is_faulty.then(|| faulty_since.unwrap_or_else(Instant::now));
    }

    /// The third core that relays requests to this peer, or `None` if they take the direct link.
    pub(crate) fn relay(&self) -> Option<Arc<Peer>> {
        self.relay.lock().upgrade()
    }

    /// Whether the peer is running, but the direct link to it has been broken or unreliable for at
    /// least `REPORT_FAULT_AFTER`.
    pub(crate) fn has_faulty_link(&self) -> bool {
        self.faulty_since.lock().is_some_and(|since| since.elapsed() >= REPORT_FAULT_AFTER)
    }

    pub(crate) fn has_good_link(&self) -> bool {
        self.direct.lock().is_good()
    }

    /// Whether the direct link is unreliable in either direction.
    pub(crate) fn has_unreliable_link(&self) -> bool {
        let reported = self.avoided_since.lock().zip(self.report());
        let is_avoided =
            reported.is_some_and(|(since, last)| last.at >= since + REPORT_FAULT_AFTER);
        is_avoided || self.direct.lock().is_unreliable()
    }

    /// The round trip of the direct link, if that is good enough to relay the requests of others.
    pub(crate) fn good_round_trip(&self) -> Option<Duration> {
        let round_trip = self.direct_round_trip()?;
        self.has_good_link().then_some(round_trip)
    }

    fn direct_round_trip(&self) -> Option<Duration> {
        self.route.lock().links[Traffic::Control as usize].round_trip()
    }

    /// The round trip to `core` with this peer as the relay, or `None` if it cannot relay to that
    /// core.
    fn round_trip_to(&self, core: u64) -> Option<Duration> {
        let onward = Duration::from_micros(*self.good_links.lock().get(&core)?);
        Some(self.direct_round_trip()?.saturating_add(onward))
    }

    fn pass_on(
        &self,
        core: u64,
        traffic: Traffic,
        request: RequestKind,
        bulk: Bytes,
    ) -> BoxFuture<'_, Result<ResponseKind, LinkError>> {
        Box::pin(self.ask_directly(traffic, Relay::new(core, traffic as u32, request), bulk))
    }

    fn invalid_relayed_response(&self) -> LinkError {
        let address = self.route.lock().address.clone();
        let what = "a relayed response is not valid for its request".to_owned();
        self.links.protocol_errors.report(&address, &what);
        LinkError::Protocol { address, what }
    }
}

impl Traffic {
    /// Decodes the field `traffic` of a `Relay` request.
    pub(crate) fn from_number(number: u32) -> Option<Self> {
        [Traffic::Control, Traffic::Entries, Traffic::Bulk].get(number as usize).copied()
    }
}

impl Route {
    fn new(id: u64, address: &str, links: &CoreLinks) -> Arc<Self> {
        let links = [RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, BULK_TIMEOUT]
            .map(|timeout| links.to(address, timeout).only_to(id));
        Arc::new(Route { address: address.to_owned(), links })
    }
}
