//! The certificates of the TCP ports.

use std::sync::Arc;

use parking_lot::RwLock;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tributary_access::Fingerprint;

use crate::crypto::{UnusableCertificate, parse_certificates, provider};
use crate::pki::{CORE_DNS_NAME, NODE_DNS_NAME, TrustedCas};

/// The certificates that a node shows on its TCP ports. A change applies to later connections.
#[derive(Debug, Default)]
pub struct ServerCertificates {
    cluster_certificate: RwLock<Option<Arc<CertifiedKey>>>,
    file_certificate: RwLock<Option<Arc<CertifiedKey>>>,
}

impl ServerCertificates {
    /// Sets the certificate of the cluster's CA. Both texts are PEM, and the chain ends with the
    /// CA's certificate.
    pub fn set_cluster_certificate(
        &self,
        chain: &str,
        key: &str,
    ) -> Result<(), UnusableCertificate> {
        *self.cluster_certificate.write() = Some(parse(chain, key)?);
        Ok(())
    }

    /// The CA with which the node can verify its own ports now.
    pub fn ca(&self) -> Option<TrustedCas> {
        Some(Fingerprint::digest(self.cluster_certificate.read().as_ref()?.cert.last()?).into())
    }

    /// Sets the operator's own certificate. All clients get it, except those that ask for the
    /// cluster's own names.
    pub fn set_file_certificate(&self, chain: &str, key: &str) -> Result<(), UnusableCertificate> {
        *self.file_certificate.write() = Some(parse(chain, key)?);
        Ok(())
    }
}

fn parse(chain: &str, key: &str) -> Result<Arc<CertifiedKey>, UnusableCertificate> {
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes())
        .map_err(|_| UnusableCertificate::new("the private key is not valid PEM"))?;
    CertifiedKey::from_der(parse_certificates(chain)?, key, &provider())
        .map(Arc::new)
        .map_err(UnusableCertificate::new)
}

impl ResolvesServerCert for ServerCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let cluster_certificate = self.cluster_certificate.read().clone();
        let file_certificate = self.file_certificate.read().clone();
        let is_from_cluster = matches!(hello.server_name(), Some(CORE_DNS_NAME | NODE_DNS_NAME));
        if is_from_cluster { cluster_certificate } else { file_certificate.or(cluster_certificate) }
    }
}
