//! Certificates and their verification, for all connections that use TLS.
//!
//! - [`pki`] has the certificate authority (CA) of a cluster, and the private keys of its nodes.
//! - A server presents its [`ServerCertificates`], and may verify [`ClientCertificates`].
//! - A client of a node calls [`connect`], and needs only the hash of the cluster's CA. A client of
//!   a server outside the cluster has the files that its [`ClientTls`] names.

mod alpn;
mod client;
mod client_certificates;
mod client_tls;
mod crypto;
pub mod pki;
mod server_certificates;

pub use alpn::Alpn;
pub use client::{ServerCertificate, client_config, connect, verifier};
pub use client_certificates::ClientCertificates;
pub use client_tls::ClientTls;
pub use crypto::{UnusableCertificate, parse_certificates, provider};
pub use server_certificates::ServerCertificates;
