//! A node's certificate, its private key, and the CA that it trusts.

use std::sync::Arc;
use std::time::Duration;

use quinn::congestion::BbrConfig;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use thiserror::Error;
use tokio::sync::watch;
use tributary_access::Fingerprint;
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::{LEEWAY, NodeKey, PeerName};
use tributary_tls::{UnusableCertificate, parse_certificates, provider};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::budget::CONNECTION_WINDOW_BYTES;

/// The protocol's name in the TLS handshake. Other versions get another name.
pub(crate) const ALPN: &[u8] = b"tributary/1";
/// A connection between cores is dead after this long without any response.
const CORE_IDLE_TIMEOUT: Duration = Duration::from_secs(2);
const CORE_KEEP_ALIVE: Duration = Duration::from_millis(500);
/// The idle timeout of an edge's connection: it is dead after this long without any response. It is
/// longer than that between cores, since an edge may have a round trip of three seconds, and pays
/// for each byte. An edge notices a dead core after 4 to 6 seconds, or after three times QUIC's
/// probe timeout if that is longer.
pub(crate) const EDGE_IDLE_TIMEOUT: Duration = Duration::from_secs(4);
pub(crate) const EDGE_KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The round trip that QUIC assumes at first. It repeats an unanswered first packet after three
/// times as long.
const INITIAL_ROUND_TRIP: Duration = Duration::from_millis(100);
/// The number of requests that a peer may have under way.
pub(crate) const MAX_REQUESTS: u32 = 1024;

/// The credentials with which a node authenticates itself and verifies others.
#[derive(Clone, Debug)]
pub struct Identity {
    name: PeerName,
    /// The node's current certificate and trusted CAs. All clones share them, so that a renewal
    /// reaches every link.
    credentials: watch::Sender<Credentials>,
    congestion_control: CongestionControl,
}

#[derive(Clone, Debug)]
struct Credentials {
    client: quinn::ClientConfig,
    server: quinn::ServerConfig,
    tls_client: Arc<ClientConfig>,
    tls_server: Arc<ServerConfig>,
    verifier: Arc<dyn ClientCertVerifier>,
    key: Fingerprint,
    validity: Validity,
}

/// When a certificate was issued and when it expires, in whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub issued: Timestamp,
    pub expires: Timestamp,
}

/// The name, the public key and the validity period in a certificate for the link.
pub(crate) struct Certified {
    pub(crate) name: PeerName,
    pub(crate) key: Fingerprint,
    pub(crate) validity: Validity,
}

/// The congestion control algorithm of QUIC connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CongestionControl {
    /// Slows down after each lost packet. It draws no random numbers, so the simulator uses it.
    Cubic,
    /// Measures the bandwidth, and so stays fast on a high-latency link that loses packets.
    Bbr,
}

#[derive(Debug, Error)]
pub enum IdentityError {
    #[error("the certificate does not name a node")]
    NoName,
    #[error("the new certificate is that of {new}, and this node is {own}")]
    OtherName { own: PeerName, new: PeerName },
    #[error(transparent)]
    Unusable(#[from] UnusableCertificate),
}

impl Identity {
    /// Creates an identity from the PEM certificates of the CA and the node. The node's certificate
    /// may have expired: the node then runs, and renews it once it reaches a core.
    pub fn new(ca: &str, certificate: &str, key: &NodeKey) -> Result<Self, IdentityError> {
        let chain = parse_certificates(certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key.pem().as_bytes()).map_err(unusable)?;
        let Certified { name, key: fingerprint, validity } =
            chain.first().and_then(Certified::read).ok_or(IdentityError::NoName)?;
        let mut roots = RootCertStore::empty();
        for ca in parse_certificates(ca)? {
            roots.add(ca).map_err(unusable)?;
        }
        let roots = Arc::new(roots);
        let provider = link_provider();

        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
        let verifier = verifier.build().map_err(unusable)?;
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_client_cert_verifier(verifier.clone())
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(unusable)?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        // A resumed session would stand for the certificate with which it began, also after a
        // renewal.
        server.send_tls13_tickets = 0;
        let tls_server = Arc::new(server);
        let server = QuicServerConfig::try_from(tls_server.clone()).map_err(unusable)?;
        let server = quinn::ServerConfig::with_crypto(Arc::new(server));

        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(unusable)?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(unusable)?;
        client.alpn_protocols = vec![ALPN.to_vec()];
        let tls_client = Arc::new(client);
        let client = QuicClientConfig::try_from(tls_client.clone()).map_err(unusable)?;
        let client = quinn::ClientConfig::new(Arc::new(client));
        let credentials = watch::Sender::new(Credentials {
            client,
            server,
            tls_client,
            tls_server,
            verifier,
            key: fingerprint,
            validity,
        });
        Ok(Identity { name, credentials, congestion_control: CongestionControl::Cubic })
    }

    #[must_use]
    pub fn with_congestion_control(self, control: CongestionControl) -> Self {
        Identity { congestion_control: control, ..self }
    }

    /// Uses the certificate of `new` for all later connections. An endpoint needs the new
    /// `server_config` afterwards.
    pub fn renew(&self, new: &Identity) -> Result<(), IdentityError> {
        if new.name != self.name {
            return Err(IdentityError::OtherName { own: self.name.clone(), new: new.name.clone() });
        }
        let credentials = new.credentials.borrow().clone();
        self.credentials.send_replace(credentials);
        Ok(())
    }

    pub fn validity(&self) -> Validity {
        self.credentials.borrow().validity
    }

    /// The hash of the node's public key.
    pub fn key(&self) -> Fingerprint {
        self.credentials.borrow().key
    }

    pub fn name(&self) -> &PeerName {
        &self.name
    }

    /// The configuration of an endpoint that accepts connections. The clients send the keep-alives,
    /// and the shorter idle timeout of the two sides applies.
    pub fn server_config(&self) -> quinn::ServerConfig {
        let mut server = self.credentials.borrow().server.clone();
        server.transport_config(Arc::new(self.transport(EDGE_IDLE_TIMEOUT)));
        server
    }

    pub(crate) fn watch_trust(&self) -> TrustWatch {
        TrustWatch(self.credentials.subscribe())
    }

    pub(crate) fn quic_client_config(&self) -> quinn::ClientConfig {
        let is_core = self.name.is_core();
        let mut transport =
            self.transport(if is_core { CORE_IDLE_TIMEOUT } else { EDGE_IDLE_TIMEOUT });
        transport.keep_alive_interval(Some(if is_core {
            CORE_KEEP_ALIVE
        } else {
            EDGE_KEEP_ALIVE
        }));
        // A core inflates the requests of an edge in order, so they should arrive in order.
        transport.send_fairness(is_core);
        let mut client = self.credentials.borrow().client.clone();
        client.transport_config(Arc::new(transport));
        client
    }

    pub(crate) fn tls_client_config(&self) -> Arc<ClientConfig> {
        self.credentials.borrow().tls_client.clone()
    }

    pub(crate) fn tls_server_config(&self) -> Arc<ServerConfig> {
        self.credentials.borrow().tls_server.clone()
    }

    fn transport(&self, idle_timeout: Duration) -> quinn::TransportConfig {
        let mut transport = quinn::TransportConfig::default();
        transport.max_idle_timeout(Some(idle_timeout.try_into().expect("some seconds")));
        transport
            .max_concurrent_bidi_streams(MAX_REQUESTS.into())
            .max_concurrent_uni_streams(0u8.into());
        transport.initial_rtt(INITIAL_ROUND_TRIP).receive_window(CONNECTION_WINDOW_BYTES.into());
        if self.congestion_control == CongestionControl::Bbr {
            transport.congestion_controller_factory(Arc::new(BbrConfig::default()));
        }
        transport
    }
}

/// Notices when the CA of a connected peer is withdrawn. It has to be made before the handshake.
pub(crate) struct TrustWatch(watch::Receiver<Credentials>);

impl TrustWatch {
    pub(crate) async fn until_withdrawn(
        mut self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) {
        while self.0.changed().await.is_ok() {
            if self.0.borrow().verifier.verify_client_cert(own, others, UnixTime::now()).is_err() {
                return;
            }
        }
    }
}

/// The crypto provider for the link, with X25519 as its only key exchange. All nodes support that,
/// so a client need not compute key shares for slower groups.
fn link_provider() -> Arc<CryptoProvider> {
    let mut provider = Arc::unwrap_or_clone(provider());
    provider.kx_groups.retain(|group| group.name() == rustls::NamedGroup::X25519);
    Arc::new(provider)
}

fn unusable(error: impl std::fmt::Display) -> IdentityError {
    UnusableCertificate::new(error).into()
}

impl Certified {
    /// Reads a certificate without verifying it.
    pub(crate) fn read(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        let names = certificate.subject_alternative_name().ok()??;
        let name = names.value.general_names.iter().find_map(|name| match name {
            GeneralName::URI(uri) => PeerName::from_uri(uri),
            _ => None,
        })?;
        let validity = Validity {
            issued: Timestamp::from_secs(certificate.validity().not_before.timestamp())
                + Millis::from_duration(LEEWAY),
            expires: Timestamp::from_secs(certificate.validity().not_after.timestamp()),
        };
        let key = Fingerprint::digest(&certificate.public_key().subject_public_key.data);
        Some(Certified { name, key, validity })
    }
}
