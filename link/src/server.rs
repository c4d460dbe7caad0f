//! The side that answers.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use bytes::Bytes;
use quinn::{
    Connection, ConnectionError, Endpoint, Incoming, RecvStream, SendStream, TransportErrorCode,
};
use rustls::pki_types::CertificateDer;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};
use tributary_access::Fingerprint;
use tributary_proto::Shutdown;
use tributary_proto::link::{AnswerKind, LinkAnswer, LinkRequest, RequestKind};

use crate::frame;
use crate::pki::PeerName;
use crate::tasks::Tasks;
use crate::tls::Certified;

/// The node at the other end of a connection, as its certificate describes it.
#[derive(Clone, Debug)]
pub struct PeerIdentity {
    pub name: PeerName,
    /// The hash of the node's public key, which stays the same when its certificate is renewed.
    pub key: Fingerprint,
}

/// Answers the requests of other nodes.
#[async_trait]
pub trait LinkService: Send + Sync + 'static {
    /// The id of the core. The server refuses requests that are meant for another id.
    fn core_id(&self) -> u64;

    /// Whether a node was removed from the cluster. The server then reads none of its bulk data.
    fn is_removed(&self, _peer: &PeerIdentity) -> bool {
        false
    }

    /// `bulk` is what followed the request.
    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> AnswerKind;
}

pub struct LinkServer {
    endpoint: Endpoint,
    shared: Arc<Shared>,
}

/// What all connections share.
struct Shared {
    service: Arc<dyn LinkService>,
    /// One permit for each byte of bulk data that may be in memory: for edges, and for cores. What edges propose waits for
    /// messages between cores, so it must not hold them up.
    bulk_permits: [Semaphore; 2],
    /// When a refused connection was logged last. Peers try again and again.
    logged: Mutex<Option<Instant>>,
}

/// The memory for the bulk data of the requests of all edges, and of all cores. Further requests wait, and so do their senders.
const BULK_BYTES: usize = 256 << 20;
/// How long requests may take to end once the shutdown was requested.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long bulk data may take to arrive while it holds its permits. No sender waits as long for its answer.
const BULK_TIMEOUT: Duration = Duration::from_secs(120);
const LOG_EVERY: Duration = Duration::from_secs(10);

impl LinkServer {
    /// The endpoint must accept connections: see [`Identity::server_config`](crate::Identity::server_config).
    pub fn new(endpoint: Endpoint, service: Arc<dyn LinkService>) -> Self {
        let bulk_permits = [(); 2].map(|()| Semaphore::new(BULK_BYTES));
        LinkServer {
            endpoint,
            shared: Arc::new(Shared { service, bulk_permits, logged: Mutex::default() }),
        }
    }

    /// Answers requests until the shutdown. Requests under way have a few seconds to end.
    pub async fn run(self, shutdown: Shutdown) {
        let mut connections = Tasks::default();
        loop {
            tokio::select! {
                () = shutdown.requested() => break,
                incoming = self.endpoint.accept() => match incoming {
                    Some(incoming) => {
                        connections.spawn(serve(incoming, self.shared.clone(), shutdown.clone()));
                    }
                    None => break,
                },
                true = connections.ended() => {}
            }
        }
        let drained = async { while connections.ended().await {} };
        let _ = timeout(DRAIN_TIMEOUT, drained).await;
        drop(connections);
        self.endpoint.close(0u8.into(), b"the node is stopping");
        let _ = timeout(DRAIN_TIMEOUT, self.endpoint.wait_idle()).await;
    }
}

async fn serve(incoming: Incoming, shared: Arc<Shared>, shutdown: Shutdown) {
    let address = incoming.remote_address();
    let connection = match incoming.await {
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
    let Some(Certified { name, key, validity }) = certificate_of(&connection) else {
        connection.close(1u8.into(), b"the certificate does not name a node");
        return shared.log_refusal(address, "the certificate does not name a node");
    };
    debug!(%address, peer = %name, "connected");
    let (peer, mut requests) = (Arc::new(PeerIdentity { name, key }), Tasks::default());
    // A certificate is still valid during the second that it names as its last.
    let expires = UNIX_EPOCH + Duration::from_secs(validity.expires_s.unsigned_abs() + 1);
    let mut expired =
        Box::pin(sleep(expires.duration_since(SystemTime::now()).unwrap_or_default()));
    loop {
        let stream = tokio::select! {
            () = shutdown.requested() => break,
            () = &mut expired => return connection.close(1u8.into(), b"the certificate has expired"),
            stream = connection.accept_bi() => stream,
            true = requests.ended() => continue,
        };
        // When the connection ends, so do its requests: the peer sends them again.
        let Ok((send, receive)) = stream else { return };
        let (peer, shared) = (peer.clone(), shared.clone());
        requests.spawn(async move {
            if let Err(error) = shared.answer(&peer, send, receive).await {
                debug!(peer = %peer.name, "a request broke: {error}");
            }
        });
    }
    while requests.ended().await {}
}

impl Shared {
    async fn answer(
        &self,
        peer: &PeerIdentity,
        mut send: SendStream,
        mut receive: RecvStream,
    ) -> io::Result<()> {
        let read = frame::read_message::<LinkRequest>(&mut receive, frame::MAX_REQUEST_BYTES);
        let (request, bulk) = read.await?;
        if bulk > 0 && self.service.is_removed(peer) {
            return Err(io::Error::other("the node was removed"));
        }
        let is_core = peer.name.is_core();
        let permits = self.bulk_permits[usize::from(is_core)].acquire_many(bulk as u32).await;
        let _permits = permits.map_err(io::Error::other)?;
        let bulk = timeout(BULK_TIMEOUT, frame::read_bulk(&mut receive, bulk))
            .await
            .map_err(io::Error::other)??;
        let kind = match request.kind {
            _ if request.to.is_some_and(|to| to != self.service.core_id()) => {
                AnswerKind::Elsewhere(
                    "another core, or a new data folder, has its address now".into(),
                )
            }
            Some(kind) => tokio::select! {
                kind = self.service.answer(peer, kind, bulk) => kind,
                // The peer no longer waits for the answer.
                _ = send.stopped() => return Ok(()),
            },
            None => AnswerKind::Rejected(
                "this core does not know the request: run the same release on all nodes".into(),
            ),
        };
        frame::write(&mut send, &LinkAnswer { kind: Some(kind) }, Bytes::new()).await?;
        // The stream is open until the peer has the whole answer.
        let _ = send.stopped().await;
        Ok(())
    }

    fn log_refusal(&self, address: SocketAddr, reason: &str) {
        let mut logged = self.logged.lock().expect("no code panics while it holds the lock");
        if logged.is_none_or(|last| last.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(%address, "refused a connection: {reason}");
        }
    }
}

fn certificate_of(connection: &Connection) -> Option<Certified> {
    let identity = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Certified::read(identity.first()?)
}
