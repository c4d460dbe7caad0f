//! What `tributary ctl tenant` asks.

use std::collections::BTreeSet;
use std::path::Path;

use tonic::Status;
use tributary_access::{Key, RegistryChange, Role};
use tributary_config::{Config, TenantFile};
use tributary_model::{Naming, Tenant};
use tributary_proto::admin::{ApplyTenantRequest, RegistryChanged, TenantStatus, TenantUse};
use tributary_proto::{Clock, DAY_MS, SystemClock};
use tributary_raft::{Cluster, MetadataCommand};
use tributary_rules::Rules;
use tributary_store::{DeleteId, DeleteRequest, TimeRange, View};

use super::changes::{change, change_registry};

pub(crate) struct TenantAdmin(pub(crate) Cluster);

impl TenantAdmin {
    pub(super) async fn list(&self) -> Vec<TenantStatus> {
        let tenant_registry = self.0.node.access.tenant_registry();
        let mut names = BTreeSet::from([Tenant::default(), Tenant::system()]);
        names.extend(tenant_registry.tenants.keys().cloned());
        let usage = self.0.usage(names.iter().map(ToString::to_string).collect()).await;
        let status = |tenant: Tenant| {
            let (name, limits) = (tenant.to_string(), tenant_registry.limits(&tenant));
            let opens = |key: &&Key| matches!(&key.role, Role::Tenants { tenants, .. } if tenants.contains(&tenant));
            let by_node = usage.tenants.get(&name).map_or(&[][..], Vec::as_slice);
            TenantStatus {
                revision: tenant_registry.tenants.get(&tenant).map_or(0, |spec| spec.revision),
                keys: tenant_registry.keys.values().filter(opens).count() as u32,
                total: Some(combine(by_node, |a, b| a + b)),
                highest: Some(combine(by_node, f64::max)),
                groups: usage.groups.get(&name).copied().unwrap_or(0),
                is_full: tenant_registry.full_tenants.contains(&tenant),
                spans_per_second_limit: limits.spans_per_second,
                samples_per_second_limit: limits.samples_per_second,
                groups_limit: limits.groups,
                running_queries_limit: limits.running_queries,
                name,
            }
        };
        names.into_iter().map(status).collect()
    }

    /// Returns the file of a tenant, as this core knows it.
    pub(super) fn get(&self, name: &str) -> Result<String, Status> {
        let (tenant, tenant_registry) = (self.find(name)?, self.0.node.access.tenant_registry());
        let spec = tenant_registry.tenants.get(&tenant).cloned().unwrap_or_default();
        Ok(TenantFile::new(&tenant, spec).to_yaml())
    }

    pub(super) async fn apply(
        &self,
        ApplyTenantRequest { yaml, force }: ApplyTenantRequest,
    ) -> Result<String, Status> {
        // The file is compared with the latest state, which this core may not have yet.
        change(&self.0, MetadataCommand::Barrier).await?;
        let usual = Config::from_settings(&self.0.node.membership().settings).store.retention;
        let file = TenantFile::parse(Path::new("of the tenant"), &yaml, &usual);
        let file = file.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (name, tenant_registry) = (file.name(), self.0.node.state().tenant_registry.clone());
        let known = tenant_registry.tenants.get(&name).cloned().unwrap_or_default();
        // Behind a proxy, a tenant has data without ever having been applied.
        let may_have_data = tenant_registry.has_tenant(&name)
            || self.0.store.views().iter().any(|view| view.tenants().contains(&name));
        let checked = usual
            .with(&file.retention)
            .check_not_shorter(&usual.with(&known.retention.into()), force || !may_have_data);
        checked.map_err(Status::failed_precondition)?;
        let spec = Box::new(file.into_spec(known.revision));
        change_registry(&self.0, RegistryChange::PutTenant { name: name.clone(), spec }).await?;
        self.get(name.as_str())
    }

    /// The data goes first, so that a repeated call finishes an interrupted one.
    pub(super) async fn delete(
        &self,
        name: &str,
        rules: &Rules,
    ) -> Result<RegistryChanged, Status> {
        change(&self.0, MetadataCommand::Barrier).await?;
        // Counts that were on their way may have arrived after an earlier call.
        let name = self.find_in_use(name)?;
        if name.is_built_in() {
            return Err(Status::failed_precondition(format!(
                "every cluster has the tenant {name}"
            )));
        }
        rules.delete_all(&name).await.map_err(super::rules::status)?;
        let everything = DeleteRequest {
            id: DeleteId(rand::random()),
            tenant: name.clone(),
            groups: Some(Vec::new()),
            naming: Naming::default(),
            series: Vec::new(),
            range: TimeRange { from_ms: i64::MIN, to_ms: SystemClock.now_ms() + DAY_MS },
        };
        self.0
            .store
            .delete(everything)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        change_registry(&self.0, RegistryChange::DeleteTenant { name }).await
    }

    /// Finds a tenant that was applied or has data. Behind a proxy, a tenant needs no file.
    pub(super) fn find_in_use(&self, name: &str) -> Result<Tenant, Status> {
        let with_data = self
            .0
            .store
            .views()
            .iter()
            .flat_map(View::tenants)
            .find(|tenant| tenant.as_str() == name);
        with_data.map_or_else(|| self.find(name), Ok)
    }

    fn find(&self, name: &str) -> Result<Tenant, Status> {
        let known = Tenant::new(name)
            .ok()
            .filter(|tenant| self.0.node.access.tenant_registry().has_tenant(tenant));
        known.ok_or_else(|| {
            Status::not_found(format!(
                "there is no tenant {name:?}: see 'tributary ctl tenant list'"
            ))
        })
    }
}

fn combine(by_node: &[TenantUse], with: fn(f64, f64) -> f64) -> TenantUse {
    let of = |field: fn(&TenantUse) -> f64| by_node.iter().map(field).fold(0.0, with);
    TenantUse {
        spans_per_second: of(|used| used.spans_per_second),
        samples_per_second: of(|used| used.samples_per_second),
        running_queries: of(|used| used.running_queries as f64) as u64,
        ..TenantUse::default()
    }
}
