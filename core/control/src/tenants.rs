//! Tenants: their configuration, their use of the cluster, and their deletion.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tributary_access::{Key, RegistryChange, Role, TenantSpec};
use tributary_admin_proto::{RegistryChanged, TenantStatus};
use tributary_metadata::{AuditEvent, MetadataCommand};
use tributary_model::{Naming, Sampling, Tenant};
use tributary_proto::link::{Levels, TenantCounts};
use tributary_proto::node::TenantUse;
use tributary_raft::Cluster;
use tributary_rules::Rules;
use tributary_store::{DeleteId, DeleteRequest, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use crate::cardinality::Cardinality;
use crate::error::ControlError;
use crate::registry_change::change_registry;
use crate::status::ClusterStatus;
use crate::usage::UsageService;

/// How long the deletion of a tenant waits for the edges to flush. With the default window and
/// grace period, an edge sends its data within 13 seconds.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Tenants {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
    pub(crate) usage: Arc<UsageService>,
    pub(crate) cardinality: Arc<Cardinality>,
    pub(crate) rules: Arc<Rules>,
}

impl Tenants {
    pub async fn list(&self) -> Vec<TenantStatus> {
        let tenant_registry = self.cluster.access().tenant_registry();
        let mut names = BTreeSet::from([Tenant::default(), Tenant::system()]);
        names.extend(tenant_registry.tenants.keys().cloned());
        let (usage, (counts, _)) = tokio::join!(self.usage.get(), self.cardinality.count_today());
        let mut statuses = Vec::with_capacity(names.len());
        for tenant in names {
            let name = tenant.to_string();
            let limits = tenant_registry.limits(&tenant);
            let opens_tenant = |key: &&Key| match &key.role {
                Role::Tenants { tenants, .. } => tenants.contains(&tenant),
                Role::Operator { .. } => false,
            };
            let by_node = usage.get(&name).map_or(&[][..], Vec::as_slice);
            let label_sets = counts.get(&name).map_or(0, TenantCounts::limited);
            statuses.push(TenantStatus {
                revision: tenant_registry.tenants.get(&tenant).map_or(0, |spec| spec.revision),
                keys: tenant_registry.keys.values().filter(opens_tenant).count() as u32,
                total: Some(combine(by_node, |a, b| a + b)),
                highest: Some(combine(by_node, f64::max)),
                label_sets,
                is_full: limits.label_sets.is_some_and(|limit| label_sets >= limit)
                    && tenant_registry.restrictions.contains_key(&tenant),
                spans_per_second_limit: limits.spans_per_second,
                samples_per_second_limit: limits.samples_per_second,
                label_sets_limit: limits.label_sets,
                concurrent_queries_limit: limits.concurrent_queries,
                has_unlimited_weights: tenant_registry.has_unlimited_weights(&tenant),
                name,
            });
        }
        statuses
    }

    /// Returns the configuration of a tenant, as this core knows it.
    pub fn get(&self, name: &str) -> Result<(Tenant, TenantSpec), ControlError> {
        let tenant = self.find(name)?;
        let tenant_registry = self.cluster.access().tenant_registry();
        let mut spec = tenant_registry.tenants.get(&tenant).cloned().unwrap_or_default();
        spec.metrics.sampling.min_probability = tenant_registry.min_probability(&tenant);
        Ok((tenant, spec))
    }

    /// Adds or changes a tenant. `spec` gets the tenant's present revision, and returns the
    /// configuration with the revision on which it is based. A shorter retention needs `force`.
    pub async fn apply(
        &self,
        name: Tenant,
        spec: impl FnOnce(u64) -> TenantSpec,
        force: bool,
    ) -> Result<RegistryChanged, ControlError> {
        let tenant_registry = self.cluster.latest_metadata().await?.tenant_registry.clone();
        let is_in_use =
            self.find_in_use(name.as_str()).is_ok() || self.has_data_elsewhere(&name).await;
        let has_views = self.cluster.membership().level >= Levels::METRIC_VIEWS;
        let known = tenant_registry.tenants.get(&name).cloned().unwrap_or_else(|| {
            let has_collector_defaults =
                if is_in_use { tenant_registry.has_collector_defaults } else { has_views };
            TenantSpec { has_collector_defaults, ..TenantSpec::default() }
        });
        let TenantSpec { revision, has_collector_defaults, .. } = known;
        let mut spec = Box::new(TenantSpec { has_collector_defaults, ..spec(revision) });
        // A tenant of an earlier release may rely on a sampler with any probability.
        if !is_in_use || tenant_registry.min_probability(&name).is_some() {
            spec.metrics.sampling.min_probability.get_or_insert(Sampling::DEFAULT_MIN_PROBABILITY);
        }
        if spec.needs_level_2() && !has_views {
            return Err(ControlError::Invalid(
                "release 0.1.0 cannot read some of these settings: first run 'tributary ctl upgrade finish'"
                    .into(),
            ));
        }
        if spec.needs_level_3() && self.cluster.membership().level < Levels::SHARED_EVALUATION {
            return Err(ControlError::Invalid(
                "release 0.2.0 cannot read some of these settings: first run 'tributary ctl upgrade finish'"
                    .into(),
            ));
        }
        let usual = self.cluster.membership().settings.retention;
        let is_shorter =
            usual.effective(spec.retention).is_shorter_than(usual.effective(known.retention));
        if is_shorter && !force && is_in_use {
            return Err(ControlError::ShorterRetention);
        }
        change_registry(&self.cluster, &self.status, RegistryChange::PutTenant { name, spec }).await
    }

    /// Whether a tenant has data in the shards that this core lacks.
    async fn has_data_elsewhere(&self, tenant: &Tenant) -> bool {
        let store = self.cluster.store();
        if store.views().len() == usize::from(store.shards()) {
            return false;
        }
        let by_node = self.usage.get().await.remove(tenant.as_str()).unwrap_or_default();
        by_node.iter().any(|used| used.stored_bytes > 0 || used.memory_bytes > 0)
    }

    /// Deletes a tenant with its rules and its data. The data goes before the tenant's entry, so
    /// that a repeated call finishes an interrupted one.
    pub async fn delete(&self, name: &str) -> Result<RegistryChanged, ControlError> {
        self.cluster.change(MetadataCommand::Barrier).await?;
        // Counts that were on their way may have arrived after an earlier call.
        let name = self.find_in_use(name)?;
        if name.is_built_in() {
            return Err(ControlError::BuiltInTenant(name));
        }
        self.rules.delete_all(&name).await?;
        let everything = self.everything_of(&name);
        self.cluster.log_delete(&everything).await?;
        let event = AuditEvent::new("series.delete", "all data").with_tenant(&name);
        let delete = Box::pin(self.cluster.store().delete(everything));
        self.cluster.audited(event, delete).await?.map_err(ControlError::unavailable)?;
        let change = RegistryChange::DeleteTenant { name: name.clone() };
        let changed = change_registry(&self.cluster, &self.status, change).await?;
        // The next tenant of this name must not get what the edges had in their open windows.
        let _ = timeout(FLUSH_TIMEOUT, self.await_flushes()).await;
        let delete = Box::pin(self.cluster.store().delete(self.everything_of(&name)));
        delete.await.map_err(ControlError::unavailable)?;
        Ok(changed)
    }

    fn everything_of(&self, tenant: &Tenant) -> DeleteRequest {
        let erases = self.cluster.membership().level >= Levels::SCOPES;
        DeleteRequest {
            id: if erases { DeleteId::erasing(rand::random()) } else { DeleteId(rand::random()) },
            tenant: tenant.clone(),
            groups: Some(Vec::new()),
            naming: Naming::default(),
            series: Vec::new(),
            range: TimeRange { from: Timestamp::MIN, to: self.cluster.now() + Millis::DAY },
        }
    }

    /// Waits until the edges that are on time have sent all that they have accepted so far.
    async fn await_flushes(&self) {
        let now = self.cluster.now();
        let pending = now - Millis::from_duration(FLUSH_TIMEOUT)..now;
        let is_pending = |view: &View| {
            view.completeness().live.iter().any(|(_, watermark)| pending.contains(watermark))
        };
        while self.cluster.store().views().iter().any(is_pending) {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Finds a tenant that was applied or has data. Behind a proxy, a tenant needs no file.
    pub fn find_in_use(&self, name: &str) -> Result<Tenant, ControlError> {
        let with_data = self
            .cluster
            .store()
            .views()
            .iter()
            .flat_map(View::tenants)
            .find(|tenant| tenant.as_str() == name);
        with_data.map_or_else(|| self.find(name), Ok)
    }

    fn find(&self, name: &str) -> Result<Tenant, ControlError> {
        let known = Tenant::new(name)
            .ok()
            .filter(|tenant| self.cluster.access().tenant_registry().has_tenant(tenant));
        known.ok_or_else(|| ControlError::UnknownTenant(name.into()))
    }
}

fn combine(by_node: &[TenantUse], with: fn(f64, f64) -> f64) -> TenantUse {
    let combined = |field: fn(&TenantUse) -> f64| by_node.iter().map(field).fold(0.0, with);
    TenantUse {
        spans_per_second: combined(|used| used.spans_per_second),
        samples_per_second: combined(|used| used.samples_per_second),
        running_queries: combined(|used| used.running_queries as f64) as u64,
        cpus: combined(|used| used.cpus),
        memory_bytes: combined(|used| used.memory_bytes as f64) as u64,
        stored_bytes: combined(|used| used.stored_bytes as f64) as u64,
        ..TenantUse::default()
    }
}
