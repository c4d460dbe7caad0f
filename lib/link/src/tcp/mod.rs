//! TLS on the TCP ports. Only the server shows a certificate.

mod client;
mod server;

pub use client::{ServerCertificate, connect, verifier};
pub use server::{Alpn, Stream, TlsAcceptor, TlsPolicy};
