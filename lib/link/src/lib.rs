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
//! work (decision 0107). Both sides show a certificate of the same CA, which names them, so
//! that no node can speak for another.
//!
//! The caller passes in the [`Network`], so that the simulator can use its own. `SystemNetwork`
//! is the machine's network.

mod budget;
mod client;
pub mod compression;
pub mod frame;
mod identity;
mod protocol_errors;
mod server;
#[cfg(feature = "tcp")]
mod system_network;
mod tcp_acceptor;
mod transport;

pub use budget::RequestMemory;
pub use client::{Addresses, Link, LinkError, LinkStatus, Network, PacketCounts};
pub use identity::{CongestionControl, Identity, IdentityError, Validity};
pub use protocol_errors::ProtocolErrors;
pub use quinn;
pub use server::{LinkServer, LinkService, PeerIdentity};
#[cfg(feature = "tcp")]
pub use system_network::{Proxy, SystemNetwork, connect_directly};
pub use tcp_acceptor::{TcpAcceptor, TcpConnections};
pub use transport::{ByteStream, Transport};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[protocol_errors::SPECS];
