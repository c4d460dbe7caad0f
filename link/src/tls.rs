//! A node's certificate, its private key, and the authority that it trusts.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use quinn::congestion::BbrConfig;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use thiserror::Error;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::pki::{KeyedCertificate, PeerName};

/// The protocol's name in the TLS handshake. Other versions get another name.
const ALPN: &[u8] = b"tributary/1";
/// A connection without any answer for this long is dead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const KEEP_ALIVE: Duration = Duration::from_millis(500);
/// The round trip that QUIC assumes at first. It repeats an unanswered first packet after three times as long.
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The number of requests that a peer may have under way.
const MAX_REQUESTS: u32 = 1024;

/// What a node needs to be recognised, and to recognise others.
#[derive(Clone, Debug)]
pub struct Identity {
    name: PeerName,
    /// All clones share the certificate, so that a renewal reaches every link.
    credentials: Arc<Mutex<Credentials>>,
    transport: Arc<quinn::TransportConfig>,
}

#[derive(Clone, Debug)]
struct Credentials {
    client: quinn::ClientConfig,
    server: quinn::ServerConfig,
    expires_s: i64,
}

/// How a sender finds out how fast it may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CongestionControl {
    /// Slows down after each lost packet. It draws no random numbers, so the simulator uses it.
    Cubic,
    /// Measures the bandwidth, and so stays fast on a long line that loses packets.
    Bbr,
}

#[derive(Debug, Error)]
pub enum IdentityError {
    #[error("cannot read {path}: {reason}. Make certificates with 'tributary ctl ca'")]
    File { path: PathBuf, reason: String },
    #[error("the certificate does not name a node: make one with 'tributary ctl ca issue'")]
    NoName,
    #[error("the new certificate is that of {new}, and this node is {own}")]
    OtherName { own: PeerName, new: PeerName },
    #[error("{what} is valid from {from} to {to} only: make a new one with 'tributary ctl ca'")]
    Expired { what: &'static str, from: String, to: String },
    #[error("the certificate or its key cannot be used: {0}")]
    Tls(String),
}

impl Identity {
    /// Reads PEM files: the authority's certificate, and the node's own certificate and key.
    pub fn read(authority: &Path, certificate: &Path, key: &Path) -> Result<Self, IdentityError> {
        let read = |path: &Path| {
            std::fs::read_to_string(path).map_err(|error| IdentityError::File {
                path: path.to_owned(),
                reason: error.to_string(),
            })
        };
        let own = KeyedCertificate { certificate: read(certificate)?, key: read(key)? };
        Identity::new(&read(authority)?, &own)
    }

    /// `authority` is the certificate of the authority, as PEM.
    pub fn new(authority: &str, own: &KeyedCertificate) -> Result<Self, IdentityError> {
        let certificate =
            CertificateDer::from_pem_slice(own.certificate.as_bytes()).map_err(tls)?;
        let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).map_err(tls)?;
        let authority = CertificateDer::from_pem_slice(authority.as_bytes()).map_err(tls)?;
        let expires_s = check_dates("the authority's certificate", &authority)?
            .min(check_dates("the node's certificate", &certificate)?);
        let mut roots = RootCertStore::empty();
        roots.add(authority).map_err(tls)?;
        let (name, roots) =
            (peer_name(&certificate).ok_or(IdentityError::NoName)?, Arc::new(roots));
        #[expect(deprecated, reason = "the simulator can seed ring's random numbers only")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());

        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_client_cert_verifier(verifier.build().map_err(tls)?)
            .with_single_cert(vec![certificate.clone()], key.clone_key())
            .map_err(tls)?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        let server = QuicServerConfig::try_from(server).map_err(tls)?;
        let server = quinn::ServerConfig::with_crypto(Arc::new(server));

        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls)?
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![certificate], key)
            .map_err(tls)?;
        client.alpn_protocols = vec![ALPN.to_vec()];
        let client = QuicClientConfig::try_from(client).map_err(tls)?;
        let client = quinn::ClientConfig::new(Arc::new(client));
        let credentials = Arc::new(Mutex::new(Credentials { client, server, expires_s }));
        Ok(Identity { name, credentials, transport: transport(CongestionControl::Cubic) })
    }

    #[must_use]
    pub fn with_congestion_control(self, control: CongestionControl) -> Self {
        Identity { transport: transport(control), ..self }
    }

    /// Uses the certificate of `new` for all later connections. An endpoint needs the new `server_config` afterwards.
    pub fn renew(&self, new: &Identity) -> Result<(), IdentityError> {
        if new.name != self.name {
            return Err(IdentityError::OtherName { own: self.name.clone(), new: new.name.clone() });
        }
        let credentials = new.credentials().clone();
        *self.credentials() = credentials;
        Ok(())
    }

    /// When the node's certificate or the authority's expires, whichever is earlier, in seconds since 1970.
    pub fn expires_s(&self) -> i64 {
        self.credentials().expires_s
    }

    pub fn name(&self) -> &PeerName {
        &self.name
    }

    /// The configuration of an endpoint that accepts connections.
    pub fn server_config(&self) -> quinn::ServerConfig {
        let mut server = self.credentials().server.clone();
        server.transport_config(self.transport.clone());
        server
    }

    pub(crate) fn client_config(&self) -> quinn::ClientConfig {
        let mut client = self.credentials().client.clone();
        client.transport_config(self.transport.clone());
        client
    }

    fn credentials(&self) -> MutexGuard<'_, Credentials> {
        self.credentials.lock().expect("no code panics while it holds the lock")
    }
}

/// Checks that a certificate is valid now, and returns when it expires, in seconds since 1970.
fn check_dates(what: &'static str, certificate: &CertificateDer<'_>) -> Result<i64, IdentityError> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(tls)?;
    let validity = certificate.validity();
    if validity.is_valid() {
        return Ok(validity.not_after.timestamp());
    }
    let (from, to) = (validity.not_before.to_string(), validity.not_after.to_string());
    Err(IdentityError::Expired { what, from, to })
}

fn tls(error: impl std::fmt::Display) -> IdentityError {
    IdentityError::Tls(error.to_string())
}

fn transport(control: CongestionControl) -> Arc<quinn::TransportConfig> {
    let mut transport = quinn::TransportConfig::default();
    let idle = IDLE_TIMEOUT.try_into().expect("some seconds");
    transport.max_idle_timeout(Some(idle)).keep_alive_interval(Some(KEEP_ALIVE));
    transport
        .max_concurrent_bidi_streams(MAX_REQUESTS.into())
        .max_concurrent_uni_streams(0u8.into());
    transport.initial_rtt(INITIAL_ROUND_TRIP);
    if control == CongestionControl::Bbr {
        transport.congestion_controller_factory(Arc::new(BbrConfig::default()));
    }
    Arc::new(transport)
}

/// The name in a certificate that was verified.
pub(crate) fn peer_name(certificate: &CertificateDer<'_>) -> Option<PeerName> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => PeerName::of_uri(uri),
        _ => None,
    })
}
