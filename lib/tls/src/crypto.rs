//! The cryptography that all TLS configurations use, and the parsing of their certificates.

use std::fmt::Display;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use thiserror::Error;

/// The error for a certificate or a private key that rustls cannot parse, or does not accept.
#[derive(Debug, Error)]
#[error("the certificate or its private key cannot be used: {0}")]
pub struct UnusableCertificate(String);

impl UnusableCertificate {
    pub fn new(cause: impl Display) -> Self {
        UnusableCertificate(cause.to_string())
    }
}

/// The cryptographic algorithms for rustls, which come from the library ring.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(deprecated, reason = "the simulator can seed ring's random numbers only")]
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Parses all certificates in a PEM text, without verifying them.
pub fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, UnusableCertificate> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(UnusableCertificate::new)
}
