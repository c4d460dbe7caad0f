//! The first start of a node: it bootstraps a cluster, or joins one with a token.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_admin_proto::{JoinRequest, NodeCredentials};
use tributary_disk::Files;
use tributary_time::Timestamp;
use tributary_tls::pki::{CertificateAuthority, NodeKey, PeerName, check_host};

use crate::error::{CredentialsError, Result};
use crate::identity_record::IdentityRecord;
use crate::registrar::{CallError, Registrar};
use crate::token::{JoinToken, Role};

const RETRY_BACKOFF: Duration = Duration::from_millis(500);
const LOG_EVERY: Duration = Duration::from_secs(10);

pub struct JoinOptions {
    pub role: Role,
    /// The addresses of the cores' admin ports, at which the node asks to join.
    pub cores: Vec<String>,
    pub token: JoinToken,
    /// The name that the node asks for. It gets that name if it is free and the join token
    /// prescribes none.
    pub wanted_name: String,
    /// The region of an edge whose token is for any region.
    pub region: String,
    /// The host names of an edge whose token is for any region.
    pub hosts: Vec<String>,
}

/// Whether the node in a data folder has bootstrapped or joined a cluster.
pub async fn is_registered(files: &dyn Files) -> Result<bool> {
    Ok(IdentityRecord::load(files).await?.is_some_and(|record| record.credentials.is_some()))
}

/// Saves the identity of a new cluster's first core. It creates the CA, unless the cluster is
/// restored with its old `ca`. The core keeps `hosts` for later starts, as other nodes keep the
/// hosts of their tokens.
pub async fn bootstrap(
    files: &dyn Files,
    name: String,
    zone: String,
    hosts: Vec<String>,
    ca: Option<CertificateAuthority>,
    now: Timestamp,
) -> Result<()> {
    for host in &hosts {
        check_host(host)?;
    }
    let CertificateAuthority { certificate, key, cross_certificate } = match ca {
        Some(ca) => ca,
        None => CertificateAuthority::create(now)?,
    };
    let credentials = Some(NodeCredentials {
        name: PeerName::Core(name).to_string(),
        location: zone,
        hosts,
        ca: certificate,
        ca_key: key,
        cross_certificate,
        ..NodeCredentials::default()
    });
    IdentityRecord { credentials, is_bootstrapping: true, ..IdentityRecord::generate() }
        .save(files)
        .await
}

/// Joins a cluster, and saves the credentials. It waits for as long as no core responds.
pub async fn join(
    files: &dyn Files,
    registrar: &dyn Registrar,
    options: JoinOptions,
) -> Result<()> {
    let JoinOptions { role, cores, token: JoinToken { ca, secret }, wanted_name, region, hosts } =
        options;
    let record = IdentityRecord::load(files).await?.unwrap_or_else(IdentityRecord::generate);
    record.save(files).await?;
    let proof = Some(NodeKey::from_pem(&record.key)?.prove("Join", &secret)?);
    let request =
        JoinRequest { proof, secret, is_core: role == Role::Core, wanted_name, region, hosts };
    let mut log_next = Instant::now() + LOG_EVERY / 2;
    loop {
        match registrar.join(&cores, ca.into(), &request).await {
            Ok(credentials) => {
                info!(
                    name = credentials.name,
                    "this node has joined the cluster, and needs no token from now on"
                );
                return IdentityRecord { credentials: Some(credentials), ..record }
                    .save(files)
                    .await;
            }
            Err(CallError::Refused(reason)) => return Err(CredentialsError::Refused(reason)),
            Err(CallError::Unavailable(problems)) if Instant::now() >= log_next => {
                log_next = Instant::now() + LOG_EVERY;
                warn!("this node cannot join yet, and keeps trying: {problems}");
            }
            Err(CallError::Unavailable(_)) => {}
        }
        sleep(RETRY_BACKOFF).await;
    }
}
