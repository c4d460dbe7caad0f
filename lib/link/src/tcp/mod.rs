//! The TCP ports: their [`accept_loop()`], TLS for servers and clients, and the [`SystemNetwork`].

mod accept_loop;
mod client;
mod client_certificates;
mod incoming;
mod server;
mod system_network;

pub use accept_loop::{AcceptOptions, ConnectionService, Port, accept_loop};
pub use client::{ServerCertificate, client_config, connect, verifier};
pub use client_certificates::ClientCertificates;
pub use incoming::{HandshakeError, Incoming};
pub use server::{Alpn, Stream, TlsAcceptor, TlsPolicy};
pub use system_network::{Proxy, SystemNetwork, connect_directly};
