//! The certificates that a running node uses.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tributary_access::Fingerprint;
use tributary_client::{CA_FILE, IdentityRecord, Role};
use tributary_config as config;
use tributary_config::Config;
use tributary_journal::disk::Files;
use tributary_link::pki::{
    CertificateAuthority, NodeKey, PeerName, PkiError, PublicKey, fingerprint_of,
};
use tributary_link::tcp::ServerCertificates;
use tributary_link::{CongestionControl, Identity};
use tributary_proto::admin::NodeCredentials;
use tributary_proto::{Clock, Metric, MetricValue, SystemClock};

use super::join::Joining;
use crate::health::ComponentHealth;

pub(crate) struct NodeIdentity {
    pub(super) key: NodeKey,
    /// The hash of the CA certificate.
    pub(crate) ca: Fingerprint,
    /// The host names and IP addresses in the certificate for clients.
    pub(crate) hosts: Vec<String>,
    pub(crate) link: Identity,
    pub(crate) server: Arc<ServerCertificates>,
    record: Mutex<IdentityRecord>,
    /// Held while the record is written, so that an older one cannot overtake a newer one.
    files: tokio::sync::Mutex<Arc<dyn Files>>,
}

impl NodeIdentity {
    /// Reads the identity in a data folder. At the first start, the node gets one as `joining` says.
    pub(crate) async fn obtain(
        role: Role,
        joining: &Joining,
        config: &Config,
        files: Arc<dyn Files>,
    ) -> Result<Arc<Self>> {
        let record = joining.registered(role, &config.listen.names, &*files).await?;
        let mut credentials = record.credentials.clone().expect("the node has joined");
        if credentials.name.parse::<PeerName>()?.is_core() != (role == Role::Core) {
            bail!(
                "the data folder is that of {}, which has the other role: name another folder",
                credentials.name
            );
        }
        let key = NodeKey::from_pem(&record.key)?;
        if role == Role::Core {
            credentials.hosts.retain(|host| !config.listen.names.contains(host));
            credentials.hosts.splice(..0, config.listen.names.iter().cloned());
            let ip = config.listen.resolve("", 0).and_then(|address| address.ip);
            credentials.hosts.extend(ip.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
            // The cluster's own lifetime applies once the core is open.
            let lifetime = config::Cluster::default().certificate_lifetime.get();
            credentials =
                issue_credentials(&ca_of(&credentials), credentials, &key.public(), lifetime)?;
        }
        if files.read(CA_FILE).await?.is_none_or(|stored| stored != credentials.ca) {
            files.replace(CA_FILE, credentials.ca.clone().into()).await?;
        }
        let link = Identity::new(&credentials.ca, &credentials.link_certificate, &key)?;
        let identity = NodeIdentity {
            key,
            ca: fingerprint_of(&credentials.ca).context("the CA certificate is damaged")?,
            hosts: credentials.hosts.clone(),
            link: link.with_congestion_control(match config.link.congestion_control {
                config::CongestionControl::Bbr => CongestionControl::Bbr,
                config::CongestionControl::Cubic => CongestionControl::Cubic,
            }),
            server: Arc::default(),
            record: Mutex::new(record),
            files: tokio::sync::Mutex::new(files),
        };
        identity.use_certificates(&credentials)?;
        Ok(Arc::new(identity))
    }

    pub(crate) fn credentials(&self) -> NodeCredentials {
        self.record().credentials.clone().expect("the node has joined")
    }

    /// The CA with its private key. Only a core has that.
    pub(crate) fn issuer(&self) -> CertificateAuthority {
        ca_of(&self.credentials())
    }

    /// Whether this core has created the CA, and its cluster may not exist yet or lack an operator key.
    pub(crate) fn is_bootstrapping(&self) -> bool {
        self.record().is_bootstrapping
    }

    pub(crate) async fn finish_bootstrap(&self) -> Result<()> {
        self.record().is_bootstrapping = false;
        self.save().await
    }

    pub(super) fn use_certificates(&self, credentials: &NodeCredentials) -> Result<()> {
        let NodeCredentials { ca, link_certificate, server_certificate, .. } = credentials;
        self.link.renew(&Identity::new(ca, link_certificate, &self.key)?)?;
        Ok(self.server.set_of_cluster(&format!("{server_certificate}{ca}"), &self.key.pem())?)
    }

    /// Changes the credentials for this run, and then saves them for later ones.
    pub(super) async fn update(&self, change: impl FnOnce(&mut NodeCredentials)) -> Result<()> {
        change(self.record().credentials.as_mut().expect("the node has joined"));
        self.save().await
    }

    async fn save(&self) -> Result<()> {
        let files = self.files.lock().await;
        let record = self.record().clone();
        record.save(&**files).await
    }

    /// The seconds that the certificate for the link has left, and those that it had when it was issued.
    pub(super) fn remaining_and_lifetime_s(&self) -> (i64, i64) {
        let validity = self.link.validity();
        (validity.expires_s - SystemClock.now_ms() / 1000, validity.expires_s - validity.issued_s)
    }

    pub(crate) fn collect(&self) -> Vec<Metric> {
        vec![Metric {
            name: "tributary_link_certificate_remaining_seconds",
            help: "Time until the node's certificate for the link expires. The node renews it after half of its lifetime.",
            labels: Vec::new(),
            value: MetricValue::Gauge(self.remaining_and_lifetime_s().0 as f64),
        }]
    }

    pub(crate) fn health(&self) -> ComponentHealth {
        let (remaining_s, lifetime_s) = self.remaining_and_lifetime_s();
        if 4 * remaining_s > lifetime_s {
            return ComponentHealth::Ok;
        }
        ComponentHealth::degraded(
            "the renewal of the node's certificate is overdue: the log says why. The node has to reach the admin port of a core".to_owned(),
        )
    }

    fn record(&self) -> MutexGuard<'_, IdentityRecord> {
        self.record.lock().expect("nothing panics while it is held")
    }
}

fn ca_of(credentials: &NodeCredentials) -> CertificateAuthority {
    CertificateAuthority { certificate: credentials.ca.clone(), key: credentials.ca_key.clone() }
}

/// Adds new certificates to the credentials of the node with the key `key`.
pub(crate) fn issue_credentials(
    ca: &CertificateAuthority,
    node: NodeCredentials,
    key: &PublicKey,
    lifetime: Duration,
) -> Result<NodeCredentials, PkiError> {
    let (name, now_ms) = (node.name.parse()?, SystemClock.now_ms());
    Ok(NodeCredentials {
        ca: ca.certificate.clone(),
        link_certificate: ca.link_certificate(&name, key, now_ms, lifetime)?,
        server_certificate: ca.server_certificate(&name, key, &node.hosts, now_ms)?,
        ..node
    })
}
