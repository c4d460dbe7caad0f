//! The certificates by which senders authenticate in place of an API key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use tributary_access::{Principal, Role, Scope};
use tributary_model::Tenant;
use tributary_time::Timestamp;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::crypto::{UnusableCertificate, provider};
use crate::pki::PeerName;

/// The user's CAs, and the tenant for which each name in their certificates may write.
#[derive(Debug)]
pub struct ClientCertificates {
    verifier: Arc<dyn ClientCertVerifier>,
    tenants: BTreeMap<String, Tenant>,
}

impl ClientCertificates {
    /// Creates a verifier that trusts the CA certificates in the PEM text `cas`. Clients without a
    /// certificate can still connect, and need an API key.
    pub fn new(cas: &str, tenants: BTreeMap<String, Tenant>) -> Result<Self, UnusableCertificate> {
        let mut roots = RootCertStore::empty();
        for ca in CertificateDer::pem_slice_iter(cas.as_bytes()) {
            let ca = ca.map_err(UnusableCertificate::new)?;
            roots.add(ca).map_err(UnusableCertificate::new)?;
        }
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider());
        let verifier =
            verifier.allow_unauthenticated().build().map_err(UnusableCertificate::new)?;
        Ok(ClientCertificates { verifier, tenants })
    }

    /// The verifier for the handshake of a server that accepts these certificates.
    pub fn verifier(&self) -> Arc<dyn ClientCertVerifier> {
        self.verifier.clone()
    }

    /// The rights of a certificate that the handshake has verified.
    pub fn principal(&self, certificate: &CertificateDer<'_>) -> Option<Principal> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let names = subject_alt_names(&certificate).unwrap_or_default();
        // The CA of the cluster may be in the file by mistake.
        if names.iter().any(|name| PeerName::from_uri(name).is_some()) {
            return None;
        }
        let tenants: BTreeSet<_> =
            names.iter().filter_map(|name| self.tenants.get(*name)).cloned().collect();
        let not_after_s = certificate.validity().not_after.timestamp();
        Some(Principal {
            name: format!("certificate:{names:?}"),
            roles: vec![Role::Tenants { tenants, scopes: [Scope::Write].into() }],
            expires: Timestamp::from_ms(not_after_s.saturating_mul(1000)),
        })
    }
}

/// The DNS names and URIs among a certificate's subject alternative names. The common name does not
/// count, since the name constraints of a CA do not apply to it. For the same reason, one kind of
/// name must not pass for the other.
fn subject_alt_names<'a>(certificate: &X509Certificate<'a>) -> Option<Vec<&'a str>> {
    let names = &certificate.subject_alternative_name().ok()??.value.general_names;
    let text = |name: &GeneralName<'a>| match name {
        GeneralName::DNSName(text) if !text.contains(':') => Some(*text),
        GeneralName::URI(text) if text.contains(':') => Some(*text),
        _ => None,
    };
    Some(names.iter().filter_map(text).collect())
}
