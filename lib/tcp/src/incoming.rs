//! An accepted connection before its TLS handshake.
//!
//! The service awaits the handshake itself, so that it can count the failures, and charge the CPU
//! time to the connection.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::debug;
use tributary_access::ConnectionSlot;
use tributary_runtime::Shutdown;

use crate::second_protocol::SecondProtocol;
use crate::tls_acceptor::{Stream, TlsAcceptor};

/// A connection that the accept loop has admitted, and of which nothing has been read.
pub struct Incoming {
    pub peer: SocketAddr,
    pub slot: ConnectionSlot,
    pub(crate) stream: TcpStream,
    pub(crate) tls: TlsAcceptor,
    pub(crate) timeout: Duration,
    pub(crate) shutdown: Shutdown,
}

/// Why a connection has ended before its handshake did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// The connection was closed, which does not count as an error of the client. A load balancer
    /// checks a port by a connection without any bytes.
    #[error("the client has disconnected, the connection was evicted, or the server is stopping")]
    Closed,
    #[error("the client has not completed the TLS handshake in time")]
    TimedOut,
    #[error("the TLS handshake has failed")]
    Tls,
}

impl Incoming {
    /// Makes the TLS handshake if the port's policy asks for one, and records the client's
    /// certificate in the slot.
    pub async fn handshake(self) -> Result<(Stream, ConnectionSlot), HandshakeError> {
        self.handshake_beside(None).await
    }

    /// Makes the TLS handshake like [`Incoming::handshake`], on a port that also serves a `second`
    /// protocol. A connection for that protocol is passed on, and gives [`HandshakeError::Closed`].
    pub async fn handshake_beside(
        self,
        second: Option<&dyn SecondProtocol>,
    ) -> Result<(Stream, ConnectionSlot), HandshakeError> {
        // Responses are written at once, so Nagle's algorithm would only delay them.
        let _ = self.stream.set_nodelay(true);
        // The box keeps the large state of a handshake out of the connection's task.
        let accepting = timeout(self.timeout, Box::pin(self.tls.accept(self.stream, second)));
        let accepted = tokio::select! {
            accepted = accepting => accepted.map_err(|_| HandshakeError::TimedOut)?,
            () = self.slot.evicted() => return Err(HandshakeError::Closed),
            () = self.shutdown.requested() => return Err(HandshakeError::Closed),
        };
        match accepted {
            Ok(None) => Err(HandshakeError::Closed),
            Ok(Some(stream)) => {
                self.slot.set_certificate(self.tls.principal(&stream));
                Ok((stream, self.slot))
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(HandshakeError::Closed)
            }
            Err(error) => {
                debug!(%error, "a TLS handshake has failed");
                Err(HandshakeError::Tls)
            }
        }
    }
}
