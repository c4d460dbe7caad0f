//! Brings the TCP connections of edges from a core's admin port to its
//! [`LinkServer`](crate::LinkServer). The port tells them from other clients by the protocol that
//! they ask for in the TLS handshake.

use std::net::SocketAddr;

use rustls::pki_types::CertificateDer;
use rustls::server::ClientHello;
use tokio::sync::mpsc;
use tokio_rustls::StartHandshake;

use crate::identity::{ALPN, Identity, TrustWatch};
use crate::transport::ByteStream;

/// The connections that may wait for the server, which takes them at once while it runs.
const MAX_WAITING: usize = 64;

#[derive(Clone, Debug)]
pub struct TcpAcceptor {
    identity: Identity,
    accepted: mpsc::Sender<Accepted>,
}

/// The queue of connections that a [`TcpAcceptor`] has accepted, from which the link's server takes
/// them.
pub struct TcpConnections(pub(crate) mpsc::Receiver<Accepted>);

pub(crate) struct Accepted {
    pub(crate) address: SocketAddr,
    pub(crate) trust: TrustWatch,
    /// The connection with the peer's certificates, or why the handshake has failed.
    pub(crate) handshake: Result<(Box<dyn ByteStream>, Vec<CertificateDer<'static>>), String>,
}

impl TcpAcceptor {
    pub fn new(identity: Identity) -> (Self, TcpConnections) {
        let (accepted, connections) = mpsc::channel(MAX_WAITING);
        (TcpAcceptor { identity, accepted }, TcpConnections(connections))
    }

    pub fn is_for_link(hello: &ClientHello<'_>) -> bool {
        hello.alpn().into_iter().flatten().any(|protocol| protocol == ALPN)
    }

    /// Completes the handshake, which demands the certificate of a node, and hands the connection
    /// over. The caller must set a timeout.
    pub async fn accept(&self, start: StartHandshake<impl ByteStream>, address: SocketAddr) {
        let trust = self.identity.watch_trust();
        let handshake = match start.into_stream(self.identity.tls_server_config()).await {
            Ok(stream) => {
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
                Ok((Box::new(stream) as Box<dyn ByteStream>, chain))
            }
            // The edge has tried several routes at once, and another one was quicker.
            Err(error) if error.kind() != std::io::ErrorKind::InvalidData => return,
            Err(error) => Err(error.to_string()),
        };
        let _ = self.accepted.send(Accepted { address, trust, handshake }).await;
    }
}

#[cfg(feature = "tcp")]
#[async_trait::async_trait]
impl tributary_tcp::SecondProtocol for TcpAcceptor {
    fn is_requested(&self, hello: &ClientHello<'_>) -> bool {
        TcpAcceptor::is_for_link(hello)
    }

    async fn accept(&self, start: StartHandshake<tokio::net::TcpStream>, address: SocketAddr) {
        TcpAcceptor::accept(self, start, address).await;
    }
}
