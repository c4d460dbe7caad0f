//! Connects to a node of a cluster of which only the hash of its CA is known.
//!
//! The node sends the CA's certificate after its own. So the client needs one connection, and sends
//! nothing before it has verified the node.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tributary_access::Fingerprint;

use crate::alpn::Alpn;
use crate::crypto::provider;
use crate::pki::TrustedCas;

/// Makes the handshake with a node that has a certificate of the `ca` for `server_name`. Errors say
/// what is wrong.
pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    ca: TrustedCas,
    server_name: &'static str,
    alpn: Alpn,
) -> io::Result<TlsStream<S>> {
    let config = client_config(ca, alpn);
    let server_name = ServerName::try_from(server_name).map_err(io::Error::other)?;
    TlsConnector::from(Arc::new(config)).connect(server_name, stream).await.map_err(explain)
}

/// The TLS settings of a client that accepts only nodes with a certificate of the `ca`.
pub fn client_config(ca: TrustedCas, alpn: Alpn) -> ClientConfig {
    let verifier = verifier(move |ServerCertificate { own, others, name, now }| {
        let cas = others.iter().filter(|other| ca.contains(Fingerprint::digest(other)));
        ServerCertificate { own, others, name, now }.verify(&cas.cloned().collect::<Vec<_>>())
    });
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    config.alpn_protocols = alpn.names();
    config
}

fn explain(error: io::Error) -> io::Error {
    let Some(Error::InvalidCertificate(fault)) =
        error.get_ref().and_then(|inner| inner.downcast_ref())
    else {
        return error;
    };
    let advice = match fault {
        CertificateError::UnknownIssuer => {
            "its certificate is from the CA of another cluster, or the CA was rotated and the ca.pem or the token is from before that, or a proxy or firewall intercepts TLS and has to exempt this address"
        }
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid now, so the clock of one of the two machines is wrong"
        }
        _ => {
            "its certificate is not that of a core, as when a proxy or firewall intercepts TLS and has to exempt this address"
        }
    };
    io::Error::other(format!("{advice} ({fault})"))
}

/// The certificates that a server has presented in a handshake.
pub struct ServerCertificate<'a> {
    pub own: &'a CertificateDer<'a>,
    others: &'a [CertificateDer<'a>],
    name: &'a ServerName<'a>,
    now: UnixTime,
}

impl ServerCertificate<'_> {
    /// Verifies that one of `cas` has signed the server's certificate, and that the certificate is
    /// valid now and for the server's name.
    pub fn verify(&self, cas: &[CertificateDer<'_>]) -> Result<(), Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().cloned());
        let own = self.own.try_into()?;
        let algorithms = provider().signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&own, &roots, self.others, self.now, algorithms)?;
        verify_server_name(&own, self.name)
    }
}

type Check = dyn Fn(ServerCertificate<'_>) -> Result<(), Error> + Send + Sync;

/// Accepts a server if `check` accepts its certificate, and it proves that it has that
/// certificate's private key.
pub fn verifier(
    check: impl Fn(ServerCertificate<'_>) -> Result<(), Error> + Send + Sync + 'static,
) -> Arc<dyn ServerCertVerifier> {
    let algorithms = provider().signature_verification_algorithms;
    Arc::new(Verifier { check: Box::new(check), algorithms })
}

struct Verifier {
    check: Box<Check>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Verifier")
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.check)(ServerCertificate { own, others, name, now })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
