//! Makes a connection on the first of several routes that responds.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use quinn::{ConnectionError, Endpoint};
use rustls::pki_types::ServerName;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tributary_tls::pki::CORE_DNS_NAME;

use super::connection::{Connection, Multiplexer};
use super::routes::{Attempts, Route};
use crate::identity::Identity;
use crate::transport::{ByteCounts, ByteStream, Metered, Transport, http2};

/// The timeout for a core's handshake with another core.
const CORE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for an edge's handshake. An edge may be a round trip of three seconds away. A QUIC
/// handshake without any response ends sooner, at its idle timeout.
const EDGE_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens the sockets of a link. The simulator has a network of its own.
#[async_trait]
pub trait Network: Send + Sync + 'static {
    /// The endpoint for a new QUIC connection. With a new source port each time, a stale mapping of
    /// a NAT cannot outlast a connection.
    fn quic_endpoint(&self) -> io::Result<Endpoint>;

    /// Opens a TCP connection within a few seconds. The error says what to do.
    async fn connect_tcp(&self, address: &str) -> io::Result<Box<dyn ByteStream>>;

    /// Opens a TCP connection that bypasses the proxy, as a fallback for a proxy that intercepts
    /// TLS. Returns `None` if the address has no proxy, or the connection fails.
    async fn connect_around_proxy(&self, _address: &str) -> Option<Box<dyn ByteStream>> {
        None
    }
}

/// The network of a core, which connects to the other cores from the QUIC endpoint on which it
/// serves them.
#[async_trait]
impl Network for Endpoint {
    fn quic_endpoint(&self) -> io::Result<Endpoint> {
        Ok(self.clone())
    }

    async fn connect_tcp(&self, _: &str) -> io::Result<Box<dyn ByteStream>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) network: Arc<dyn Network>,
    pub(super) identity: Identity,
    pub(super) totals: Arc<ByteCounts>,
}

impl Dialer {
    /// Tries the routes, each after its delay, and returns the first connection that succeeds. The
    /// error has the reason of each transport's first route, and that of the last one over TCP,
    /// which is an address from `--join` if there is any.
    pub(super) async fn connect_to_any(&self, attempts: &Attempts) -> Result<Connection, String> {
        let attempt = |position: usize| async move {
            let (delay, route) = &attempts[position];
            sleep(*delay).await;
            (position, self.connect(route).await)
        };
        let mut running: FuturesUnordered<_> = (0..attempts.len()).map(attempt).collect();
        let mut reasons = BTreeMap::new();
        while let Some((position, ended)) = running.next().await {
            let reason = match ended {
                Ok(connection) => return Ok(connection),
                Err(reason) => reason,
            };
            let transport_at =
                |position: usize| attempts.get(position).map(|(_, route)| route.transport);
            let transport = attempts[position].1.transport;
            if position == 0 {
                reasons.insert(position, reason);
            } else if transport_at(position - 1) != Some(transport)
                || (transport == Transport::Tcp && transport_at(position + 1) != Some(transport))
            {
                reasons.insert(position, format!(". Over {transport}: {reason}"));
            }
        }
        Err(reasons.into_values().collect())
    }

    async fn connect(&self, route: &Route) -> Result<Connection, String> {
        let certificate = self.identity.validity();
        let multiplexer = match route.transport {
            Transport::Quic => Multiplexer::Quic(self.connect_quic(&route.address).await?),
            Transport::Tcp => Multiplexer::Http2(Box::pin(self.connect_tcp(&route.address)).await?),
        };
        Ok(Connection::new(route.clone(), multiplexer, certificate, self.totals.clone()))
    }

    async fn connect_quic(&self, address: &str) -> Result<quinn::Connection, String> {
        let is_core = self.identity.name().is_core();
        let limit = if is_core { CORE_HANDSHAKE_TIMEOUT } else { EDGE_HANDSHAKE_TIMEOUT };
        let found = look_up(address).await;
        let found = found.map_err(|error| format!("its name cannot be resolved: {error}"))?;
        let endpoint = self.network.quic_endpoint();
        let endpoint = endpoint.map_err(|error| format!("no UDP port can be opened: {error}"))?;
        let mut reason = "the name has no address".to_owned();
        for socket in found {
            let connecting =
                endpoint.connect_with(self.identity.quic_client_config(), socket, CORE_DNS_NAME);
            let connected = match connecting {
                Ok(connecting) => timeout(limit, connecting).await,
                Err(error) => {
                    reason = error.to_string();
                    continue;
                }
            };
            reason = match connected {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(ConnectionError::TimedOut)) | Err(_) => {
                    "no answer: it does not run, or a firewall blocks UDP to this port or drops packets of 1,228 bytes".into()
                }
                Ok(Err(error)) => explain(Transport::Quic, &error.to_string()),
            };
        }
        Err(reason)
    }

    async fn connect_tcp(&self, address: &str) -> Result<http2::Client, String> {
        let stream = self.network.connect_tcp(address).await.map_err(|error| error.to_string())?;
        let failure = match self.open_http2(address, stream).await {
            Ok(client) => return Ok(client),
            Err(failure) => failure,
        };
        let Some(stream) = self.network.connect_around_proxy(address).await else {
            return Err(failure);
        };
        self.open_http2(address, stream).await.map_err(|_| failure)
    }

    async fn open_http2(
        &self,
        address: &str,
        stream: Box<dyn ByteStream>,
    ) -> Result<http2::Client, String> {
        let counts = Arc::<ByteCounts>::default();
        let stream = Metered { stream, counts: counts.clone() };
        let handshakes = async {
            let name = ServerName::try_from(CORE_DNS_NAME).expect("the name is valid");
            let tls = TlsConnector::from(self.identity.tls_client_config()).connect(name, stream);
            let stream = tls.await.map_err(|error| error.to_string())?;
            http2::Client::open(Box::new(stream), counts).await
        };
        match timeout(EDGE_HANDSHAKE_TIMEOUT, handshakes).await {
            Ok(Ok(client)) => Ok(client),
            Ok(Err(error)) => Err(format!("{address}: {}", explain(Transport::Tcp, &error))),
            Err(_) => Err(format!("{address} does not complete the TLS handshake")),
        }
    }
}

async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    Ok(tokio::net::lookup_host(address).await?.collect())
}

/// Says what to do about an error of the TLS handshake.
pub(super) fn explain(transport: Transport, error: &str) -> String {
    let has_any = |signs: &[&str]| signs.iter().any(|sign| error.to_lowercase().contains(sign));
    let advice = if has_any(&["expired", "not valid yet"]) {
        "The clock of one of the two machines is wrong, or a node has not renewed its certificate yet: an edge does that through the TCP admin port of a core"
    } else if has_any(&["noapplicationprotocol"]) {
        "The core runs release 0.1.0, which has the link only on UDP, or a proxy or load balancer intercepts TLS"
    } else if transport == Transport::Tcp && has_any(&["invalid peer certificate"]) {
        "A proxy, firewall or load balancer intercepts TLS, and has to exempt this address. Otherwise the core belongs to another cluster"
    } else if has_any(&["certificate", "unknownissuer", "unknownca"]) {
        "The two nodes have joined different clusters, or one of them has missed the rotation of the CA"
    } else {
        return error.to_owned();
    };
    format!("{error}. {advice}")
}
