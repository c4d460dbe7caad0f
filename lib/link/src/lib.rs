//! The link: requests between nodes over QUIC, with certificates on both sides.
//!
//! ```text
//! edge                                     core
//!  Link ──▶ QUIC connection, mutual TLS ──▶ LinkServer ─▶ LinkService
//!        one stream for each request: length, message, bulk data ──▶
//!        ◀── length, response
//! ```
//!
//! QUIC brings flow control, cancellation and independence of the requests. Both sides show a
//! certificate of the same CA ([`pki`]), which names them, so that no node can speak for another.
//!
//! The caller passes in the QUIC endpoint, so that the simulator can use its own network. `tcp` has
//! the accept loop and TLS for the other ports.

mod budget;
mod client;
mod client_tls;
mod connect;
pub mod frame;
pub mod pki;
mod protocol_errors;
mod server;
mod server_certificates;
#[cfg(feature = "tcp")]
pub mod tcp;
mod tls;

pub use budget::RequestMemory;
pub use client::{Link, LinkError, PacketCounts};
pub use client_tls::ClientTls;
pub use protocol_errors::ProtocolErrors;
pub use quinn;
pub use server::{LinkServer, LinkService, PeerIdentity};
pub use server_certificates::ServerCertificates;
pub use tls::provider;
pub use tls::{CongestionControl, Identity, IdentityError, Validity};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[protocol_errors::SPECS];
