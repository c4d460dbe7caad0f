//! The certificates that a running node uses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tributary_access::Fingerprint;
use tributary_admin_proto::NodeCredentials;
use tributary_disk::Files;
use tributary_link::{CongestionControl, Identity};
use tributary_runtime::{Clock, Metric, metric_specs};
use tributary_time::Timestamp;
use tributary_tls::ServerCertificates;
use tributary_tls::pki::{
    CertificateAuthority, NodeKey, PeerName, PkiError, PublicKey, TrustedCas,
    certificate_fingerprint,
};

use crate::error::{CredentialsError, Result};
use crate::identity_record::{CA_FILE, IdentityRecord};
use crate::token::Role;

metric_specs! {
    /// Time until the node's certificate for connections between nodes expires. The node renews it
    /// after half of its lifetime.
    Gauge "tributary_link_certificate_remaining_seconds" => CERTIFICATE_REMAINING;
}

/// The lifetime of the certificate with which a core starts. The cluster's own setting applies once
/// the core is open.
const FIRST_LIFETIME: Duration = Duration::from_secs(24 * 3600);

pub struct IdentityOptions {
    pub role: Role,
    /// Host names for a core's certificate, which lists them before those of its join token.
    pub hosts: Vec<String>,
    /// The IP address on which the node listens, which a core's certificate names too.
    pub ip: Option<IpAddr>,
    pub congestion_control: CongestionControl,
}

pub struct NodeIdentity {
    pub key: NodeKey,
    /// The host names and IP addresses in the certificate for clients.
    pub hosts: Vec<String>,
    pub link: Identity,
    pub server: Arc<ServerCertificates>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) ca_changed: Notify,
    record: Mutex<IdentityRecord>,
    /// The node's data folder. The lock is held while the identity record is written, so that an
    /// older record cannot overwrite a newer one.
    files: tokio::sync::Mutex<Arc<dyn Files>>,
}

/// How much of a certificate's validity period is left.
pub(crate) struct CertificateAge {
    /// The seconds until the certificate expires.
    pub(crate) remaining_s: i64,
    /// The seconds from the certificate's issue to its expiry.
    pub(crate) lifetime_s: i64,
}

impl NodeIdentity {
    /// Reads the identity of a node that has bootstrapped or joined a cluster.
    pub async fn open(
        options: IdentityOptions,
        files: Arc<dyn Files>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>> {
        let IdentityOptions { role, hosts, ip, congestion_control } = options;
        let record = IdentityRecord::load(&*files).await?.ok_or(CredentialsError::NotJoined)?;
        let mut credentials = record.credentials.clone().ok_or(CredentialsError::NotJoined)?;
        if credentials.name.parse::<PeerName>()?.is_core() != (role == Role::Core) {
            return Err(CredentialsError::OtherRole(credentials.name));
        }
        let key = NodeKey::from_pem(&record.key)?;
        if role == Role::Core {
            credentials.hosts.retain(|host| !hosts.contains(host));
            credentials.hosts.splice(..0, hosts);
            credentials.hosts.extend(ip.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
            credentials = issue_credentials(
                &ca_from_credentials(&credentials),
                credentials,
                &key.public(),
                FIRST_LIFETIME,
                clock.now(),
            )?;
        }
        save_ca(&*files, &credentials.ca).await?;
        let link = Identity::new(&credentials.ca, &credentials.link_certificate, &key)?;
        let identity = NodeIdentity {
            key,
            ca_changed: Notify::new(),
            hosts: credentials.hosts.clone(),
            link: link.with_congestion_control(congestion_control),
            clock,
            server: Arc::default(),
            record: Mutex::new(record),
            files: tokio::sync::Mutex::new(files),
        };
        identity.use_certificates(&credentials)?;
        Ok(Arc::new(identity))
    }

    pub fn credentials(&self) -> NodeCredentials {
        self.record.lock().credentials.clone().expect("the node has joined")
    }

    /// The CA with its private key, which only a core has.
    pub fn issuer(&self) -> CertificateAuthority {
        ca_from_credentials(&self.credentials())
    }

    pub fn trusted_cas(&self) -> TrustedCas {
        TrustedCas::from_pem(&self.credentials().ca).expect("the node uses these certificates")
    }

    /// Whether one of `cas` is this core's current CA or one of its earlier CAs.
    pub fn knows(&self, cas: TrustedCas) -> bool {
        self.trusted_cas().overlaps(cas)
            || self.record.lock().earlier_cas.contains(&cas.current.to_string())
    }

    /// Creates and saves a successor of this core's CA, without using it.
    pub async fn propose_ca(&self) -> Result<TrustedCas> {
        let new = self.issuer().successor(self.clock.now())?;
        let trusted = TrustedCas::from_pem(&new.certificate).expect("it has a certificate");
        self.record.lock().proposed_cas.push(new);
        self.save().await.map(|()| trusted)
    }

    /// The CA with this hash, if this core has its private key.
    pub fn find_ca(&self, hash: Fingerprint) -> Option<CertificateAuthority> {
        let mut candidates = self.record.lock().proposed_cas.clone();
        candidates.insert(0, self.issuer());
        candidates.into_iter().find(|ca| certificate_fingerprint(&ca.certificate) == Some(hash))
    }

    /// Makes `ca` the CA with which this core issues all certificates from now on, and saves it.
    pub async fn adopt_ca(&self, ca: CertificateAuthority) -> Result<()> {
        let trusted = TrustedCas::from_pem(&ca.certificate).ok_or(CredentialsError::Damaged)?;
        let earlier = self.trusted_cas();
        {
            let mut record = self.record.lock();
            record.earlier_cas.extend(earlier.previous.iter().map(ToString::to_string));
            record.proposed_cas.retain(|proposed| {
                let signer =
                    TrustedCas::from_pem(&proposed.certificate).and_then(|cas| cas.previous);
                signer.is_some_and(|signer| trusted.contains(signer))
            });
            let credentials = record.credentials.as_mut().expect("the node has joined");
            credentials.ca = ca.certificate;
            credentials.ca_key = ca.key;
            credentials.cross_certificate = ca.cross_certificate;
        }
        self.ca_changed.notify_one();
        self.save().await
    }

    /// Whether this core has created the CA, and its cluster may not exist yet or lack an operator
    /// key.
    pub fn is_bootstrapping(&self) -> bool {
        self.record.lock().is_bootstrapping
    }

    pub async fn finish_bootstrap(&self) -> Result<()> {
        self.record.lock().is_bootstrapping = false;
        self.save().await
    }

    pub(crate) fn use_certificates(&self, credentials: &NodeCredentials) -> Result<()> {
        let NodeCredentials { ca, link_certificate, server_certificate, .. } = credentials;
        self.link.renew(&Identity::new(ca, link_certificate, &self.key)?)?;
        Ok(self
            .server
            .set_cluster_certificate(&format!("{server_certificate}{ca}"), &self.key.pem())?)
    }

    /// Changes the credentials in memory, and then saves them for later starts.
    pub(crate) async fn update(&self, change: impl FnOnce(&mut NodeCredentials)) -> Result<()> {
        change(self.record.lock().credentials.as_mut().expect("the node has joined"));
        self.save().await
    }

    async fn save(&self) -> Result<()> {
        let files = self.files.lock().await;
        let record = self.record.lock().clone();
        record.save(&**files).await?;
        save_ca(&**files, &self.credentials().ca).await
    }

    pub(crate) fn link_certificate_age(&self) -> CertificateAge {
        let validity = self.link.validity();
        CertificateAge {
            remaining_s: validity.expires.as_secs() - self.clock.now().as_secs(),
            lifetime_s: (validity.expires - validity.issued).as_secs(),
        }
    }

    pub fn collect(&self) -> Vec<Metric> {
        vec![CERTIFICATE_REMAINING.with_value(&[], self.link_certificate_age().remaining_s as f64)]
    }

    /// Whether less than a quarter of the certificate's lifetime is left.
    pub fn is_renewal_overdue(&self) -> bool {
        let CertificateAge { remaining_s, lifetime_s } = self.link_certificate_age();
        4 * remaining_s <= lifetime_s
    }
}

async fn save_ca(files: &dyn Files, ca: &str) -> Result<()> {
    if files.read(CA_FILE).await?.is_none_or(|stored| stored != ca) {
        files.replace(CA_FILE, ca.to_owned().into()).await?;
    }
    Ok(())
}

fn ca_from_credentials(credentials: &NodeCredentials) -> CertificateAuthority {
    let NodeCredentials { ca, ca_key, cross_certificate, .. } = credentials.clone();
    CertificateAuthority { certificate: ca, key: ca_key, cross_certificate }
}

/// Adds new certificates to the credentials of the node with the key `key`.
pub fn issue_credentials(
    ca: &CertificateAuthority,
    node: NodeCredentials,
    key: &PublicKey,
    lifetime: Duration,
    now: Timestamp,
) -> Result<NodeCredentials, PkiError> {
    let name = node.name.parse()?;
    Ok(NodeCredentials {
        ca: ca.certificate.clone(),
        cross_certificate: ca.cross_certificate.clone(),
        link_certificate: ca.link_certificate(&name, key, now, lifetime)?,
        server_certificate: ca.server_certificate(&name, key, &node.hosts, now)?,
        ..node
    })
}
