//! The certificate authority (CA) of a cluster, the private keys of its nodes, and the names in its
//! certificates.
//!
//! A node has one private key and two certificates. The certificate for the link identifies the
//! node, and is valid for a day. The one for clients has its host names, and is valid for months,
//! so that an edge which cannot reach its cores keeps accepting spans.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
    SigningKey,
};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use time::OffsetDateTime;
use tributary_access::{Fingerprint, new_secret};
use tributary_proto::node::KeyProof;
use tributary_time::Timestamp;

/// The DNS name that only the certificates of cores have. Nodes and `tributary ctl` check it
/// instead of a host name.
pub const CORE_DNS_NAME: &str = "core.tributary";
/// The DNS name that all certificates for clients have. A node checks its own ports by it.
pub const NODE_DNS_NAME: &str = "node.tributary";
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const URI_PREFIX: &str = "tributary://";
const MAX_NAME_BYTES: usize = 63;

const DAY: Duration = Duration::from_secs(86_400);
/// How far the validity of a certificate is backdated, to allow for clocks that are behind.
pub const LEEWAY: Duration = DAY;
const CA_LIFETIME: Duration = DAY.saturating_mul(3650);
const SERVER_LIFETIME: Duration = DAY.saturating_mul(90);

/// A node's role and name, as stated in its certificate.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerName {
    Core(String),
    Edge(String),
}

/// The CA of a cluster with its private key. All fields are PEM.
#[derive(Clone, Serialize, Deserialize)]
pub struct CertificateAuthority {
    /// The CA's certificate. During a rotation, that of the previous CA follows it.
    pub certificate: String,
    pub key: String,
    /// During a rotation, the previous CA's certificate for this one. Nodes send it after their
    /// own, so a peer accepts them whichever of the two CAs it trusts (decision 0095).
    pub cross_certificate: String,
}

/// The hashes of the CA certificates that a client trusts: one, or two during a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrustedCas {
    pub current: Fingerprint,
    pub previous: Option<Fingerprint>,
}

/// The private key of a node. It never leaves the node.
pub struct NodeKey(KeyPair);

/// The public key of a node, a point of the curve P-256. Browsers and Python's gRPC reject
/// certificates with Ed25519.
pub struct PublicKey(Vec<u8>);

#[derive(Debug, Error)]
pub enum PkiError {
    #[error(
        "{0:?} is not the name of a node: write core/NAME or edge/NAME, with up to 63 characters from a-z, 0-9 and -"
    )]
    Name(String),
    #[error("{0:?} is no host name or IP address that a node can have")]
    Host(String),
    #[error("the signature of the request does not match the public key that it names")]
    Proof,
    #[error("a private key or a certificate cannot be used: {0}")]
    Unusable(#[from] rcgen::Error),
}

impl FromStr for PeerName {
    type Err = PkiError;

    fn from_str(text: &str) -> Result<Self, PkiError> {
        let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        let is_valid =
            |name: &str| (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed);
        let name = PeerName::parse_unchecked(text).filter(|name| is_valid(name.short()));
        name.ok_or_else(|| PkiError::Name(text.into()))
    }
}

tributary_access::stored_field!(PeerName as String, |name| name.to_string(), |text| {
    PeerName::parse_unchecked(&text)
});

impl fmt::Display for PeerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerName::Core(name) => write!(f, "core/{name}"),
            PeerName::Edge(name) => write!(f, "edge/{name}"),
        }
    }
}

impl PeerName {
    /// Parses `core/NAME` or `edge/NAME` without validating the name. The core of `tributary dev`
    /// has an empty name.
    pub fn parse_unchecked(text: &str) -> Option<Self> {
        match text.split_once('/')? {
            ("core", name) => Some(PeerName::Core(name.into())),
            ("edge", name) => Some(PeerName::Edge(name.into())),
            _ => None,
        }
    }

    /// Validates a node name that is given without `core/` or `edge/`.
    pub fn check_short(name: &str) -> Result<(), PkiError> {
        format!("edge/{name}").parse::<PeerName>().map(drop)
    }

    /// The name without `core/` or `edge/`.
    pub fn short(&self) -> &str {
        let (PeerName::Core(name) | PeerName::Edge(name)) = self;
        name
    }

    pub fn is_core(&self) -> bool {
        matches!(self, PeerName::Core(_))
    }

    fn uri(&self) -> String {
        format!("{URI_PREFIX}{self}")
    }

    /// Parses the URI by which a certificate names a node. Returns `None` for any other URI.
    pub fn from_uri(uri: &str) -> Option<Self> {
        uri.strip_prefix(URI_PREFIX)?.parse().ok()
    }
}

impl CertificateAuthority {
    /// Makes the CA of a new cluster.
    pub fn create(now: Timestamp) -> Result<Self, PkiError> {
        let key = NodeKey::generate();
        let certificate = ca_parameters(&key, now).self_signed(&key.0)?.pem();
        Ok(CertificateAuthority { certificate, key: key.pem(), cross_certificate: String::new() })
    }

    /// Makes the CA that replaces this one.
    pub fn successor(&self, now: Timestamp) -> Result<Self, PkiError> {
        let mut new = Self::create(now)?;
        let key = NodeKey::from_pem(&new.key)?;
        let mut params = ca_parameters(&key, now);
        params.use_authority_key_identifier_extension = true;
        new.cross_certificate = params.signed_by(&key.0, &self.issuer()?)?.pem();
        new.certificate += &self.without_previous().certificate;
        Ok(new)
    }

    #[must_use]
    pub fn without_previous(&self) -> Self {
        let first = self.certificate.split_inclusive("-----END CERTIFICATE-----\n").next();
        let certificate = first.unwrap_or_default().into();
        CertificateAuthority {
            certificate,
            key: self.key.clone(),
            cross_certificate: String::new(),
        }
    }

    /// Issues the certificate by which other nodes recognise a node.
    pub fn link_certificate(
        &self,
        name: &PeerName,
        key: &PublicKey,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<String, PkiError> {
        let mut params = parameters(name.to_string(), now, lifetime);
        params.subject_alt_names.push(SanType::URI(name.uri().try_into()?));
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        if name.is_core() {
            params.subject_alt_names.push(SanType::DnsName(CORE_DNS_NAME.try_into()?));
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        self.sign(params, key)
    }

    /// Issues the certificate that a node shows to clients. It is valid for `hosts`, and that of a
    /// core also for loopback. An edge's is not, or the edge could pass for a core at the end of an
    /// SSH tunnel or a `kubectl port-forward`.
    pub fn server_certificate(
        &self,
        name: &PeerName,
        key: &PublicKey,
        hosts: &[String],
        now: Timestamp,
    ) -> Result<String, PkiError> {
        for host in hosts {
            check_host(host)?;
        }
        let mut names = hosts.to_vec();
        names.push(NODE_DNS_NAME.to_owned());
        if name.is_core() {
            names.extend(LOOPBACK_HOSTS.into_iter().chain([CORE_DNS_NAME]).map(str::to_owned));
        }
        let mut params = parameters(name.to_string(), now, SERVER_LIFETIME);
        params.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        self.sign(params, key)
    }

    fn sign(&self, mut params: CertificateParams, key: &PublicKey) -> Result<String, PkiError> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer()?)?.pem() + &self.cross_certificate)
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, PkiError> {
        Ok(Issuer::from_ca_cert_pem(&self.certificate, KeyPair::from_pem(&self.key)?)?)
    }
}

impl TrustedCas {
    /// Hashes the first two certificates of a PEM text, as the current and the previous CA.
    pub fn from_pem(certificates: &str) -> Option<Self> {
        let mut hashes = CertificateDer::pem_slice_iter(certificates.as_bytes())
            .map_while(Result::ok)
            .map(Fingerprint::digest);
        Some(TrustedCas { current: hashes.next()?, previous: hashes.next() })
    }

    pub fn contains(self, ca: Fingerprint) -> bool {
        self.current == ca || self.previous == Some(ca)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.contains(other.current) || other.previous.is_some_and(|ca| self.contains(ca))
    }

    /// Whether a node with these CAs has the current one of its cluster, and none that is
    /// withdrawn.
    pub fn follows(self, cluster_cas: Self) -> bool {
        self.current == cluster_cas.current
            && self.previous.is_none_or(|ca| cluster_cas.contains(ca))
    }

    /// Parses one or two hashes with a comma between them, as `Display` writes them.
    pub fn parse(text: &str) -> Option<Self> {
        let mut hashes = text.split(',').map_while(|hash| hash.to_owned().try_into().ok());
        Some(TrustedCas { current: hashes.next()?, previous: hashes.next() })
    }
}

impl From<Fingerprint> for TrustedCas {
    fn from(current: Fingerprint) -> Self {
        TrustedCas { current, previous: None }
    }
}

impl fmt::Display for TrustedCas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.current)?;
        if let Some(previous) = self.previous {
            write!(f, ",{previous}")?;
        }
        Ok(())
    }
}

tributary_access::stored_field!(TrustedCas as String, |cas| cas.to_string(), |text| {
    TrustedCas::parse(&text)
});

fn ca_parameters(key: &NodeKey, now: Timestamp) -> CertificateParams {
    // CAs have distinct names, so that a certificate of another one is recognised as such.
    let name = format!("Tributary CA {:.16}", key.public().fingerprint().to_string());
    let mut params = parameters(name, now, CA_LIFETIME);
    // The one CA below it is its successor.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn parameters(common_name: String, now: Timestamp, lifetime: Duration) -> CertificateParams {
    let now = OffsetDateTime::UNIX_EPOCH + time::Duration::milliseconds(now.as_ms());
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    // The default is a hash of the key, and browsers reject two certificates with one number.
    params.serial_number = Some(new_secret().as_bytes()[..20].to_vec().into());
    params.not_before = now - LEEWAY;
    params.not_after = now + lifetime;
    params
}

/// The SHA-256 of the first certificate in a PEM text.
pub fn certificate_fingerprint(certificate: &str) -> Option<Fingerprint> {
    CertificateDer::from_pem_slice(certificate.as_bytes()).ok().map(Fingerprint::digest)
}

/// Checks a name under which clients reach a node. The cluster's own names are rejected, or an edge
/// could pass for a core.
pub fn check_host(host: &str) -> Result<(), PkiError> {
    let is_own = host.trim_end_matches('.').to_ascii_lowercase().ends_with(".tributary");
    if is_own || ServerName::try_from(host).is_err() {
        return Err(PkiError::Host(host.into()));
    }
    Ok(())
}

impl NodeKey {
    pub fn generate() -> Self {
        NodeKey(
            KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the system has random numbers"),
        )
    }

    pub fn from_pem(pem: &str) -> Result<Self, PkiError> {
        Ok(NodeKey(KeyPair::from_pem(pem)?))
    }

    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.public_key_raw().to_vec())
    }

    /// Signs a call of the registration service.
    pub fn prove(&self, method: &str, argument: &str) -> Result<KeyProof, PkiError> {
        let signature = self.0.sign(format!("{method} {argument}").as_bytes())?;
        Ok(KeyProof { public_key: self.public().0.into(), signature: signature.into() })
    }
}

impl PublicKey {
    /// Returns the public key of the node that has signed a call of the registration service.
    pub fn proven(proof: &KeyProof, method: &str, argument: &str) -> Result<Self, PkiError> {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, &proof.public_key);
        let verified = key.verify(format!("{method} {argument}").as_bytes(), &proof.signature);
        verified.map(|()| PublicKey(proof.public_key.to_vec())).map_err(|_| PkiError::Proof)
    }

    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::digest(&self.0)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_holds_only_for_its_own_call_and_key() {
        let key = NodeKey::generate();
        let proof = key.prove("Join", "secret").unwrap();
        let proven = PublicKey::proven(&proof, "Join", "secret").unwrap();
        assert_eq!(proven.fingerprint(), key.public().fingerprint());
        assert!(PublicKey::proven(&proof, "RecoverKey", "secret").is_err());
        assert!(PublicKey::proven(&proof, "Join", "other").is_err());
        let other_keys_proof =
            KeyProof { public_key: NodeKey::generate().public().0.into(), ..proof };
        assert!(PublicKey::proven(&other_keys_proof, "Join", "secret").is_err());
    }

    #[test]
    fn no_host_has_the_name_of_the_cores() {
        for host in ["edge.example.com", "10.0.0.1", "fd00::1"] {
            check_host(host).unwrap();
        }
        for host in [CORE_DNS_NAME, "CORE.Tributary.", "*.tributary", "a:7444", ""] {
            assert!(check_host(host).is_err(), "{host}");
        }
    }

    #[test]
    fn names_say_what_a_node_is() {
        for name in ["core/c-1", "edge/eu"] {
            let parsed: PeerName = name.parse().expect("valid");
            assert_eq!(parsed.to_string(), name);
            assert_eq!(PeerName::from_uri(&parsed.uri()), Some(parsed));
        }
        for name in
            ["", "core", "core/", "edge/A", "edge/a.b", "node/a", &format!("edge/{:064}", 0)]
        {
            assert!(name.parse::<PeerName>().is_err(), "{name}");
        }
    }
}
