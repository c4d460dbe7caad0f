//! The link: requests between nodes, with certificates on both sides.
//!
//! ```text
//! edge                                       core
//!  Link ──▶ QUIC, or HTTP/2 in TLS on TCP ──▶ LinkServer ─▶ LinkService
//!        one stream for each request: length, message, bulk data ──▶
//!        ◀── length, response
//! ```
//!
//! Both transports bring flow control and cancellation. An edge takes TCP only where QUIC does not
//! work (decision 0107). Both sides show a certificate of the same CA ([`pki`]), which names them,
//! so that no node can speak for another.
//!
//! The caller passes in the [`Network`], so that the simulator can use its own. `tcp` has the
//! machine's network, and the accept loop and TLS for the TCP ports.

mod budget;
mod client;
mod client_tls;
pub mod compression;
pub mod frame;
pub mod pki;
mod protocol_errors;
mod server;
mod server_certificates;
#[cfg(feature = "tcp")]
pub mod tcp;
mod tcp_acceptor;
mod tls;
mod transport;

pub use budget::RequestMemory;
pub use client::{Addresses, Link, LinkError, LinkStatus, Network, PacketCounts};
pub use client_tls::ClientTls;
pub use protocol_errors::ProtocolErrors;
pub use quinn;
pub use server::{LinkServer, LinkService, PeerIdentity};
pub use server_certificates::ServerCertificates;
pub use tcp_acceptor::{TcpAcceptor, TcpConnections};
pub use tls::provider;
pub use tls::{CongestionControl, Identity, IdentityError, Validity};
pub use transport::{ByteStream, Transport};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[protocol_errors::SPECS];
