//! The server side of the link.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quinn::{
    Connection, ConnectionError, Endpoint, Incoming, RecvStream, SendStream, TransportErrorCode,
};
use rustls::pki_types::CertificateDer;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_access::Fingerprint;
use tributary_proto::link::{LinkRequest, LinkResponse, RequestKind, ResponseKind};
use tributary_runtime::{Shutdown, Task};

use crate::budget::{PeerBudget, RequestMemory};
use crate::frame;
use crate::pki::PeerName;
use crate::tls::{Certified, Identity};

/// The node at the other end of a connection, as its certificate describes it.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    pub name: PeerName,
    /// The hash of the node's public key, which stays the same when its certificate is renewed.
    pub key: Fingerprint,
}

/// Serves the requests of other nodes.
#[async_trait]
pub trait LinkService: Send + Sync + 'static {
    /// The id of the core. The server rejects requests that are meant for another id.
    fn core_id(&self) -> u64;

    /// Whether a node was removed from the cluster. The server then reads none of its bulk data.
    fn is_removed(&self, _peer: &PeerIdentity) -> bool {
        false
    }

    /// The size to which [`LinkService::answer`] would inflate the bulk data. The server reserves
    /// that memory first.
    fn inflated_bytes(&self, _request: &RequestKind, _bulk: &[u8]) -> usize {
        0
    }

    /// `bulk` is what followed the request.
    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind;
}

pub struct LinkServer {
    endpoint: Endpoint,
    shared: Arc<Shared>,
}

/// The state that all connections share.
struct Shared {
    service: Arc<dyn LinkService>,
    identity: Identity,
    memory: RequestMemory,
    /// When a rejected connection was logged last. Peers try again and again.
    logged: Mutex<Option<Instant>>,
}

/// The handshakes that may be under way. Above the first number, a peer has to show that it
/// receives packets at its address. One address may have twice that number.
const FEW_HANDSHAKES: usize = 64;
const MAX_HANDSHAKES: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// A message of up to this size, without bulk data, waits for no memory. So heartbeats and reports
/// pass a backlog of batches.
const SMALL_BYTES: usize = 16 << 10;
/// How long requests may take to end once the shutdown was requested.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long bulk data may take to arrive while it holds its permits. No sender waits as long for
/// its response.
const BULK_TIMEOUT: Duration = Duration::from_secs(120);
const LOG_EVERY: Duration = Duration::from_secs(10);

impl LinkServer {
    /// The endpoint must accept connections: see [`Identity::server_config`].
    pub fn new(
        endpoint: Endpoint,
        identity: Identity,
        memory: RequestMemory,
        service: Arc<dyn LinkService>,
    ) -> Self {
        LinkServer {
            endpoint,
            shared: Arc::new(Shared { service, identity, memory, logged: Mutex::default() }),
        }
    }

    /// Serves requests until the shutdown. Requests under way have a few seconds to end.
    pub fn run(self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // A failure ends only its connection, and the peer connects again.
            let mut connections = FuturesUnordered::new();
            let mut handshakes = Handshakes::default();
            loop {
                tokio::select! {
                    () = shutdown.requested() => break,
                    incoming = self.endpoint.accept() => match incoming {
                        Some(incoming) => if let Some(admitted) = handshakes.admit(incoming) {
                            let serving = serve(admitted, self.shared.clone(), shutdown.clone());
                            connections.push(Task::spawn("a connection of the link", serving));
                        }
                        None => break,
                    },
                    Some(_) = connections.next() => {}
                }
            }
            let drained = async { while connections.next().await.is_some() {} };
            let _ = timeout(DRAIN_TIMEOUT, drained).await;
            drop(connections);
            self.endpoint.close(0u8.into(), b"the node is stopping");
            let _ = timeout(DRAIN_TIMEOUT, self.endpoint.wait_idle()).await;
        })
    }
}

/// The handshakes under way, which anyone can begin. Each has its peer's address, and lasts as long
/// as its [`Handshake`].
#[derive(Default)]
struct Handshakes(Vec<Weak<IpAddr>>);

type Handshake = Arc<IpAddr>;

impl Handshakes {
    fn admit(&mut self, incoming: Incoming) -> Option<(Incoming, Handshake)> {
        self.0.retain(|handshake| handshake.strong_count() > 0);
        if self.0.len() >= FEW_HANDSHAKES && !incoming.remote_address_validated() {
            drop(incoming.retry());
            return None;
        }
        let new = Arc::new(incoming.remote_address().ip());
        let from_address = self.0.iter().filter_map(Weak::upgrade).filter(|other| *other == new);
        // A connection that is dropped is refused.
        (self.0.len() < MAX_HANDSHAKES && from_address.count() < 2 * FEW_HANDSHAKES).then(|| {
            self.0.push(Arc::downgrade(&new));
            (incoming, new)
        })
    }
}

async fn serve((incoming, permit): (Incoming, Handshake), shared: Arc<Shared>, shutdown: Shutdown) {
    let address = incoming.remote_address();
    let trust = shared.identity.watch_trust();
    let handshake = timeout(HANDSHAKE_TIMEOUT, incoming.into_future()).await;
    drop(permit);
    let connection = match handshake.unwrap_or(Err(ConnectionError::TimedOut)) {
        Ok(connection) => connection,
        // The peer has tried several cores at once, and another one was quicker.
        Err(ConnectionError::ApplicationClosed(_)) => return,
        Err(ConnectionError::ConnectionClosed(close))
            if close.error_code == TransportErrorCode::APPLICATION_ERROR =>
        {
            return;
        }
        Err(error) => return shared.log_refusal(address, &error.to_string()),
    };
    let chain = certificates_of(&connection).unwrap_or_default();
    let Some(Certified { name, key, validity }) = chain.first().and_then(Certified::read) else {
        connection.close(1u8.into(), b"the certificate does not name a node");
        return shared.log_refusal(address, "the certificate does not name a node");
    };
    debug!(%address, peer = %name, "connected");
    let budget = shared.memory.connect(&name, &connection);
    let peer = Arc::new(PeerIdentity { name, key });
    let mut requests = FuturesUnordered::new();
    // A certificate is still valid during the second that it names as its last.
    let expires = UNIX_EPOCH + Duration::from_secs(validity.expires_s.unsigned_abs() + 1);
    let mut expired =
        Box::pin(sleep(expires.duration_since(SystemTime::now()).unwrap_or_default()));
    let mut withdrawn = Box::pin(trust.until_withdrawn(&chain[0], &chain[1..]));
    loop {
        let stream = tokio::select! {
            () = shutdown.requested() => break,
            () = &mut expired => return connection.close(1u8.into(), b"the certificate has expired"),
            () = &mut withdrawn => return connection.close(1u8.into(), b"the CA was withdrawn"),
            stream = connection.accept_bi() => stream,
            Some(_) = requests.next() => continue,
        };
        // When the connection ends, so do its requests: the peer sends them again.
        let Ok((send, receive)) = stream else { return };
        let peer = peer.clone();
        let budget = budget.clone();
        let shared = shared.clone();
        requests.push(Task::spawn("a request on the link", async move {
            if let Err(error) = shared.answer(&peer, &budget, send, receive).await {
                debug!(peer = %peer.name, "a request broke: {error}");
            }
        }));
    }
    while requests.next().await.is_some() {}
}

impl Shared {
    async fn answer(
        &self,
        peer: &PeerIdentity,
        budget: &PeerBudget,
        mut send: SendStream,
        mut receive: RecvStream,
    ) -> io::Result<()> {
        let lengths = frame::read_lengths(&mut receive, frame::MAX_REQUEST_BYTES).await?;
        if lengths.bulk > 0 && self.service.is_removed(peer) {
            return Err(io::Error::other("the node was removed"));
        }
        let bytes = lengths.message + lengths.bulk;
        let mut received = None;
        if lengths.message > SMALL_BYTES {
            received = Some(budget.receive(bytes).await?);
        }
        let message = timeout(BULK_TIMEOUT, frame::read_message(&mut receive, lengths.message));
        let request: LinkRequest = message.await.map_err(io::Error::other)??;
        if received.is_none() && lengths.bulk > 0 {
            received = Some(match request.kind {
                Some(RequestKind::Forward(_) | RequestKind::Relay(_)) if peer.name.is_core() => {
                    budget.receive_forwarded(bytes).await
                }
                _ => budget.receive(bytes).await?,
            });
        }
        let bulk = timeout(BULK_TIMEOUT, frame::read_bytes(&mut receive, lengths.bulk));
        let bulk = bulk.await.map_err(io::Error::other)??;
        let inflated =
            match request.kind.as_ref().map(|kind| self.service.inflated_bytes(kind, &bulk)) {
                None | Some(0) => None,
                Some(bytes) => Some(budget.inflate(bytes).await),
            };
        let kind = match request.kind {
            _ if request.to.is_some_and(|to| to != self.service.core_id()) => {
                ResponseKind::Elsewhere(
                    "another core, or a new data folder, has its address now".into(),
                )
            }
            Some(kind) => tokio::select! {
                kind = self.service.answer(peer, kind, bulk) => kind,
                // The peer no longer waits for the response.
                _ = send.stopped() => return Ok(()),
            },
            None => ResponseKind::Rejected(
                "this core does not know the request: run the same release on all nodes".into(),
            ),
        };
        drop((received, inflated));
        frame::write(&mut send, &LinkResponse { kind: Some(kind) }, Bytes::new()).await?;
        // The stream is open until the peer has the whole response.
        let _ = send.stopped().await;
        Ok(())
    }

    fn log_refusal(&self, address: SocketAddr, reason: &str) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|last| last.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(%address, "refused a connection: {reason}");
        }
    }
}

fn certificates_of(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    connection.peer_identity()?.downcast().ok().map(|chain| *chain)
}
