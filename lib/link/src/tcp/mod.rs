//! TLS on the TCP ports. Only the server shows a certificate.

mod client;
mod client_certificates;
mod server;

pub use client::{ServerCertificate, client_config, connect, verifier};
pub use client_certificates::ClientCertificates;
pub use server::{Alpn, Stream, TlsAcceptor, TlsPolicy};
