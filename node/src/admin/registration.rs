//! The service by which nodes join, renew their certificates and acquire the upgrade lock. Anyone may call it, so it trusts only tokens and signatures.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};
use tracing::{info, warn};
use tributary_access::Fingerprint;
use tributary_link::pki::{PeerName, PublicKey};
use tributary_proto::admin::registration_server::Registration;
use tributary_proto::admin::{
    AcquireLockRequest, FindArchiveRequest, JoinRequest, KeyProof, NodeCredentials,
    RecoverKeyRequest, RegistryChanged, RenewRequest, ReportReleaseRequest, RolloutAnswer,
    ServedArchive,
};
use tributary_proto::{Clock, SystemClock};
use tributary_raft::{Applicant, ChangeError, Cluster, MetadataCommand};

use super::archive::{Archive, NO_ARCHIVE};
use super::changes::{change, refusal};
use super::keys::put_operator_key;
use super::rollout;
use crate::identity::{NodeIdentity, issue_credentials};

/// A name leaves room for the suffix that makes it unique.
const MAX_WANTED_NAME_BYTES: usize = 54;
/// The least time between two entries that callers without a known token or key cause.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(100);
const WAS_REMOVED: &str = "this node was removed from its cluster: switch it off, or start it with an empty data folder and a new token";

pub(crate) struct RegistrationService {
    cluster: Cluster,
    identity: Arc<NodeIdentity>,
    archive: Arc<Archive>,
    /// When the latest catch-up began that has succeeded.
    caught_up: Mutex<Option<Instant>>,
}

#[async_trait]
impl Registration for RegistrationService {
    async fn join(
        &self,
        request: Request<JoinRequest>,
    ) -> Result<Response<NodeCredentials>, Status> {
        let JoinRequest { proof, secret, is_core, wanted_name } = request.into_inner();
        let key = proven(proof, "Join", &secret)?;
        if wanted_name.len() > MAX_WANTED_NAME_BYTES
            || format!("edge/{wanted_name}").parse::<PeerName>().is_err()
        {
            return Err(Status::invalid_argument(format!(
                "a node's name has 1 to {MAX_WANTED_NAME_BYTES} of a-z, 0-9 and -"
            )));
        }
        let applicant = Applicant {
            token: Fingerprint::of(secret),
            key: key.fingerprint().to_string(),
            is_core,
            wanted_name,
            now_ms: SystemClock.now_ms(),
        };
        self.enter(applicant).await?;
        self.credentials(&key, is_core).map(Response::new)
    }

    async fn renew(
        &self,
        request: Request<RenewRequest>,
    ) -> Result<Response<NodeCredentials>, Status> {
        let key = proven(request.into_inner().proof, "Renew", "")?;
        self.name_of(&key).await?;
        self.credentials(&key, false).map(Response::new)
    }

    async fn recover_key(
        &self,
        request: Request<RecoverKeyRequest>,
    ) -> Result<Response<RegistryChanged>, Status> {
        let RecoverKeyRequest { proof, sha256 } = request.into_inner();
        let key = proven(proof, "RecoverKey", &sha256)?.fingerprint().to_string();
        let membership = self.cluster.node.membership();
        let Some((_, core)) =
            membership.staying().find(|(_, core)| core.key == key && !membership.has_revoked(&key))
        else {
            return Err(Status::permission_denied(
                "the data folder is not that of a core of this cluster",
            ));
        };
        warn!(
            core = core.name,
            "the operator key was replaced by a request signed with a core's private key"
        );
        let fingerprint = Fingerprint::try_from(sha256).map_err(Status::invalid_argument)?;
        put_operator_key(&self.cluster, fingerprint).await.map(Response::new)
    }

    async fn acquire_lock(
        &self,
        request: Request<AcquireLockRequest>,
    ) -> Result<Response<RolloutAnswer>, Status> {
        let AcquireLockRequest { proof, release } = request.into_inner();
        let node = self.name_of(&proven(proof, "AcquireLock", &release)?).await?;
        rollout::acquire_lock(&self.cluster, node, release).await.map(Response::new)
    }

    async fn report_release(
        &self,
        request: Request<ReportReleaseRequest>,
    ) -> Result<Response<RolloutAnswer>, Status> {
        let mut request = request.into_inner();
        let node =
            self.name_of(&proven(request.proof.take(), "ReportRelease", &request.release)?).await?;
        rollout::report(&self.cluster, node, request).await.map(Response::new)
    }

    async fn find_archive(
        &self,
        request: Request<FindArchiveRequest>,
    ) -> Result<Response<ServedArchive>, Status> {
        self.name_of(&proven(request.into_inner().proof, "FindArchive", "")?).await?;
        self.archive
            .describe(&self.cluster)
            .await
            .map(Response::new)
            .ok_or_else(|| Status::not_found(NO_ARCHIVE))
    }
}

impl RegistrationService {
    pub(crate) fn new(
        cluster: Cluster,
        identity: Arc<NodeIdentity>,
        archive: Arc<Archive>,
    ) -> Self {
        RegistrationService { cluster, identity, archive, caught_up: Mutex::default() }
    }

    /// The name of the registered node that has this public key.
    async fn name_of(&self, key: &PublicKey) -> Result<String, Status> {
        let key = key.fingerprint().to_string();
        let find =
            || self.cluster.node.state().registrations.of_key(&key).map(|(name, _)| name.clone());
        if find().is_none() {
            self.catch_up().await?;
        }
        find().ok_or_else(|| Status::permission_denied(WAS_REMOVED))
    }

    /// Registers a joining node in the cluster metadata, unless it is already there.
    async fn enter(&self, applicant: Applicant) -> Result<(), Status> {
        if !self.cluster.node.state().registrations.tokens.contains_key(&applicant.token) {
            self.catch_up().await?;
        }
        let registrations = self.cluster.node.state().registrations.clone();
        if registrations.of_key(&applicant.key).is_some() {
            return Ok(());
        }
        let (name, _) = registrations.admit(&applicant).map_err(Status::permission_denied)?;
        if registrations.nodes.contains_key(&name) && self.cluster.is_connected(&name).await {
            return Err(Status::unavailable(format!(
                "{name} is connected, and its name cannot be reused until it has been disconnected for a while"
            )));
        }
        info!(name, "a node is joining the cluster");
        self.cluster.groups.change_state(&MetadataCommand::Join(applicant)).await.map_err(|error| {
            match error {
                ChangeError::Refused(reason) => Status::permission_denied(reason),
                ChangeError::Unavailable(_) => refusal(error),
            }
        })
    }

    /// Waits until this core has the latest state, since a refusal ends the applicant. Strangers can ask for this, so all
    /// requests that wait share one entry.
    async fn catch_up(&self) -> Result<(), Status> {
        let asked = Instant::now();
        let mut caught_up = self.caught_up.lock().await;
        if caught_up.is_none_or(|began| began < asked) {
            sleep(CATCH_UP_PAUSE).await;
            let began = Instant::now();
            change(&self.cluster, MetadataCommand::Barrier).await?;
            *caught_up = Some(began);
        }
        Ok(())
    }

    /// Issues certificates for a registered public key. Only a call of `Join` by a core gets the CA's private key.
    fn credentials(&self, key: &PublicKey, is_core: bool) -> Result<NodeCredentials, Status> {
        let (state, membership) = (self.cluster.node.state(), self.cluster.node.membership());
        let registered = state.registrations.of_key(&key.fingerprint().to_string());
        let Some((name, registration)) =
            registered.filter(|(name, _)| name.starts_with("core/") == is_core)
        else {
            return Err(Status::permission_denied(WAS_REMOVED));
        };
        let ca = self.identity.issuer();
        let node = NodeCredentials {
            name: name.clone(),
            location: registration.location.clone(),
            hosts: registration.hosts.clone(),
            ca_key: if is_core { ca.key.clone() } else { String::new() },
            cores: membership.addresses(),
            ..NodeCredentials::default()
        };
        issue_credentials(&ca, node, key, membership.settings.certificate_lifetime())
            .map_err(|error| Status::internal(error.to_string()))
    }
}

fn proven(proof: Option<KeyProof>, method: &str, argument: &str) -> Result<PublicKey, Status> {
    PublicKey::proven(&proof.unwrap_or_default(), method, argument)
        .map_err(|error| Status::permission_denied(error.to_string()))
}
