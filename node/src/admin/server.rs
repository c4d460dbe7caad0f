//! The side of the admin API that answers.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tributary_access::{Caller, Denied, Permission, Scope};
use tributary_api::{Api, EdgeRegistry};
use tributary_client::{ARCHIVE_PATH, SCRIPT_PATH};
use tributary_config::change_setting;
use tributary_proto::admin::admin_server::{Admin, AdminServer};
use tributary_proto::admin::registration_server::RegistrationServer;
use tributary_proto::admin::*;
use tributary_proto::{Clock, SystemClock};
use tributary_raft::{Cluster, EdgeReports, MetadataCommand, RolloutChange};
use tributary_rules::{FileChange, Rules};

use super::archive::Archive;
use super::changes::{change, refusal};
use super::registration::RegistrationService;
use super::tenants::TenantAdmin;
use super::{keys, rollout, rules, tokens};
use crate::identity::NodeIdentity;

/// The size of the largest request that a caller without an API key may send, in bytes.
const MAX_REGISTRATION_BYTES: usize = 4 << 10;

pub(crate) struct AdminService {
    pub(crate) api: Api,
    pub(crate) cluster: Cluster,
    pub(crate) edges: Arc<EdgeRegistry>,
    pub(crate) tenants: TenantAdmin,
    pub(crate) rules: Arc<Rules>,
    pub(crate) identity: Option<Arc<NodeIdentity>>,
    pub(crate) archive: Arc<Archive>,
    /// Whether the process is `tributary dev`, which takes its settings from its file at each start.
    pub(crate) is_dev: bool,
}

#[async_trait]
impl Admin for AdminService {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusAnswer>, Status> {
        Ok(Response::new(self.cluster.status().await))
    }

    async fn list_edges(
        &self,
        _: Request<ListEdgesRequest>,
    ) -> Result<Response<ListEdgesAnswer>, Status> {
        Ok(Response::new(ListEdgesAnswer { edges: self.edges.list().await }))
    }

    async fn remove_edge(
        &self,
        request: Request<RemoveEdgeRequest>,
    ) -> Result<Response<RemoveEdgeAnswer>, Status> {
        self.remove(request.into_inner()).await.map(Response::new)
    }

    async fn drain_core(
        &self,
        request: Request<DrainCoreRequest>,
    ) -> Result<Response<LeavingCore>, Status> {
        let DrainCoreRequest { core, force } = request.into_inner();
        let node = self.cluster.drain(&core, force).await.map_err(refusal)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn remove_core(
        &self,
        request: Request<RemoveCoreRequest>,
    ) -> Result<Response<LeavingCore>, Status> {
        let node = self.cluster.remove(&request.get_ref().core).await.map_err(refusal)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn skip_entry(
        &self,
        request: Request<SkipEntryRequest>,
    ) -> Result<Response<SkipEntryAnswer>, Status> {
        let SkipEntryRequest { shard, index } = request.into_inner();
        self.cluster.skip_entry(shard, index).await.map_err(refusal)?;
        Ok(Response::new(SkipEntryAnswer {}))
    }

    async fn change_setting(
        &self,
        request: Request<ChangeSettingRequest>,
    ) -> Result<Response<ChangeSettingAnswer>, Status> {
        if self.is_dev {
            return Err(Status::failed_precondition(
                "'tributary dev' takes its settings from its configuration file: change them there",
            ));
        }
        let ChangeSettingRequest { name, value, force } = request.into_inner();
        let from = self.cluster.node.membership().settings.clone();
        let to =
            change_setting(&from, &self.cluster.node.state().tenant_registry, &name, &value, force)
                .map_err(Status::invalid_argument)?;
        self.cluster
            .groups
            .change_state(&MetadataCommand::ChangeSettings { from, to })
            .await
            .map_err(refusal)?;
        Ok(Response::new(ChangeSettingAnswer {}))
    }

    async fn finish_upgrade(
        &self,
        _: Request<FinishUpgradeRequest>,
    ) -> Result<Response<FinishUpgradeAnswer>, Status> {
        self.cluster.groups.change_state(&MetadataCommand::FinishUpgrade).await.map_err(refusal)?;
        Ok(Response::new(FinishUpgradeAnswer { level: self.cluster.node.membership().level }))
    }

    async fn get_rollout(
        &self,
        _: Request<GetRolloutRequest>,
    ) -> Result<Response<RolloutStatus>, Status> {
        Ok(Response::new(rollout::status(&self.cluster)))
    }

    async fn forget_failures(
        &self,
        _: Request<ForgetFailuresRequest>,
    ) -> Result<Response<RolloutStatus>, Status> {
        change(&self.cluster, MetadataCommand::ChangeRollout(RolloutChange::ForgetFailures))
            .await?;
        Ok(Response::new(rollout::status(&self.cluster)))
    }

    async fn list_tenants(
        &self,
        _: Request<ListTenantsRequest>,
    ) -> Result<Response<ListTenantsAnswer>, Status> {
        Ok(Response::new(ListTenantsAnswer { tenants: self.tenants.list().await }))
    }

    async fn get_tenant(
        &self,
        request: Request<GetTenantRequest>,
    ) -> Result<Response<TenantFile>, Status> {
        Ok(Response::new(TenantFile { yaml: self.tenants.get(&request.get_ref().name)? }))
    }

    async fn apply_tenant(
        &self,
        request: Request<ApplyTenantRequest>,
    ) -> Result<Response<TenantFile>, Status> {
        Ok(Response::new(TenantFile { yaml: self.tenants.apply(request.into_inner()).await? }))
    }

    async fn delete_tenant(
        &self,
        request: Request<DeleteTenantRequest>,
    ) -> Result<Response<RegistryChanged>, Status> {
        self.tenants.delete(&request.get_ref().name, &self.rules).await.map(Response::new)
    }

    async fn list_keys(
        &self,
        _: Request<ListKeysRequest>,
    ) -> Result<Response<ListKeysAnswer>, Status> {
        Ok(Response::new(ListKeysAnswer { keys: keys::list(&self.cluster) }))
    }

    async fn create_key(
        &self,
        request: Request<CreateKeyRequest>,
    ) -> Result<Response<RegistryChanged>, Status> {
        keys::create(&self.cluster, request.into_inner()).await.map(Response::new)
    }

    async fn revoke_key(
        &self,
        request: Request<RevokeKeyRequest>,
    ) -> Result<Response<RegistryChanged>, Status> {
        keys::revoke(&self.cluster, &request.get_ref().name).await.map(Response::new)
    }

    async fn apply_rules(
        &self,
        request: Request<ApplyRulesRequest>,
    ) -> Result<Response<RulesChanged>, Status> {
        let ApplyRulesRequest { tenant, files } = request.into_inner();
        let files = files
            .into_iter()
            .map(|RuleFile { name, yaml }| FileChange { name, text: yaml })
            .collect();
        self.rules
            .apply(&self.tenants.find_in_use(&tenant)?, files)
            .await
            .map_err(rules::status)?;
        Ok(Response::new(RulesChanged {}))
    }

    async fn list_rules(
        &self,
        request: Request<RulesOfTenant>,
    ) -> Result<Response<ListRulesAnswer>, Status> {
        Ok(Response::new(rules::list(
            &self.rules,
            &self.tenants.find_in_use(&request.get_ref().tenant)?,
        )))
    }

    async fn get_rule_file(
        &self,
        request: Request<GetRuleFileRequest>,
    ) -> Result<Response<RuleFile>, Status> {
        let GetRuleFileRequest { tenant, name } = request.into_inner();
        let yaml =
            self.rules.file(&self.tenants.find_in_use(&tenant)?, &name).map_err(rules::status)?;
        Ok(Response::new(RuleFile { name, yaml }))
    }

    async fn delete_rules(
        &self,
        request: Request<DeleteRulesRequest>,
    ) -> Result<Response<RulesChanged>, Status> {
        let DeleteRulesRequest { tenant, names } = request.into_inner();
        self.rules
            .delete(&self.tenants.find_in_use(&tenant)?, &names)
            .await
            .map_err(rules::status)?;
        Ok(Response::new(RulesChanged {}))
    }

    async fn start_backfill(
        &self,
        request: Request<BackfillRequest>,
    ) -> Result<Response<BackfillStatus>, Status> {
        let tenant = self.tenants.find_in_use(&request.get_ref().tenant)?;
        rules::start_backfill(&self.rules, &tenant, request.into_inner()).await.map(Response::new)
    }

    async fn apply_objectives(
        &self,
        request: Request<ObjectivesFile>,
    ) -> Result<Response<RulesChanged>, Status> {
        let ObjectivesFile { tenant, yaml } = request.into_inner();
        self.rules
            .apply_objectives(&self.tenants.find_in_use(&tenant)?, yaml)
            .await
            .map_err(rules::status)?;
        Ok(Response::new(RulesChanged {}))
    }

    async fn get_objectives(
        &self,
        request: Request<RulesOfTenant>,
    ) -> Result<Response<ObjectivesFile>, Status> {
        let tenant = request.into_inner().tenant;
        let yaml = self
            .rules
            .objectives_text(&self.tenants.find_in_use(&tenant)?)
            .map_err(rules::status)?;
        Ok(Response::new(ObjectivesFile { tenant, yaml }))
    }

    async fn explain(
        &self,
        request: Request<ExplainRequest>,
    ) -> Result<Response<Explanation>, Status> {
        let allowed = request.extensions().get::<Caller>().map(|caller| caller.tenant.clone());
        let ExplainRequest { tenant, parameters } = request.into_inner();
        let tenant = self.tenants.find_in_use(&tenant)?;
        if allowed.as_ref() != Some(&tenant) {
            return Err(Status::permission_denied(Denied::OtherTenant.to_string()));
        }
        let explained = self.api.explain(tenant, parameters.into_iter().collect());
        let explanation = explained.await.map_err(Status::failed_precondition)?;
        Ok(Response::new(Explanation { json: serde_json::json!(explanation).to_string() }))
    }

    async fn list_tokens(
        &self,
        _: Request<ListTokensRequest>,
    ) -> Result<Response<ListTokensAnswer>, Status> {
        Ok(Response::new(ListTokensAnswer { tokens: tokens::list(&self.cluster) }))
    }

    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Result<Response<CreateTokenAnswer>, Status> {
        let Some(identity) = self.identity.as_ref().filter(|_| !self.is_dev) else {
            return Err(Status::failed_precondition(
                "no node can join 'tributary dev': start it as 'tributary core --init' instead",
            ));
        };
        let cores = tokens::create(&self.cluster, request.into_inner()).await?;
        Ok(Response::new(CreateTokenAnswer {
            ca_sha256: identity.ca.to_string(),
            cores,
            archive: self.archive.describe(&self.cluster).await,
        }))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Result<Response<RevokeTokenAnswer>, Status> {
        tokens::revoke(&self.cluster, &request.get_ref().id).await?;
        Ok(Response::new(RevokeTokenAnswer {}))
    }

    async fn get_ca(&self, _: Request<GetCaRequest>) -> Result<Response<GetCaAnswer>, Status> {
        let identity = self
            .identity
            .as_ref()
            .ok_or_else(|| Status::failed_precondition("'tributary dev' on loopback has no CA"))?;
        Ok(Response::new(GetCaAnswer { certificate: identity.credentials().ca }))
    }
}

impl AdminService {
    pub(crate) fn router(self) -> Router {
        let registration = self.identity.clone().map(|identity| {
            RegistrationService::new(self.cluster.clone(), identity, self.archive.clone())
        });
        let files = self.archive.router();
        let routes = Routes::new(AdminServer::new(self));
        match registration {
            Some(service) => routes.add_service(
                RegistrationServer::new(service).max_decoding_message_size(MAX_REGISTRATION_BYTES),
            ),
            None => routes,
        }
        .into_axum_router()
        .merge(files)
    }

    /// Removes edges permanently. They are forgotten last, so that a repeated call finishes an interrupted one.
    async fn remove(&self, request: RemoveEdgeRequest) -> Result<RemoveEdgeAnswer, Status> {
        let RemoveEdgeRequest { edge, force } = request;
        let is_meant = |name: &str, id: &str| {
            name == edge || id == edge || name.strip_prefix("edge/") == Some(&edge)
        };
        let (removed, others): (Vec<_>, Vec<_>) =
            self.edges.list().await.into_iter().partition(|known| is_meant(&known.name, &known.id));
        if removed.is_empty() {
            let reason = format!("there is no edge {edge:?}: see 'tributary ctl edge list'");
            return Err(Status::not_found(reason));
        }
        if let Some(connected) = removed.iter().find(|known| known.is_connected && !force) {
            return Err(Status::failed_precondition(format!(
                "{} was connected within the last {} s: stop it, and try again after that time. --force removes it at once",
                connected.name,
                EdgeReports::UNREACHABLE_AFTER_MS / 1000
            )));
        }
        let cores = self.cluster.status().await.cores;
        if let Some(away) = cores.iter().find(|core| !core.problem.is_empty() && !force) {
            return Err(Status::failed_precondition(format!(
                "the edge may be connected to {}, which does not answer: {}. --force removes it anyway",
                away.name, away.problem
            )));
        }
        // An id may stand for an earlier data folder of an edge that stays.
        let name = &removed[0].name;
        let registration = self.cluster.node.state().registrations.nodes.get(name).cloned();
        if let Some(registration) =
            registration.filter(|_| others.iter().all(|other| other.name != *name))
        {
            change(
                &self.cluster,
                MetadataCommand::EndRegistration {
                    key: registration.key,
                    now_ms: SystemClock.now_ms(),
                },
            )
            .await?;
        }
        let ids: Vec<_> = removed.iter().map(|known| known.id.clone()).collect();
        self.cluster.close_edges(&ids).await.map_err(Status::unavailable)?;
        let forgotten =
            self.cluster.groups.change_state(&MetadataCommand::RemoveEdges { ids }).await;
        forgotten.map_err(refusal)?;
        Ok(RemoveEdgeAnswer { removed })
    }
}

/// The permission that each method requires. The registration methods check tokens and signatures themselves.
pub(crate) fn permission_of(path: &str) -> Option<Permission> {
    if [SCRIPT_PATH, ARCHIVE_PATH].contains(&path) {
        return None;
    }
    match path.strip_prefix("/tributary.admin.v1.").and_then(|name| name.split_once('/')) {
        Some(("Registration", _)) => None,
        Some((
            "Admin",
            "Status" | "ListEdges" | "ListTenants" | "GetTenant" | "ListKeys" | "ListTokens"
            | "GetCa" | "GetRollout" | "ListRules" | "GetRuleFile" | "GetObjectives",
        )) => Some(Permission::Observe),
        Some(("Admin", "Explain")) => Some(Permission::Data(Scope::Read)),
        Some(_) | None => Some(Permission::Operate),
    }
}
