//! The client of the link: it sends requests to cores, and checks their responses.

mod connection;
mod dialer;
mod rate_limit;
mod routes;

use std::io::ErrorKind;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::time::Instant;
use tracing::{info, warn};
use tributary_proto::link::{LinkRequest, LinkResponse, Request, RequestKind, ResponseKind};

use self::connection::{Connection, Multiplexer, Outgoing};
pub use self::dialer::Network;
use self::dialer::{Dialer, explain};
use self::rate_limit::RateLimit;
pub use self::routes::Addresses;
use self::routes::Routes;
use crate::identity::Identity;
use crate::protocol_errors::ProtocolErrors;
use crate::transport::Transport;

/// Connects to one of several cores, and to the next one when the connection fails.
pub struct Link {
    dialer: Dialer,
    /// The id of the only core that may respond, if there is one.
    to: Option<u64>,
    state: Arc<Mutex<LinkState>>,
    /// Held while a connection is made, so that waiting requests share the attempt.
    connecting: Arc<tokio::sync::Mutex<()>>,
    response_timeout: Duration,
    rate_limit: Option<RateLimit>,
    protocol_errors: ProtocolErrors,
}

struct LinkState {
    routes: Routes,
    connection: Option<Arc<Connection>>,
    /// The transport of the latest connection.
    transport: Option<Transport>,
    /// The number of attempts to connect that have failed.
    failures: u64,
    /// Why the last attempt to connect has failed, or why there is no connection.
    last_failure: String,
}

impl LinkState {
    fn use_connection(&mut self, open: Arc<Connection>) {
        let address = &open.route.address;
        match (self.transport.replace(open.route.transport), open.route.transport) {
            (None | Some(Transport::Quic), Transport::Tcp) if self.routes.has_quic() => warn!(
                address,
                "the link uses TCP, since QUIC does not work: 'tributary edge --check' shows why. It returns to QUIC by itself"
            ),
            (Some(Transport::Tcp), Transport::Quic) => info!(address, "the link uses QUIC again"),
            _ => {}
        }
        self.routes.use_route(open.route.clone());
        self.connection = Some(open);
    }
}

#[derive(Clone, Copy, Debug)]
pub struct LinkStatus {
    /// The transport and the round trip of the connection, if there is one.
    pub connection: Option<(Transport, Duration)>,
    /// The bytes that all connections of the link have sent so far. They include the IP and UDP
    /// headers, but not those of TCP.
    pub sent_bytes: u64,
    /// The bytes that all connections of the link have received so far, with IP and UDP headers.
    pub received_bytes: u64,
}

/// The numbers of packets that one QUIC connection has sent and lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct PacketCounts {
    pub sent: u64,
    pub lost: u64,
}

#[derive(Debug, Error)]
pub enum LinkError {
    #[error("the core at {address} cannot be reached: {reason}")]
    Unreachable { address: String, reason: String },
    #[error("the core at {address} did not answer within {0} s", .timeout.as_secs())]
    Timeout { address: String, timeout: Duration },
    #[error("the connection to {address} broke: {reason}")]
    Broken { address: String, reason: String },
    #[error("the core at {address} violated the protocol: {what}")]
    Protocol { address: String, what: String },
    /// The core has rejected the request, which may succeed later or at another core.
    #[error("{0}")]
    Unavailable(String),
    /// The core has rejected the request, and sending it again does not help.
    #[error("{0}")]
    Rejected(String),
}

impl Link {
    /// Creates a link that connects at its first request. `addresses` must not be empty.
    /// `response_timeout` is for a core that hangs: both transports notice a dead one within
    /// seconds.
    pub fn new(
        network: impl Network,
        identity: Identity,
        addresses: impl Into<Addresses>,
        response_timeout: Duration,
        protocol_errors: ProtocolErrors,
    ) -> Self {
        let state = LinkState {
            routes: Routes::new(addresses.into()),
            connection: None,
            transport: None,
            failures: 0,
            last_failure: String::new(),
        };
        Link {
            dialer: Dialer { network: Arc::new(network), identity, totals: Arc::default() },
            to: None,
            state: Arc::new(Mutex::new(state)),
            connecting: Arc::default(),
            response_timeout,
            rate_limit: None,
            protocol_errors,
        }
    }

    /// Returns a link whose requests only the core with this id serves.
    #[must_use]
    pub fn only_to(self, core: u64) -> Self {
        Link { to: Some(core), ..self }
    }

    /// Returns a link that sends at most `bytes_per_second` of bulk data, measured after
    /// compression. Zero means no limit.
    #[must_use]
    pub fn limited_to(self, bytes_per_second: u64) -> Self {
        Link { rate_limit: NonZeroU64::new(bytes_per_second).map(RateLimit::new), ..self }
    }

    /// Replaces the addresses, unless there are none. An open connection stays until it fails.
    pub fn set_addresses(&self, addresses: Addresses) {
        self.state.lock().routes.set_addresses(addresses);
    }

    /// The round trip of the connection, if there is a connection.
    pub fn round_trip(&self) -> Option<Duration> {
        self.open_connection().map(|open| open.round_trip())
    }

    /// The packets that the connection has sent and lost, if there is one over QUIC.
    pub fn packet_counts(&self) -> Option<PacketCounts> {
        let open = self.open_connection()?;
        let Multiplexer::Quic(connection) = &open.multiplexer else { return None };
        let path = connection.stats().path;
        Some(PacketCounts { sent: path.sent_packets, lost: path.lost_packets })
    }

    pub fn status(&self) -> LinkStatus {
        let open = self.open_connection().inspect(|open| open.count_bytes());
        LinkStatus {
            connection: open.map(|open| (open.route.transport, open.round_trip())),
            sent_bytes: self.dialer.totals.sent.get(),
            received_bytes: self.dialer.totals.received.get(),
        }
    }

    /// Connects now, unless the link is connected. A request does that by itself.
    pub async fn connect(&self) -> Result<(), LinkError> {
        self.connection().await.map(drop)
    }

    /// Changes to a core or a transport that is preferred to the current one, if the request
    /// `probe` is accepted there.
    pub async fn return_to_preferred<R: Request>(&self, probe: R) {
        if let Some(open) = self.open_connection() {
            self.state.lock().routes.note_age(&open.route, open.opened.elapsed());
        }
        let preferred = self.state.lock().routes.take_probes(Instant::now());
        let Ok(open) = Box::pin(self.dialer.connect_to_any(&preferred)).await else { return };
        let answer = self.exchange(&open, probe.clone().into(), Bytes::new(), false).await;
        if answer.is_ok_and(|answer| probe.check(answer).is_some()) {
            self.state.lock().use_connection(Arc::new(open));
        }
    }

    /// Sends a request and waits for the response. After an error the request may or may not have
    /// been carried out. The next request goes to the next core if this core gave no valid
    /// response, or pointed to the others.
    pub async fn ask<R: Request>(&self, request: R, bulk: Bytes) -> Result<R::Response, LinkError> {
        self.ask_in_form(request, bulk, false).await
    }

    /// Sends a request like [`Link::ask`], and compresses its bulk data together with that of
    /// earlier calls. It needs the format level `Levels::COMPRESSED_LINK`. Cancelling it may end
    /// the connection.
    pub async fn ask_compressed<R: Request>(
        &self,
        request: R,
        bulk: Bytes,
    ) -> Result<R::Response, LinkError> {
        self.ask_in_form(request, bulk, true).await
    }

    async fn ask_in_form<R: Request>(
        &self,
        request: R,
        bulk: Bytes,
        is_compressed: bool,
    ) -> Result<R::Response, LinkError> {
        let open = self.connection().await?;
        let kind: RequestKind = request.clone().into();
        let asked = kind.name();
        let outcome = match self.exchange(&open, kind, bulk, is_compressed).await {
            Ok(ResponseKind::Unavailable(reason)) => return Err(LinkError::Unavailable(reason)),
            Ok(ResponseKind::Rejected(reason)) => return Err(LinkError::Rejected(reason)),
            Ok(ResponseKind::Elsewhere(reason)) => Err(LinkError::Unavailable(reason)),
            Ok(answer) => {
                let got = answer.name();
                request.check(answer).ok_or_else(|| {
                    let what =
                        format!("an answer of the kind {got} is not valid for the request {asked}");
                    self.protocol_error(open.route.address.clone(), what)
                })
            }
            Err(error) => Err(error),
        };
        outcome.inspect_err(|_| self.leave(&open))
    }

    fn protocol_error(&self, address: String, what: String) -> LinkError {
        self.protocol_errors.report(&address, &what);
        LinkError::Protocol { address, what }
    }

    fn exchange<'a>(
        &'a self,
        open: &'a Connection,
        kind: RequestKind,
        bulk: Bytes,
        is_compressed: bool,
    ) -> BoxFuture<'a, Result<ResponseKind, LinkError>> {
        Box::pin(async move {
            let address = open.route.address.clone();
            let asked = kind.name();
            let request = LinkRequest { to: self.to, compressed: None, kind: Some(kind) };
            let rate_limit = self.rate_limit.as_ref();
            // An edge's reports must not wait behind its backlog.
            let can_wait = !bulk.is_empty() && !self.dialer.identity.name().is_core();
            let outgoing = Outgoing { request, bulk, is_compressed, can_wait, rate_limit };
            match open.exchange(outgoing, self.response_timeout).await {
                Ok(LinkResponse { kind: Some(kind) }) => Ok(kind),
                Ok(_) => Err(self.protocol_error(
                    address,
                    format!("the answer to {asked} is of an unknown kind"),
                )),
                Err(error) if error.kind() == ErrorKind::InvalidData => {
                    let what = format!("the answer to {asked} cannot be read: {error}");
                    Err(self.protocol_error(address, what))
                }
                Err(error) if error.kind() == ErrorKind::TimedOut => {
                    Err(LinkError::Timeout { address, timeout: self.response_timeout })
                }
                Err(error) => {
                    // The reason for which the connection was closed says more than the broken
                    // stream.
                    let reason = open.close_reason().unwrap_or_else(|| error.to_string());
                    Err(LinkError::Broken {
                        address,
                        reason: explain(open.route.transport, &reason),
                    })
                }
            }
        })
    }

    /// Sends later requests to the next core, unless another request did so already.
    fn leave(&self, failed: &Arc<Connection>) {
        let mut state = self.state.lock();
        if state.connection.take_if(|known| Arc::ptr_eq(known, failed)).is_some() {
            state.routes.leave(&failed.route, failed.opened.elapsed());
        }
    }

    fn connection(&self) -> BoxFuture<'_, Result<Arc<Connection>, LinkError>> {
        Box::pin(async move {
            if let Some(open) = self.open_connection() {
                return Ok(open);
            }
            let failures = self.state.lock().failures;
            let connecting = self.connecting.clone().lock_owned().await;
            if self.open_connection().is_none() && self.state.lock().failures == failures {
                let attempt = self.try_routes();
                // This goes on if the caller gives up: the next one finds the connection, instead
                // of making another.
                let attempted = tokio::spawn(async move {
                    let _connecting = connecting;
                    attempt.await;
                });
                attempted.await.expect("connecting does not panic");
            }
            let state = self.state.lock();
            state.connection.clone().ok_or_else(|| LinkError::Unreachable {
                address: state.routes.attempts().swap_remove(0).1.address,
                reason: state.last_failure.clone(),
            })
        })
    }

    /// Tries all routes, and writes the result to `state`.
    fn try_routes(&self) -> impl Future<Output = ()> + use<> {
        let dialer = self.dialer.clone();
        let state = self.state.clone();
        let attempts = state.lock().routes.attempts();
        async move {
            let connected = dialer.connect_to_any(&attempts).await;
            let mut state = state.lock();
            match connected {
                Ok(open) => {
                    state.use_connection(Arc::new(open));
                    state.last_failure = "the connection has ended".into();
                }
                Err(reason) => {
                    state.connection = None;
                    state.failures += 1;
                    state.last_failure = reason;
                }
            }
        }
    }

    /// The current connection, unless it is closed or was made with an earlier certificate. So
    /// after a renewal, new requests get a new connection, and the old one ends with its last
    /// request.
    fn open_connection(&self) -> Option<Arc<Connection>> {
        let open = self.state.lock().connection.clone()?;
        let is_usable =
            open.close_reason().is_none() && open.certificate == self.dialer.identity.validity();
        is_usable.then_some(open)
    }
}
