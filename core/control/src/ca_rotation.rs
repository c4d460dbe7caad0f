//! Replaces the cluster's CA while it runs (decision 0095).
//!
//! ```text
//! one core saves a new CA ─▶ RotateCa ─┬─▶ the other cores fetch it ─▶ ConfirmCa ─┬─▶ WithdrawCa
//!                                      └─▶ the edges renew ──────────▶ ConfirmCa ─┘
//! ```

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};
use tributary_access::Fingerprint;
use tributary_admin_proto::GetCaResponse;
use tributary_identity::NodeIdentity;
use tributary_link::PeerIdentity;
use tributary_metadata::{AuditEvent, AuditRecord, CaChange, MetadataCommand, Rejection};
use tributary_proto::link::{FetchCa, FetchedCa};
use tributary_raft::{Cluster, log_record};
use tributary_tls::pki::{CertificateAuthority, PeerName, TrustedCas, certificate_fingerprint};

use crate::error::ControlError;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Duration = Duration::from_secs(5);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

pub struct CaRotation {
    cluster: Cluster,
    identity: Option<Arc<NodeIdentity>>,
    /// Whether this core's current CA is saved on disk. The lock is held while that CA changes.
    is_saved: Mutex<bool>,
}

impl CaRotation {
    pub(crate) fn new(cluster: Cluster, identity: Option<Arc<NodeIdentity>>) -> Self {
        CaRotation { cluster, identity, is_saved: Mutex::new(true) }
    }

    pub fn identity(&self) -> Result<&NodeIdentity, ControlError> {
        self.identity.as_deref().ok_or(ControlError::NoCa)
    }

    pub fn status(&self) -> Result<GetCaResponse, ControlError> {
        let identity = self.identity()?;
        let metadata = self.cluster.metadata();
        let cas = metadata.membership.trusted_cas.unwrap_or_else(|| identity.trusted_cas());
        Ok(GetCaResponse {
            certificate: identity.credentials().ca,
            sha256: cas.current.to_string(),
            previous_sha256: cas.previous.map(|ca| ca.to_string()).unwrap_or_default(),
            waiting_for: metadata.needing_previous_ca(false),
        })
    }

    /// Begins a rotation of the CA. It replaces a rotation in progress if no running core has that
    /// rotation's private key.
    pub async fn rotate(&self) -> Result<GetCaResponse, ControlError> {
        let identity = self.identity()?;
        let is_saved = &mut *self.is_saved.lock().await;
        let from = self.cluster.latest_metadata().await?.membership.trusted_cas;
        let own = identity.trusted_cas();
        let to = match from {
            Some(TrustedCas { current, previous: Some(_) })
                if self.fetch(current).await.is_ok() =>
            {
                return Err(Rejection::CaRotating.into());
            }
            // An earlier attempt has reached this core, which no longer has the previous key.
            Some(cas) if cas.previous.is_some() && cas.previous == own.previous => own,
            Some(cas) if !cas.contains(own.current) => return Err(lacks_ca()),
            _ => identity.propose_ca().await.map_err(ControlError::unavailable)?,
        };
        self.change(CaChange::RotateCa { from, to }).await?;
        self.follow(is_saved).await?;
        self.status()
    }

    pub async fn withdraw(&self, force: bool) -> Result<GetCaResponse, ControlError> {
        let is_saved = &mut *self.is_saved.lock().await;
        let metadata = self.cluster.latest_metadata().await?;
        let Some(previous) = metadata.membership.trusted_cas.and_then(|cas| cas.previous) else {
            return self.status();
        };
        self.change(CaChange::WithdrawCa { previous, force }).await?;
        self.follow(is_saved).await?;
        self.status()
    }

    pub(crate) async fn run(&self) -> Infallible {
        loop {
            sleep(CHECK_EVERY).await;
            let followed = self.follow(&mut *self.is_saved.lock().await).await;
            if let Err(error) = followed {
                warn!(%error, "this core cannot follow the rotation of the CA yet; will retry");
                sleep(RETRY_BACKOFF).await;
            }
        }
    }

    /// Gives a CA with its private key to another core that asks for it. The core is identified by
    /// its public key: whoever has the previous CA's key can forge a core's name, but not that. A
    /// copy of a core's identity has the key too, so a core that has confirmed the CA does not get
    /// it again.
    pub(crate) async fn answer(
        &self,
        peer: &PeerIdentity,
        request: FetchCa,
    ) -> Result<FetchedCa, ControlError> {
        let refusal =
            || ControlError::unavailable("this core lacks that CA, or the caller does not need it");
        let hash = request.sha256.try_into().map_err(ControlError::invalid)?;
        let found = self.identity()?.find_ca(hash).ok_or_else(refusal)?;
        let metadata = self.cluster.latest_metadata().await?;
        let key = peer.key.to_string();
        let is_member = metadata.membership.cores.values().any(|core| core.key == key);
        let has_confirmed =
            metadata.registrations.for_key(&key).is_some_and(|(_, node)| node.ca == Some(hash));
        if !is_member || has_confirmed {
            return Err(refusal());
        }
        self.record_transfer(hash, &peer.name).await?;
        let CertificateAuthority { certificate, key, cross_certificate } = found;
        Ok(FetchedCa { certificate, key, cross_certificate })
    }

    /// Records in the audit log that the private key of a CA goes to another core. This has to
    /// succeed before the key leaves this core.
    pub(crate) async fn record_transfer(
        &self,
        ca: Fingerprint,
        to: &PeerName,
    ) -> Result<(), ControlError> {
        let event = AuditEvent::new("ca.transfer", format!("the private key of {ca} to {to}"));
        let record = AuditRecord { error: Some(String::new()), ..self.cluster.audit_record(event) };
        log_record(&record);
        Ok(Box::pin(self.cluster.change(MetadataCommand::RecordAudit(record))).await?)
    }

    /// Checks that this core may issue certificates to an edge, and records it if the edge has
    /// saved the current CA.
    pub(crate) async fn before_renewal(
        &self,
        key: Fingerprint,
        saved: Option<TrustedCas>,
    ) -> Result<(), ControlError> {
        let Some(wanted) = self.cluster.metadata().membership.trusted_cas else { return Ok(()) };
        let own = self.identity()?.trusted_cas();
        // A core that lags must not take an edge back to an earlier CA.
        if saved != Some(own) && !own.follows(wanted) {
            return Err(lacks_ca());
        }
        if saved.is_some_and(|saved| saved.current == wanted.current) {
            self.confirm(key, wanted).await?;
        }
        Ok(())
    }

    /// Makes this core adopt the CAs that the cluster metadata names, and confirms that to the
    /// cluster.
    async fn follow(&self, is_saved: &mut bool) -> Result<(), ControlError> {
        let wanted = self.cluster.metadata().membership.trusted_cas;
        let Some((identity, mut wanted)) = self.identity.as_ref().zip(wanted) else {
            return Ok(());
        };
        if !*is_saved || !identity.trusted_cas().follows(wanted) {
            wanted = self.cluster.latest_metadata().await?.membership.trusted_cas.unwrap_or(wanted);
            let ca = self.fetch(wanted.current).await?;
            let ca = if wanted.previous.is_some() { ca } else { ca.without_previous() };
            *is_saved = false;
            identity.adopt_ca(ca).await.map_err(ControlError::unavailable)?;
            *is_saved = true;
            info!(trusted = %wanted, "the CAs of this core have changed");
        }
        self.confirm(identity.link.key(), wanted).await
    }

    async fn fetch(&self, hash: Fingerprint) -> Result<CertificateAuthority, ControlError> {
        if let Some(own) = self.identity()?.find_ca(hash) {
            return Ok(own);
        }
        let mut others = self.cluster.other_cores();
        others.retain(|core| self.cluster.is_up(*core));
        for core in others {
            let asked = Box::pin(self.cluster.ask(core, FetchCa { sha256: hash.to_string() }));
            let Ok(Ok(fetched)) = timeout(FETCH_TIMEOUT, asked).await else { continue };
            let FetchedCa { certificate, key, cross_certificate } = fetched;
            if certificate_fingerprint(&certificate) == Some(hash) {
                return Ok(CertificateAuthority { certificate, key, cross_certificate });
            }
        }
        Err(lacks_ca())
    }

    async fn confirm(&self, key: Fingerprint, cas: TrustedCas) -> Result<(), ControlError> {
        let key = key.to_string();
        let ca = cas.current;
        let registrations = self.cluster.metadata().registrations.clone();
        let is_new = registrations.for_key(&key).is_some_and(|(_, node)| node.ca != Some(ca));
        if is_new && cas.previous.is_some() {
            self.change(CaChange::ConfirmCa { key, ca }).await?;
        }
        Ok(())
    }

    async fn change(&self, change: CaChange) -> Result<(), ControlError> {
        Ok(Box::pin(self.cluster.change(MetadataCommand::ChangeCa(change))).await?)
    }
}

fn lacks_ca() -> ControlError {
    ControlError::unavailable(
        "this core has not got the new CA from another one. If the core that has created it is lost, run 'tributary ctl ca rotate' again",
    )
}
