//! The server side of the link.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, FuturesUnordered};
use parking_lot::Mutex;
use prost::Message;
use quinn::{Connection, ConnectionError, Endpoint, Incoming, TransportErrorCode};
use rustls::pki_types::CertificateDer;
use tokio::io::AsyncReadExt;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_access::Fingerprint;
use tributary_proto::link::{LinkRequest, LinkResponse, RequestKind, ResponseKind};
use tributary_runtime::{Shutdown, Task};
use tributary_tls::pki::PeerName;

use crate::budget::{PeerBudget, RequestMemory};
use crate::compression::{Inflater, compress_response};
use crate::frame;
use crate::identity::{Certified, Identity, MAX_REQUESTS, TrustWatch};
use crate::tcp_acceptor::{Accepted, TcpConnections};
use crate::transport::{Receiver, Responder, http2};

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

    /// Handles one request of `peer`, and returns the response. `bulk` is the bulk data that
    /// followed the request on its stream.
    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind;
}

pub struct LinkServer {
    endpoint: Endpoint,
    tcp: TcpConnections,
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

/// The number of QUIC handshakes under way from which a new peer has to prove its address with a
/// QUIC retry. One IP address may have at most twice this number under way.
const FEW_HANDSHAKES: usize = 64;
/// The most QUIC handshakes that may be under way. Further connections are refused.
const MAX_HANDSHAKES: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of the largest message that needs no memory permit, if it has no bulk data. So
/// heartbeats and reports pass a backlog of batches.
const SMALL_BYTES: usize = 16 << 10;
/// How long requests may take to end once the shutdown was requested.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a message, or each chunk of bulk data, may take to arrive while it holds its permits.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(120);
const CHUNK_BYTES: usize = 64 << 10;
const LOG_EVERY: Duration = Duration::from_secs(10);

impl LinkServer {
    /// Creates a server for QUIC connections on `endpoint` and TCP connections from `tcp`. The
    /// endpoint must accept connections: see [`Identity::server_config`].
    pub fn new(
        endpoint: Endpoint,
        tcp: TcpConnections,
        identity: Identity,
        memory: RequestMemory,
        service: Arc<dyn LinkService>,
    ) -> Self {
        LinkServer {
            endpoint,
            tcp,
            shared: Arc::new(Shared { service, identity, memory, logged: Mutex::default() }),
        }
    }

    /// Serves requests until the shutdown. Requests under way have a few seconds to end.
    pub fn run(mut self, shutdown: Shutdown) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // A failure ends only its connection, and the peer connects again.
            let mut connections = FuturesUnordered::new();
            let mut handshakes = Handshakes::default();
            loop {
                tokio::select! {
                    () = shutdown.requested() => break,
                    incoming = self.endpoint.accept() => match incoming {
                        Some(incoming) => if let Some((incoming, permit)) = handshakes.admit(incoming) {
                            let serving = serve_quic(incoming, permit, self.shared.clone(), shutdown.clone());
                            connections.push(Task::spawn("a connection of the link", serving));
                        }
                        None => break,
                    },
                    Some(accepted) = self.tcp.0.recv() => {
                        let serving = serve_tcp(accepted, self.shared.clone(), shutdown.clone());
                        connections.push(Task::spawn("a connection of the link", serving));
                    }
                    Some(_) = connections.next() => {}
                }
            }
            drop(self.tcp);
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
        if self.0.len() >= MAX_HANDSHAKES || from_address.count() >= 2 * FEW_HANDSHAKES {
            return None;
        }
        self.0.push(Arc::downgrade(&new));
        Some((incoming, new))
    }
}

async fn serve_quic(
    incoming: Incoming,
    permit: Handshake,
    shared: Arc<Shared>,
    shutdown: Shutdown,
) {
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
    let chain = peer_certificates(&connection).unwrap_or_default();
    if chain.first().and_then(Certified::read).is_some_and(|peer| peer.name.is_core()) {
        connection.set_receive_window(u32::MAX.into());
    }
    let streams = stream::unfold(connection.clone(), |connection| async move {
        let (sender, receiver) = connection.accept_bi().await.ok()?;
        Some(((Responder::Quic(sender), Receiver::Quic(receiver)), connection))
    });
    let peer = Authenticated { address, chain, trust, streams: streams.boxed() };
    if let Err(reason) = serve(peer, shared, shutdown).await {
        connection.close(1u8.into(), reason.as_bytes());
    }
}

async fn serve_tcp(accepted: Accepted, shared: Arc<Shared>, shutdown: Shutdown) {
    let Accepted { address, trust, handshake } = accepted;
    let (stream, chain) = match handshake {
        Ok(authenticated) => authenticated,
        Err(reason) => return shared.log_refusal(address, &reason),
    };
    let (requests, mut queue) = mpsc::channel(MAX_REQUESTS as usize);
    let streams = stream::poll_fn(move |cx| queue.poll_recv(cx)).boxed();
    tokio::select! {
        biased;
        () = Box::pin(http2::serve(stream, requests)) => {}
        _ = serve(Authenticated { address, chain, trust, streams }, shared, shutdown) => {}
    }
}

/// A connection after its handshake, on either transport.
struct Authenticated {
    address: SocketAddr,
    chain: Vec<CertificateDer<'static>>,
    trust: TrustWatch,
    streams: BoxStream<'static, (Responder, Receiver)>,
}

/// The state that the requests of one connection share.
struct Session {
    service: Arc<dyn LinkService>,
    peer: PeerIdentity,
    budget: Arc<PeerBudget>,
    inflater: Inflater,
}

/// Serves the requests of a connection. An error is the reason for which it has to be closed.
async fn serve(
    Authenticated { address, chain, trust, mut streams }: Authenticated,
    shared: Arc<Shared>,
    shutdown: Shutdown,
) -> Result<(), &'static str> {
    let Some(Certified { name, key, validity }) = chain.first().and_then(Certified::read) else {
        let reason = "the certificate does not name a node";
        shared.log_refusal(address, reason);
        return Err(reason);
    };
    debug!(%address, peer = %name, "connected");
    let evicted = Arc::new(Notify::new());
    let session = Arc::new(Session {
        service: shared.service.clone(),
        budget: shared.memory.connect(&name, &evicted),
        peer: PeerIdentity { name, key },
        inflater: Inflater::default(),
    });
    let mut requests = FuturesUnordered::new();
    // A certificate is still valid during the second that it names as its last.
    let expires = UNIX_EPOCH + Duration::from_secs(validity.expires.as_secs().unsigned_abs() + 1);
    let mut must_close = Box::pin(async {
        tokio::select! {
            biased;
            () = sleep(expires.duration_since(SystemTime::now()).unwrap_or_default()) => "the certificate has expired",
            () = trust.until_withdrawn(&chain[0], &chain[1..]) => "the CA was withdrawn",
            () = evicted.notified() => "this edge has too many connections",
            () = session.inflater.broken() => "a compressed request has failed",
        }
    });
    loop {
        let stream = tokio::select! {
            () = shutdown.requested() => break,
            reason = &mut must_close => return Err(reason),
            stream = streams.next() => stream,
            Some(_) = requests.next() => continue,
        };
        // When the connection ends, so do its requests: the peer sends them again.
        let Some((responder, receiver)) = stream else { return Ok(()) };
        // In HTTP/2, a stream that is reset makes way for another one at once.
        if requests.len() > 2 * MAX_REQUESTS as usize {
            return Err("too many requests were cancelled");
        }
        let session = session.clone();
        requests.push(Task::spawn("a request on the link", async move {
            if let Err(error) = session.answer(responder, receiver).await {
                debug!(peer = %session.peer.name, "a request broke: {error}");
            }
        }));
    }
    while requests.next().await.is_some() {}
    Ok(())
}

impl Session {
    async fn answer(&self, responder: Responder, mut receiver: Receiver) -> io::Result<()> {
        let Session { service, peer, budget, inflater } = self;
        let lengths = frame::read_lengths(&mut receiver, frame::MAX_REQUEST_BYTES).await?;
        if lengths.bulk > 0 && service.is_removed(peer) {
            return Err(io::Error::other("the node was removed"));
        }
        let bytes = lengths.message + lengths.bulk;
        let mut received = None;
        if lengths.message > SMALL_BYTES {
            received = Some(budget.receive(bytes).await?);
        }
        let message = timeout(CHUNK_TIMEOUT, frame::read_message(&mut receiver, lengths.message));
        let request: LinkRequest = message.await.map_err(io::Error::other)??;
        // A request takes no memory before its turn, since an earlier one may need that.
        let mut turn = match request.compressed {
            Some(header) => Some(inflater.turn(header).await?),
            None => None,
        };
        if received.is_none() && lengths.bulk > 0 {
            received = Some(match request.kind {
                Some(RequestKind::Forward(_) | RequestKind::Relay(_)) if peer.name.is_core() => {
                    budget.receive_forwarded(bytes).await
                }
                _ => budget.receive(bytes).await?,
            });
        }
        let mut bulk = read_bulk(&mut receiver, lengths.bulk).await?;
        let mut sender = responder.acknowledge()?;
        let mut inflated_bytes = 0;
        if let Some(turn) = &mut turn {
            bulk = turn.inflate(&bulk)?;
            inflated_bytes = bulk.len();
        }
        inflated_bytes +=
            request.kind.as_ref().map_or(0, |kind| service.inflated_bytes(kind, &bulk));
        let inflated = match inflated_bytes {
            0 => None,
            bytes => Some(budget.inflate(bytes).await),
        };
        // The turn ends only now, so each connection has at most one request without a permit.
        if let Some(turn) = turn {
            turn.end();
        }
        let kind = match request.kind {
            _ if request.to.is_some_and(|to| to != service.core_id()) => ResponseKind::Elsewhere(
                "another core, or a new data folder, has its address now".into(),
            ),
            Some(kind) => tokio::select! {
                kind = service.answer(peer, kind, bulk) => kind,
                () = sender.cancelled() => return Ok(()),
            },
            None => ResponseKind::Rejected(
                "this core does not know the request: run the same release on all nodes".into(),
            ),
        };
        drop((received, inflated));
        let response = LinkResponse { kind: Some(kind) };
        if request.compressed.is_some() {
            let compressed = compress_response(&response.encode_to_vec())?;
            sender.write(frame::head(&LinkResponse::default(), compressed.len())).await?;
            sender.write(compressed).await?;
        } else {
            sender.write(frame::head(&response, 0)).await?;
        }
        sender.finish()?;
        sender.linger().await;
        Ok(())
    }
}

/// Reads `length` bytes of bulk data, with a timeout for each chunk. So a slow link may take any
/// time, as long as the data keeps coming.
async fn read_bulk(receiver: &mut Receiver, length: usize) -> io::Result<Bytes> {
    let mut bulk = vec![0; length];
    for chunk in bulk.chunks_mut(CHUNK_BYTES) {
        timeout(CHUNK_TIMEOUT, receiver.read_exact(chunk)).await.map_err(io::Error::other)??;
    }
    Ok(bulk.into())
}

impl Shared {
    fn log_refusal(&self, address: SocketAddr, reason: &str) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|last| last.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(%address, "refused a connection: {reason}");
        }
    }
}

fn peer_certificates(connection: &Connection) -> Option<Vec<CertificateDer<'static>>> {
    connection.peer_identity()?.downcast().ok().map(|chain| *chain)
}
