//! Lets one port serve two protocols. A core's admin port also takes the link's TCP connections.

use std::fmt::Debug;
use std::net::SocketAddr;

use async_trait::async_trait;
use rustls::server::ClientHello;
use tokio::net::TcpStream;
use tokio_rustls::StartHandshake;

/// A protocol that shares a port with HTTP, and has its own certificates. Its clients ask for it in
/// the first message of the TLS handshake.
#[async_trait]
pub trait SecondProtocol: Debug + Send + Sync {
    /// Whether the client that has sent `hello` asks for this protocol.
    fn is_requested(&self, hello: &ClientHello<'_>) -> bool;

    /// Completes the handshake, and takes the connection over. The caller must set a timeout.
    async fn accept(&self, start: StartHandshake<TcpStream>, address: SocketAddr);
}
