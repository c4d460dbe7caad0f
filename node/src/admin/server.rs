//! The server of the admin API.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tributary_access::{Caller, Denied, Permission, Scope};
use tributary_admin_proto::admin_server::{Admin, AdminServer};
use tributary_admin_proto::login_server::LoginServer;
use tributary_admin_proto::registration_server::RegistrationServer;
use tributary_admin_proto::*;
use tributary_api::Api;
use tributary_backup::BackupListing;
use tributary_client::{ARCHIVE_PATH, SCRIPT_PATH};
use tributary_config::{Config, change_setting};
use tributary_core::CoreHandle;
use tributary_model::Tenant;
use tributary_oidc::SignIn;
use tributary_rules::{Author, FileChange};

use super::archive::Archive;
use super::login::LoginService;
use super::registration::RegistrationService;
use super::rules;
use super::status::{Answer, answer, backup_answer, core_answer, status};
use crate::kubernetes::PodJoins;

/// The size of the largest request that a caller without an API key may send, in bytes.
const MAX_REGISTRATION_BYTES: usize = 4 << 10;
const MAX_LOGIN_BYTES: usize = 16 << 10;

pub(crate) struct AdminService {
    pub(crate) api: Api,
    pub(crate) core: CoreHandle,
    pub(crate) archive: Arc<Archive>,
    /// Whether other nodes can join this core. Otherwise it takes its settings from its file at
    /// each start.
    pub(crate) is_peer: bool,
}

#[async_trait]
impl Admin for AdminService {
    async fn status(&self, _: Request<StatusRequest>) -> Answer<StatusResponse> {
        Ok(Response::new(self.core.control.status.get().await))
    }

    async fn list_edges(&self, _: Request<ListEdgesRequest>) -> Answer<ListEdgesResponse> {
        Ok(Response::new(ListEdgesResponse { edges: self.core.control.edges.list().await }))
    }

    async fn remove_edge(&self, request: Request<RemoveEdgeRequest>) -> Answer<RemoveEdgeResponse> {
        let RemoveEdgeRequest { edge, force } = request.into_inner();
        answer(
            self.core
                .control
                .edges
                .remove(&edge, force)
                .await
                .map(|removed| RemoveEdgeResponse { removed }),
        )
    }

    async fn set_edge_scope(
        &self,
        request: Request<SetEdgeScopeRequest>,
    ) -> Answer<RegistryChanged> {
        answer(self.core.control.edges.set_scope(request.into_inner()).await)
    }

    async fn drain_core(&self, request: Request<DrainCoreRequest>) -> Answer<LeavingCore> {
        let DrainCoreRequest { core, force } = request.into_inner();
        let node = self.core.control.cores.drain(&core, force).await.map_err(status)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn remove_core(&self, request: Request<RemoveCoreRequest>) -> Answer<LeavingCore> {
        let node = self.core.control.cores.remove(&request.get_ref().core).await.map_err(status)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn force_new_cluster(
        &self,
        request: Request<ForceNewClusterRequest>,
    ) -> Answer<ForceNewClusterResponse> {
        let forced = Box::pin(self.core.force_new_cluster(&request.get_ref().lost)).await;
        core_answer(
            forced.map(|generation| ForceNewClusterResponse { generation: generation.into() }),
        )
    }

    async fn skip_entry(&self, request: Request<SkipEntryRequest>) -> Answer<SkipEntryResponse> {
        let SkipEntryRequest { shard, index } = request.into_inner();
        self.core.control.repairs.skip_entry(shard, index).await.map_err(status)?;
        Ok(Response::new(SkipEntryResponse {}))
    }

    async fn acknowledge_loss(
        &self,
        request: Request<AcknowledgeLossRequest>,
    ) -> Answer<AcknowledgeLossResponse> {
        self.core.control.repairs.acknowledge_loss(request.get_ref().id).await.map_err(status)?;
        Ok(Response::new(AcknowledgeLossResponse {}))
    }

    async fn confirm_clock(&self, _: Request<ConfirmClockRequest>) -> Answer<ConfirmClockResponse> {
        let confirmed = self.core.control.settings.confirm_clock().await;
        answer(confirmed.map(|now| ConfirmClockResponse { now_ms: now.as_ms() }))
    }

    async fn rebuild_shards(
        &self,
        request: Request<RebuildShardsRequest>,
    ) -> Answer<RebuildShardsResponse> {
        let RebuildShardsRequest { shards, force } = request.into_inner();
        let cores = self.core.control.repairs.rebuild(&shards, force).await;
        answer(cores.map(|cores| RebuildShardsResponse { cores }))
    }

    async fn list_backups(&self, _: Request<ListBackupsRequest>) -> Answer<ListBackupsResponse> {
        backup_answer(self.core.backups.list().await.map(list_backups_answer))
    }

    async fn create_backup(&self, _: Request<CreateBackupRequest>) -> Answer<BackupRound> {
        backup_answer(self.core.backups.create().await.map(|round| BackupRound { round }))
    }

    async fn verify_backup(&self, _: Request<VerifyBackupRequest>) -> Answer<BackupRound> {
        backup_answer(self.core.backups.verify().await.map(|round| BackupRound { round }))
    }

    async fn change_setting(
        &self,
        request: Request<ChangeSettingRequest>,
    ) -> Answer<ChangeSettingResponse> {
        if !self.is_peer {
            return Err(Status::failed_precondition(
                "'tributary dev' takes its settings from its configuration file: change them there",
            ));
        }
        let ChangeSettingRequest { name, value, force } = request.into_inner();
        let from = self.core.control.settings.get();
        let to = change_setting(from, &name, &value).map_err(Status::invalid_argument)?;
        self.core.control.settings.change(from, to, force).await.map_err(status)?;
        Ok(Response::new(ChangeSettingResponse {}))
    }

    async fn finish_upgrade(
        &self,
        _: Request<FinishUpgradeRequest>,
    ) -> Answer<FinishUpgradeResponse> {
        answer(
            self.core.control.upgrades.finish().await.map(|level| FinishUpgradeResponse { level }),
        )
    }

    async fn get_rollout(&self, _: Request<GetRolloutRequest>) -> Answer<RolloutStatus> {
        Ok(Response::new(self.core.control.upgrades.status()))
    }

    async fn forget_failures(&self, _: Request<ForgetFailuresRequest>) -> Answer<RolloutStatus> {
        self.core.control.upgrades.forget_failures().await.map_err(status)?;
        Ok(Response::new(self.core.control.upgrades.status()))
    }

    async fn list_tenants(&self, _: Request<ListTenantsRequest>) -> Answer<ListTenantsResponse> {
        Ok(Response::new(ListTenantsResponse { tenants: self.core.control.tenants.list().await }))
    }

    async fn get_tenant(&self, request: Request<GetTenantRequest>) -> Answer<TenantFile> {
        self.tenant_file(&request.get_ref().name)
    }

    async fn apply_tenant(&self, request: Request<ApplyTenantRequest>) -> Answer<TenantFile> {
        let ApplyTenantRequest { yaml, force } = request.into_inner();
        // The file is checked against the settings, which may just have been changed through
        // another core.
        self.core.cluster.latest_metadata().await.map_err(status)?;
        let usual = Config::from_settings(&self.core.control.settings.get()).store.retention;
        let file = tributary_config::TenantFile::parse("of the tenant".as_ref(), &yaml, &usual);
        let file = file.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let name = file.name();
        let spec = |revision| file.into_spec(revision);
        self.core.control.tenants.apply(name.clone(), spec, force).await.map_err(status)?;
        self.tenant_file(name.as_str())
    }

    async fn delete_tenant(
        &self,
        request: Request<DeleteTenantRequest>,
    ) -> Answer<RegistryChanged> {
        answer(self.core.control.tenants.delete(&request.get_ref().name).await)
    }

    async fn list_keys(&self, _: Request<ListKeysRequest>) -> Answer<ListKeysResponse> {
        Ok(Response::new(ListKeysResponse { keys: self.core.control.api_keys.list() }))
    }

    async fn create_key(&self, request: Request<CreateKeyRequest>) -> Answer<RegistryChanged> {
        answer(self.core.control.api_keys.create(request.into_inner()).await)
    }

    async fn revoke_key(&self, request: Request<RevokeKeyRequest>) -> Answer<RegistryChanged> {
        answer(self.core.control.api_keys.revoke(&request.get_ref().name).await)
    }

    async fn list_audit(&self, request: Request<ListAuditRequest>) -> Answer<AuditList> {
        Ok(Response::new(self.core.control.list_audit(request.get_ref())))
    }

    async fn get_cardinality(
        &self,
        request: Request<GetCardinalityRequest>,
    ) -> Answer<CardinalityReport> {
        let GetCardinalityRequest { tenant, max_rows } = request.into_inner();
        let tenant = self.tenant(&tenant)?;
        Ok(Response::new(self.core.control.cardinality.report(&tenant, max_rows as usize).await))
    }

    async fn list_templates(&self, request: Request<ListTemplatesRequest>) -> Answer<TemplateList> {
        let tenant = self.tenant(&request.get_ref().tenant)?;
        Ok(Response::new(self.core.control.templates.list(&tenant)))
    }

    async fn change_templates(
        &self,
        request: Request<ChangeTemplatesRequest>,
    ) -> Answer<RegistryChanged> {
        let tenant = self.tenant(&request.get_ref().tenant)?;
        answer(self.core.control.templates.change(tenant, request.into_inner()).await)
    }

    async fn apply_rules(&self, request: Request<ApplyRulesRequest>) -> Answer<RulesChanged> {
        let (tenant, author) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        let files = request
            .into_inner()
            .files
            .into_iter()
            .map(|RuleFile { name, yaml }| FileChange { name, text: yaml })
            .collect();
        self.core.rules.apply(&tenant, author, files).await.map_err(status)?;
        Ok(Response::new(RulesChanged { pauses: self.core.rules.pauses(&tenant) }))
    }

    async fn list_rules(&self, request: Request<RulesOfTenant>) -> Answer<ListRulesResponse> {
        let (tenant, _) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        let _slot = self.core.rules.admit(&tenant).await;
        let list = || rules::list(&self.core, &tenant);
        Ok(Response::new(tributary_runtime::off_runtime(list)))
    }

    async fn get_rule_file(&self, request: Request<GetRuleFileRequest>) -> Answer<RuleFile> {
        let (tenant, _) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        let name = request.into_inner().name;
        let yaml = self.core.rules.file(&tenant, &name).map_err(status)?;
        Ok(Response::new(RuleFile { name, yaml }))
    }

    async fn delete_rules(&self, request: Request<DeleteRulesRequest>) -> Answer<RulesChanged> {
        let (tenant, author) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        self.core.rules.delete(&tenant, author, &request.get_ref().names).await.map_err(status)?;
        Ok(Response::new(RulesChanged::default()))
    }

    async fn pause_rules(&self, request: Request<PauseRulesRequest>) -> Answer<RulesChanged> {
        let PauseRulesRequest { tenant, includes_slos } = request.into_inner();
        self.core.rules.pause(&self.tenant(&tenant)?, includes_slos).await.map_err(status)?;
        Ok(Response::new(RulesChanged::default()))
    }

    async fn resume_rules(&self, request: Request<RulesOfTenant>) -> Answer<ResumeRulesResponse> {
        let tenant = self.tenant(&request.get_ref().tenant)?;
        let was_paused = self.core.rules.resume(&tenant).await.map_err(status)?;
        Ok(Response::new(ResumeRulesResponse { was_paused }))
    }

    async fn start_backfill(&self, request: Request<BackfillRequest>) -> Answer<BackfillStatus> {
        let tenant = self.tenant(&request.get_ref().tenant)?;
        rules::start_backfill(&self.core.rules, &tenant, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn apply_objectives(&self, request: Request<ObjectivesFile>) -> Answer<RulesChanged> {
        let (tenant, author) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        self.core
            .rules
            .apply_objectives(&tenant, author, request.into_inner().yaml)
            .await
            .map_err(status)?;
        Ok(Response::new(RulesChanged::default()))
    }

    async fn get_objectives(&self, request: Request<RulesOfTenant>) -> Answer<ObjectivesFile> {
        let (tenant, _) = self.owner_of_rules(&request, &request.get_ref().tenant)?;
        let yaml = self.core.rules.objectives_text(&tenant).map_err(status)?;
        Ok(Response::new(ObjectivesFile { tenant: tenant.to_string(), yaml }))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Answer<Explanation> {
        let tenant = self.tenant_to_read(&request, &request.get_ref().tenant)?;
        let explained =
            self.api.explain(tenant, request.into_inner().parameters.into_iter().collect());
        let explanation = explained.await.map_err(Status::failed_precondition)?;
        Ok(Response::new(Explanation { json: serde_json::json!(explanation).to_string() }))
    }

    async fn plan_query(&self, request: Request<PlanQueryRequest>) -> Answer<QueryPlan> {
        let tenant = self.tenant_to_read(&request, &request.get_ref().tenant)?;
        let planned =
            self.api.plan_query(tenant, request.into_inner().parameters.into_iter().collect());
        Ok(Response::new(QueryPlan { json: planned.await.map_err(Status::failed_precondition)? }))
    }

    async fn list_tokens(&self, _: Request<ListTokensRequest>) -> Answer<ListTokensResponse> {
        Ok(Response::new(ListTokensResponse { tokens: self.core.control.tokens.list() }))
    }

    async fn create_token(
        &self,
        request: Request<CreateTokenRequest>,
    ) -> Answer<CreateTokenResponse> {
        if !self.is_peer {
            return Err(Status::failed_precondition(
                "no node can join 'tributary dev': start it as 'tributary core --init' instead",
            ));
        }
        let cores = self.core.control.tokens.create(request.into_inner()).await.map_err(status)?;
        Ok(Response::new(CreateTokenResponse {
            ca_sha256: self.core.control.ca.status().map_err(status)?.sha256,
            cores,
            archive: self.archive.describe(&self.core.cluster).await,
        }))
    }

    async fn revoke_token(
        &self,
        request: Request<RevokeTokenRequest>,
    ) -> Answer<RevokeTokenResponse> {
        self.core.control.tokens.revoke(&request.get_ref().id).await.map_err(status)?;
        Ok(Response::new(RevokeTokenResponse {}))
    }

    async fn get_ca(&self, _: Request<GetCaRequest>) -> Answer<GetCaResponse> {
        answer(self.core.control.ca.status())
    }

    async fn rotate_ca(&self, _: Request<RotateCaRequest>) -> Answer<GetCaResponse> {
        let control = &self.core.control;
        // A token that has leaked with the old CA's private key would give access to the new one.
        if control.ca.status().map_err(status)?.previous_sha256.is_empty() {
            control.tokens.revoke_all().await.map_err(status)?;
        }
        answer(control.ca.rotate().await)
    }

    async fn withdraw_ca(&self, request: Request<WithdrawCaRequest>) -> Answer<GetCaResponse> {
        answer(self.core.control.ca.withdraw(request.get_ref().force).await)
    }
}

impl AdminService {
    pub(crate) fn router(
        self,
        pod_joins: Option<PodJoins>,
        sign_in: Option<Arc<SignIn>>,
    ) -> Router {
        let registration = if self.core.control.ca.identity().is_ok() {
            Some(RegistrationService {
                cluster: self.core.cluster.clone(),
                control: self.core.control.clone(),
                archive: self.archive.clone(),
                pod_joins,
            })
        } else {
            None
        };
        let files = self.archive.router();
        let login =
            LoginServer::new(LoginService(sign_in)).max_decoding_message_size(MAX_LOGIN_BYTES);
        let routes = Routes::new(AdminServer::new(self)).add_service(login);
        match registration {
            Some(service) => routes.add_service(
                RegistrationServer::new(service).max_decoding_message_size(MAX_REGISTRATION_BYTES),
            ),
            None => routes,
        }
        .into_axum_router()
        .merge(files)
    }

    fn tenant(&self, name: &str) -> Result<Tenant, Status> {
        self.core.control.tenants.find_in_use(name).map_err(status)
    }

    /// Checks that the caller may read the data of the tenant that a request names.
    fn tenant_to_read<T>(&self, request: &Request<T>, named: &str) -> Result<Tenant, Status> {
        let caller = request.extensions().get::<Caller>().expect("the guard adds it");
        // Only an operator may learn which tenants exist.
        if caller.is_operator {
            self.tenant(named)?;
        }
        if caller.tenant.as_str() != named {
            return Err(Status::permission_denied(Denied::OtherTenant.to_string()));
        }
        Ok(caller.tenant.clone())
    }

    /// Checks that the caller may use the rules of the tenant that a request names.
    fn owner_of_rules<T>(
        &self,
        request: &Request<T>,
        named: &str,
    ) -> Result<(Tenant, Author), Status> {
        let caller = request.extensions().get::<Caller>().expect("the guard adds it");
        if caller.is_operator {
            Ok((self.tenant(named)?, Author::Operator))
        } else {
            Ok((self.tenant_to_read(request, named)?, Author::Team))
        }
    }

    fn tenant_file(&self, name: &str) -> Answer<TenantFile> {
        let (tenant, spec) = self.core.control.tenants.get(name).map_err(status)?;
        Ok(Response::new(TenantFile {
            yaml: tributary_config::TenantFile::new(&tenant, spec).to_yaml(),
        }))
    }
}

fn list_backups_answer(listing: BackupListing) -> ListBackupsResponse {
    let BackupListing { periods, bytes, objects } = listing;
    let periods = periods
        .iter()
        .map(|period| RestorablePeriod { from_ms: period.from.as_ms(), to_ms: period.to.as_ms() });
    ListBackupsResponse { periods: periods.collect(), bytes, objects }
}

/// The permission that each method requires. The registration methods check tokens and signatures
/// themselves. A method that is not listed needs a full operator, and so is audited.
pub(crate) fn required_permission(path: &str) -> Option<Permission> {
    if [SCRIPT_PATH, ARCHIVE_PATH].contains(&path) {
        return None;
    }
    match path.strip_prefix("/tributary.admin.v1.").and_then(|name| name.split_once('/')) {
        Some(("Registration" | "Login", _)) => None,
        Some((
            "Admin",
            "Status" | "ListEdges" | "ListTenants" | "GetTenant" | "ListKeys" | "ListTokens"
            | "GetCa" | "GetRollout" | "ListBackups" | "GetCardinality" | "ListTemplates"
            | "ListAudit",
        )) => Some(Permission::Observe),
        Some(("Admin", "ListRules" | "GetRuleFile" | "GetObjectives")) => {
            Some(Permission::ReadRules)
        }
        Some(("Admin", "ApplyRules" | "DeleteRules" | "ApplyObjectives")) => {
            Some(Permission::ChangeRules)
        }
        Some(("Admin", "Explain" | "PlanQuery")) => Some(Permission::Data(Scope::Read)),
        Some(_) | None => Some(Permission::Operate),
    }
}
