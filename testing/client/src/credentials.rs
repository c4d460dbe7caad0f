//! The credentials that a receiver requires beyond loopback: TLS and an API key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context;
use http::HeaderValue;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

/// TLS and API keys. The default has neither.
#[derive(Default)]
pub struct Credentials {
    pub(crate) tls: Option<TlsConnector>,
    authorizations: Vec<HeaderValue>,
    requests: AtomicUsize,
}

impl Credentials {
    /// Reads a file with one API key in each line, and a file with the certificate to trust.
    pub fn read(keys: Option<&Path>, ca: Option<&Path>) -> anyhow::Result<Self> {
        let keys =
            keys.map(std::fs::read_to_string).transpose().context("cannot read the API keys")?;
        let authorizations =
            keys.iter().flat_map(|keys| keys.lines()).map(|key| format!("Bearer {key}").parse());
        let mut tls = None;
        if let Some(file) = ca {
            let mut roots = RootCertStore::empty();
            roots.add(
                CertificateDer::from_pem_file(file).context("cannot read the CA certificate")?,
            )?;
            #[expect(deprecated, reason = "the nodes use the same provider")]
            let provider = rustls::crypto::ring::default_provider();
            let mut config = ClientConfig::builder_with_provider(provider.into())
                .with_safe_default_protocol_versions()?
                .with_root_certificates(roots)
                .with_no_client_auth();
            config.alpn_protocols = vec![b"h2".to_vec()];
            tls = Some(Arc::new(config).into());
        }
        Ok(Credentials {
            tls,
            authorizations: authorizations.collect::<Result<_, _>>()?,
            requests: AtomicUsize::new(0),
        })
    }

    /// The header of the next request. The API keys are used round-robin.
    pub(crate) fn next_authorization(&self) -> Option<HeaderValue> {
        let turn =
            self.requests.fetch_add(1, Ordering::Relaxed).checked_rem(self.authorizations.len())?;
        Some(self.authorizations[turn].clone())
    }
}
