//! The handlers that nodes call without an API key: to join, to renew their certificates, and to
//! upgrade.

use std::sync::Arc;

use async_trait::async_trait;
use tonic::{Request, Response, Status};
use tributary_admin_proto::registration_server::Registration;
use tributary_admin_proto::*;
use tributary_control::{Control, UpgradeWait};
use tributary_http::client_address;
use tributary_metadata::{Actor, AuditOwner};
use tributary_raft::{AuditScope, Cluster};

use super::archive::{Archive, NO_ARCHIVE};
use super::status::{Answer, answer, status};
use crate::kubernetes::PodJoins;

pub(super) struct RegistrationService {
    pub(super) cluster: Cluster,
    pub(super) control: Arc<Control>,
    pub(super) archive: Arc<Archive>,
    pub(super) pod_joins: Option<PodJoins>,
}

#[async_trait]
impl Registration for RegistrationService {
    async fn join(&self, request: Request<JoinRequest>) -> Answer<NodeCredentials> {
        let request = request.into_inner();
        match &self.pod_joins {
            Some(pods) => Box::pin(pods.join(&self.control, request)).await.map(Response::new),
            None => answer(self.control.registrations.join(request).await),
        }
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Answer<NodeCredentials> {
        answer(self.control.registrations.renew(request.into_inner()).await)
    }

    async fn recover_key(&self, request: Request<RecoverKeyRequest>) -> Answer<RegistryChanged> {
        let scope = AuditScope::new(Actor {
            name: "private key of a core".into(),
            address: client_address(request.extensions()),
            section: AuditOwner::Operators,
        });
        answer(scope.run(self.control.registrations.recover_key(request.into_inner())).await)
    }

    async fn acquire_lock(&self, request: Request<AcquireLockRequest>) -> Answer<RolloutResponse> {
        let AcquireLockRequest { proof, release } = request.into_inner();
        let node = self.control.registrations.caller(proof, "AcquireLock", &release).await;
        answer(
            self.control.upgrades.acquire_lock(node.map_err(status)?, release).await.map(waiting),
        )
    }

    async fn report_release(
        &self,
        request: Request<ReportReleaseRequest>,
    ) -> Answer<RolloutResponse> {
        let mut request = request.into_inner();
        let proof = request.proof.take();
        let node =
            self.control.registrations.caller(proof, "ReportRelease", &request.release).await;
        answer(self.control.upgrades.report(node.map_err(status)?, request).await.map(waiting))
    }

    async fn find_archive(&self, request: Request<FindArchiveRequest>) -> Answer<ServedArchive> {
        let proof = request.into_inner().proof;
        self.control.registrations.caller(proof, "FindArchive", "").await.map_err(status)?;
        let archive = self.archive.describe(&self.cluster).await;
        archive.map(Response::new).ok_or_else(|| Status::not_found(NO_ARCHIVE))
    }
}

fn waiting(wait: Option<UpgradeWait>) -> RolloutResponse {
    RolloutResponse { waiting_for: wait.map(|wait| wait.to_string()).unwrap_or_default() }
}
