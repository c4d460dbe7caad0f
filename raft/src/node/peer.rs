//! Another core of the cluster: the links to it, and what its responses to heartbeats say about it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_link::{Link, LinkError};
use tributary_proto::link::{HeartbeatResponse, Request};

use crate::node::core_links::{CoreLinks, RESPONSE_TIMEOUT};

/// How long a core may take for a query or an export. QUIC notices much earlier that a core is
/// gone.
const BULK_TIMEOUT: Duration = Duration::from_secs(3600);

pub(crate) struct Peer {
    pub(crate) id: u64,
    links: CoreLinks,
    route: Mutex<Arc<Route>>,
    /// When this process has learnt of the core.
    known_since: Instant,
    report: Mutex<Option<PeerReport>>,
}

/// A kind of traffic. Each has a connection of its own, so that large messages do not hold up
/// urgent ones.
#[derive(Clone, Copy)]
pub(crate) enum Traffic {
    /// Heartbeats and elections.
    Control,
    /// Entries of logs.
    Entries,
    /// Queries and copies.
    Bulk,
}

struct Route {
    address: String,
    /// The link for each kind of [`Traffic`].
    links: [Link; 3],
}

/// The latest response of a core to a heartbeat.
#[derive(Clone, Copy)]
pub(crate) struct PeerReport {
    pub(crate) at: Instant,
    /// The core's clock at that time.
    pub(crate) now_ms: i64,
    pub(crate) is_low_on_space: bool,
    pub(crate) is_stopping: bool,
}

impl Peer {
    pub(crate) fn new(id: u64, address: &str, links: CoreLinks) -> Arc<Self> {
        let route = Mutex::new(Route::new(id, address, &links));
        Arc::new(Peer { id, links, route, known_since: Instant::now(), report: Mutex::default() })
    }

    pub(crate) async fn ask<R: Request>(
        &self,
        traffic: Traffic,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, LinkError> {
        let route = self.route.lock().clone();
        route.links[traffic as usize].ask(request, bulk).await
    }

    /// Sends later requests to this address. A wrong address does no harm, since only this id
    /// responds to them.
    pub(crate) fn set_address(&self, address: &str) {
        let mut route = self.route.lock();
        if route.address != address {
            *route = Route::new(self.id, address, &self.links);
        }
    }

    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.route.lock().links[Traffic::Control as usize].round_trip()
    }

    pub(crate) fn note_answer(&self, answer: &HeartbeatResponse) {
        let HeartbeatResponse { now_ms, is_low_on_space, is_stopping, .. } = *answer;
        *self.report.lock() =
            Some(PeerReport { at: Instant::now(), now_ms, is_low_on_space, is_stopping });
    }

    pub(crate) fn report(&self) -> Option<PeerReport> {
        *self.report.lock()
    }

    /// Returns the time since the core last responded to this process.
    pub(crate) fn silence(&self) -> Duration {
        self.report().map_or(self.known_since, |report| report.at).elapsed()
    }
}

impl Route {
    fn new(id: u64, address: &str, links: &CoreLinks) -> Arc<Self> {
        let links = [RESPONSE_TIMEOUT, RESPONSE_TIMEOUT, BULK_TIMEOUT]
            .map(|timeout| links.to(address, timeout).only_to(id));
        Arc::new(Route { address: address.to_owned(), links })
    }
}
