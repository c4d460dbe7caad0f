//! The server side of all TCP ports: their [`accept_loop()`], and the TLS handshake of each
//! connection (decision 0103).
//!
//! This crate knows no protocol above TLS. Each port brings a [`ConnectionService`] for that.

mod accept_loop;
mod incoming;
mod second_protocol;
mod tls_acceptor;

pub use accept_loop::{AcceptOptions, ConnectionService, Port, accept_loop};
pub use incoming::{HandshakeError, Incoming};
pub use second_protocol::SecondProtocol;
pub use tls_acceptor::{Stream, TlsAcceptor, TlsPolicy};
