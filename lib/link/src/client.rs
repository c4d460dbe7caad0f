//! The client of the link: it sends requests to cores, and checks their responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quinn::{Connection, Endpoint};
use thiserror::Error;
use tokio::time::timeout;
use tributary_proto::link::{
    LinkRequest, LinkResponse, MAX_RESPONSE_BYTES, Request, RequestKind, ResponseKind,
};

use crate::connect::{connect_to_any, explain};
use crate::frame;
use crate::protocol_errors::ProtocolErrors;
use crate::tls::{Identity, Validity};

/// Connects to one of several cores, and to the next one when the connection fails.
pub struct Link {
    endpoint: Endpoint,
    identity: Identity,
    /// The id of the only core that may respond, if there is one.
    to: Option<u64>,
    state: Arc<Mutex<LinkState>>,
    /// Held while a connection is made, so that waiting requests share the attempt.
    connecting: Arc<tokio::sync::Mutex<()>>,
    response_timeout: Duration,
    protocol_errors: ProtocolErrors,
}

#[derive(Default)]
struct LinkState {
    /// Names with ports in the order of preference. They are looked up for each connection.
    addresses: Vec<String>,
    /// The address of the core that is connected, or is tried first.
    current: String,
    connection: Option<OpenConnection>,
    /// The number of attempts to connect that have failed, and the reason for the last failure.
    failures: u64,
    last_failure: String,
}

#[derive(Clone)]
struct OpenConnection {
    address: String,
    connection: Connection,
    /// The certificate that this node has shown. The core closes the connection when it expires.
    certificate: Validity,
}

impl LinkState {
    /// The position of `current`, or zero if it is no longer listed.
    fn position(&self) -> usize {
        self.addresses.iter().position(|address| *address == self.current).unwrap_or(0)
    }

    fn use_connection(&mut self, open: OpenConnection) {
        self.current.clone_from(&open.address);
        self.connection = Some(open);
    }
}

/// The totals of one connection.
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
    /// `addresses` must not be empty. `response_timeout` is for a core that hangs: QUIC notices a
    /// dead one within seconds.
    pub fn new(
        endpoint: Endpoint,
        identity: Identity,
        addresses: Vec<String>,
        response_timeout: Duration,
        protocol_errors: ProtocolErrors,
    ) -> Self {
        assert!(!addresses.is_empty(), "a link needs an address");
        Link {
            endpoint,
            identity,
            to: None,
            state: Arc::new(Mutex::new(LinkState { addresses, ..LinkState::default() })),
            connecting: Arc::default(),
            response_timeout,
            protocol_errors,
        }
    }

    /// Returns a link whose requests only the core with this id serves.
    #[must_use]
    pub fn only_to(self, core: u64) -> Self {
        Link { to: Some(core), ..self }
    }

    /// Replaces the addresses, unless there are none. An open connection stays until it fails.
    pub fn set_addresses(&self, addresses: Vec<String>) {
        if !addresses.is_empty() {
            self.state.lock().addresses = addresses;
        }
    }

    /// The round trip of the connection as QUIC measures it, if there is a connection.
    pub fn round_trip(&self) -> Option<Duration> {
        self.open_connection().map(|open| open.connection.rtt())
    }

    /// The packets that the connection has sent and lost, if there is a connection.
    pub fn packet_counts(&self) -> Option<PacketCounts> {
        let path = self.open_connection()?.connection.stats().path;
        Some(PacketCounts { sent: path.sent_packets, lost: path.lost_packets })
    }

    /// Changes to a core that is preferred to the current one, if such a core accepts the request
    /// `probe`.
    pub async fn return_to_preferred<R: Request>(&self, probe: R) {
        let preferred = {
            let state = self.state.lock();
            state.addresses[..state.position()].to_vec()
        };
        let Ok(open) = open_any(&self.endpoint, &self.identity, &preferred).await else { return };
        let answer = self.exchange(&open, probe.clone().into(), Bytes::new()).await;
        if answer.is_ok_and(|answer| probe.check(answer).is_some()) {
            self.state.lock().use_connection(open);
        }
    }

    /// Sends a request and waits for the response. After an error the request may or may not have
    /// been carried out. The next request goes to the next core if this core gave no valid
    /// response, or pointed to the others.
    pub async fn ask<R: Request>(&self, request: R, bulk: Bytes) -> Result<R::Response, LinkError> {
        let open = self.connection().await?;
        let kind: RequestKind = request.clone().into();
        let asked = kind.name();
        let outcome = match self.exchange(&open, kind, bulk).await {
            Ok(ResponseKind::Unavailable(reason)) => return Err(LinkError::Unavailable(reason)),
            Ok(ResponseKind::Rejected(reason)) => return Err(LinkError::Rejected(reason)),
            Ok(ResponseKind::Elsewhere(reason)) => Err(LinkError::Unavailable(reason)),
            Ok(answer) => {
                let got = answer.name();
                let what =
                    || format!("an answer of the kind {got} is not valid for the request {asked}");
                request
                    .check(answer)
                    .ok_or_else(|| self.protocol_error(open.address.clone(), what()))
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
        OpenConnection { address, connection, .. }: &'a OpenConnection,
        kind: RequestKind,
        bulk: Bytes,
    ) -> BoxFuture<'a, Result<ResponseKind, LinkError>> {
        Box::pin(async move {
            let address = address.clone();
            let asked = kind.name();
            let response_timeout = self.response_timeout;
            let exchange = async {
                let (mut send, mut receive) = connection.open_bi().await?;
                frame::write(&mut send, &LinkRequest { to: self.to, kind: Some(kind) }, bulk)
                    .await?;
                // A slow network may take longer for the request, but not the core for its
                // response.
                send.stopped().await.map_err(std::io::Error::other)?;
                let answer = async {
                    let lengths = frame::read_lengths(&mut receive, MAX_RESPONSE_BYTES).await?;
                    frame::read_content::<LinkResponse>(&mut receive, lengths).await
                };
                timeout(response_timeout, answer).await.map_err(std::io::Error::from)?
            };
            match exchange.await {
                Ok((LinkResponse { kind: Some(kind) }, _)) => Ok(kind),
                Ok(_) => Err(self.protocol_error(
                    address,
                    format!("the answer to {asked} is of an unknown kind"),
                )),
                Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                    let what = format!("the answer to {asked} cannot be read: {error}");
                    Err(self.protocol_error(address, what))
                }
                Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
                    Err(LinkError::Timeout { address, timeout: response_timeout })
                }
                Err(error) => {
                    // The reason for which the connection was closed says more than the broken
                    // stream.
                    let reason = connection
                        .close_reason()
                        .map_or(error.to_string(), |reason| explain(&reason));
                    Err(LinkError::Broken { address, reason })
                }
            }
        })
    }

    /// Sends later requests to the next core, unless another request did so already.
    fn leave(&self, failed: &OpenConnection) {
        let mut state = self.state.lock();
        let id = failed.connection.stable_id();
        if state.connection.take_if(|known| known.connection.stable_id() == id).is_some() {
            state.current = state.addresses[(state.position() + 1) % state.addresses.len()].clone();
        }
    }

    fn connection(&self) -> BoxFuture<'_, Result<OpenConnection, LinkError>> {
        Box::pin(async move {
            if let Some(open) = self.open_connection() {
                return Ok(open);
            }
            let failures = self.state.lock().failures;
            let connecting = self.connecting.clone().lock_owned().await;
            if self.open_connection().is_none() && self.state.lock().failures == failures {
                let attempt = self.connect();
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
                address: state.addresses[state.position()].clone(),
                reason: state.last_failure.clone(),
            })
        })
    }

    /// Tries all cores, beginning with the current one, and writes the result to `state`.
    fn connect(&self) -> impl Future<Output = ()> + use<> {
        let endpoint = self.endpoint.clone();
        let identity = self.identity.clone();
        let state = self.state.clone();
        let addresses = {
            let state = state.lock();
            let (earlier, later) = state.addresses.split_at(state.position());
            [later, earlier].concat()
        };
        async move {
            let connected = open_any(&endpoint, &identity, &addresses).await;
            let mut state = state.lock();
            match connected {
                Ok(open) => {
                    state.use_connection(open);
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

    /// After a renewal, new requests get a new connection, and the old one ends with its last
    /// request.
    fn open_connection(&self) -> Option<OpenConnection> {
        let open = self.state.lock().connection.clone()?;
        let is_usable = open.connection.close_reason().is_none()
            && open.certificate == self.identity.validity();
        is_usable.then_some(open)
    }
}

async fn open_any(
    endpoint: &Endpoint,
    identity: &Identity,
    addresses: &[String],
) -> Result<OpenConnection, String> {
    let certificate = identity.validity();
    let client = identity.client_config();
    let (position, connection) = connect_to_any(endpoint, &client, addresses).await?;
    Ok(OpenConnection { address: addresses[position].clone(), connection, certificate })
}
