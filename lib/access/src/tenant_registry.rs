//! The tenants and API keys of a cluster, and the changes to them. Each change is idempotent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tributary_model::{Cutover, EdgeScope, MetricViews, Sampling, TailSampling, Tenant};
use tributary_span_names::{ServiceTemplates, TemplateChanges};

use crate::cardinality::{Restrictions, TemplateMode, TenantTemplates};
use crate::key::{Key, Role, Scope};
use crate::secret::Fingerprint;
use crate::tenant::{Limits, Retention, TenantSpec};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantRegistry {
    /// A number that rises with each change. It is zero on a node that has not received its
    /// cluster's tenant registry yet.
    pub version: u64,
    /// The tenants that were applied. `default` and `system` exist without that.
    pub tenants: BTreeMap<Tenant, TenantSpec>,
    pub keys: BTreeMap<Fingerprint, Key>,
    /// The restrictions on new label sets, for the tenants that have any.
    pub restrictions: BTreeMap<Tenant, Restrictions>,
    /// The templates for span names, for the tenants that have any.
    pub templates: BTreeMap<Tenant, TenantTemplates>,
    /// A copy of the cluster's settings `store.retention`. Edges get no other settings.
    pub default_retention: Option<Retention>,
    /// In an edge's copy of the tenant registry, the scope of that edge.
    pub edge_scope: Option<EdgeScope>,
    /// Takes the place of [`TenantSpec::has_collector_defaults`] for the tenants that were never
    /// applied. It is true if the cluster has begun at format level 2 or later.
    pub has_collector_defaults: bool,
    /// Whether the tenants that were never applied have the default `min_probability`. It is true if
    /// the cluster has begun at format level 3 or later.
    pub limits_weights: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistryChange {
    /// Adds or changes a tenant. The revision in `spec` must be that which the tenant has now, and
    /// zero for a new one.
    PutTenant {
        name: Tenant,
        spec: Box<TenantSpec>,
    },
    /// Removes a tenant, also from all API keys. Keys without another tenant are removed too.
    DeleteTenant {
        name: Tenant,
    },
    /// Adds an API key. If `replace` is set, it replaces an API key with the same name.
    PutKey {
        fingerprint: Fingerprint,
        key: Key,
        replace: bool,
    },
    RevokeKey {
        fingerprint: Fingerprint,
    },
    SetRestrictions {
        tenant: Tenant,
        restrictions: Restrictions,
    },
    ChangeTemplates {
        tenant: Tenant,
        service: String,
        changes: TemplateChanges,
    },
}

/// Why a change of the tenant registry is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryRejection {
    #[error(
        "the tenant {name} has changed since revision {revision} was read: read it again with 'tributary ctl tenant show {name}', and repeat your change"
    )]
    StaleRevision { name: Tenant, revision: u64 },
    #[error("the cluster already has this API key, under the name {0}")]
    KeyExists(String),
    #[error("there is already an API key named {0}: choose another name")]
    KeyNameTaken(String),
    #[error("there is no tenant {0}: create it with 'tributary ctl tenant apply'")]
    UnknownTenant(Tenant),
    #[error("an API key for the tenant system can only read")]
    SystemIsReadOnly,
}

impl TenantRegistry {
    /// The tenant registry of a new cluster.
    pub fn first() -> Self {
        TenantRegistry { version: 1, ..TenantRegistry::default() }
    }

    pub fn has_tenant(&self, tenant: &Tenant) -> bool {
        tenant.is_built_in() || self.tenants.contains_key(tenant)
    }

    /// The existing tenants for which one of the roles has a scope.
    pub fn tenants_of(&self, roles: &[Role], scope: Scope) -> BTreeSet<Tenant> {
        let mut found = BTreeSet::new();
        for role in roles {
            match role {
                Role::Tenants { tenants, scopes } if scopes.contains(&scope) => {
                    found.extend(tenants.iter().filter(|tenant| self.has_tenant(tenant)).cloned());
                }
                Role::Operator { .. } if scope == Scope::Read => found.extend([Tenant::system()]),
                Role::Tenants { .. } | Role::Operator { .. } => {}
            }
        }
        found
    }

    pub fn limits(&self, tenant: &Tenant) -> Limits {
        self.tenants.get(tenant).map(|spec| spec.limits).unwrap_or_default()
    }

    /// How long the tenant's samples are kept.
    pub fn sample_retention(&self, tenant: &Tenant) -> Duration {
        self.retention(tenant, |retention| retention.samples_ms)
    }

    /// How long the tenant's span metrics are kept at full resolution, as single windows.
    pub fn raw_retention(&self, tenant: &Tenant) -> Duration {
        self.retention(tenant, |retention| retention.raw_ms)
    }

    /// How long the tenant's deltas are kept in any resolution.
    pub fn delta_retention(&self, tenant: &Tenant) -> Duration {
        let raw = self.raw_retention(tenant);
        let minutes = self.retention(tenant, |retention| retention.minutes_ms);
        raw.max(minutes).max(self.retention(tenant, |retention| retention.hours_ms))
    }

    /// Returns one retention period of a tenant, or else the cluster's default. It is unlimited on
    /// a node that has not received its cluster's tenant registry yet.
    fn retention(&self, tenant: &Tenant, field: fn(Retention) -> Option<u64>) -> Duration {
        let own_ms = self.tenants.get(tenant).and_then(|spec| field(spec.retention));
        let default_ms = self.default_retention.and_then(field);
        own_ms.or(default_ms).map_or(Duration::MAX, Duration::from_millis)
    }

    pub fn metric_views(&self, tenant: &Tenant) -> MetricViews {
        let spec = self.tenants.get(tenant);
        let is_on = spec.map_or(self.has_collector_defaults, |spec| spec.has_collector_defaults);
        let own = spec.map(|spec| &spec.metrics);
        let usual_cutover = if is_on { Cutover::FirstSpan } else { Cutover::Disabled };
        MetricViews {
            names: own.and_then(|own| own.names.clone()).unwrap_or_default(),
            has_job: own.and_then(|own| own.job).unwrap_or(is_on),
            cutover: own.and_then(|own| own.cutover).unwrap_or(usual_cutover),
            prices: own.map(|own| own.prices.clone()).unwrap_or_default(),
        }
    }

    /// The lowest sampling probability that the spans of a tenant may state, if it has such a limit.
    pub fn min_probability(&self, tenant: &Tenant) -> Option<f64> {
        match self.tenants.get(tenant) {
            Some(spec) => spec.metrics.sampling.min_probability,
            None => self.limits_weights.then_some(Sampling::DEFAULT_MIN_PROBABILITY),
        }
    }

    /// Whether one span of a tenant can state any sampling weight. The tenant `system` has no spans.
    pub fn has_unlimited_weights(&self, tenant: &Tenant) -> bool {
        !tenant.is_system() && self.min_probability(tenant).is_none()
    }

    pub fn sampling(&self, tenant: &Tenant) -> Option<&TailSampling> {
        self.tenants.get(tenant)?.tail_sampling.as_ref()
    }

    pub fn template_mode(&self, tenant: &Tenant) -> TemplateMode {
        self.tenants.get(tenant).map(|spec| spec.metrics.templates).unwrap_or_default()
    }

    /// The services of a tenant that have templates.
    pub fn services_with_templates(
        &self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = (&String, &Arc<ServiceTemplates>)> {
        self.templates.get(tenant).into_iter().flat_map(|templates| &templates.by_service)
    }

    pub fn templates_of(&self, tenant: &Tenant, service: &str) -> Arc<ServiceTemplates> {
        let found =
            self.templates.get(tenant).and_then(|templates| templates.by_service.get(service));
        found.cloned().unwrap_or_default()
    }

    pub fn key_named(&self, name: &str) -> Option<Fingerprint> {
        self.keys.iter().find(|(_, key)| key.name == name).map(|(fingerprint, _)| *fingerprint)
    }

    /// Returns the part of the tenant registry that an edge gets. It lacks the operators' API keys
    /// that can change the cluster. If the scope names tenants, it has nothing that is not theirs.
    pub fn for_edge(&self, scope: Option<&EdgeScope>) -> TenantRegistry {
        let mut part = TenantRegistry { edge_scope: scope.cloned(), ..self.clone() };
        part.keys.retain(|_, key| key.role != Role::Operator { is_read_only: false });
        if let Some(own) = scope.and_then(|scope| scope.tenants.as_ref()) {
            part.tenants.retain(|tenant, _| own.contains(tenant));
            part.restrictions.retain(|tenant, _| own.contains(tenant));
            part.templates.retain(|tenant, _| own.contains(tenant));
            part.keys.retain(|_, key| match &mut key.role {
                Role::Tenants { tenants, .. } => {
                    tenants.retain(|tenant| own.contains(tenant));
                    !tenants.is_empty()
                }
                Role::Operator { .. } => false,
            });
        }
        part
    }

    /// The tenants that this edge serves, or `None` if it serves all.
    pub(crate) fn tenants_in_scope(&self) -> Option<&BTreeSet<Tenant>> {
        self.edge_scope.as_ref()?.tenants.as_ref()
    }

    /// Applies a change, and raises the version if it had an effect. A rejected change leaves the
    /// tenant registry unchanged.
    pub fn apply(&mut self, change: RegistryChange) -> Result<(), RegistryRejection> {
        let has_changed = match change {
            RegistryChange::PutTenant { name, spec } => self.put_tenant(name, *spec)?,
            RegistryChange::DeleteTenant { name } => self.delete_tenant(&name),
            RegistryChange::PutKey { fingerprint, key, replace } => {
                self.put_key(fingerprint, key, replace)?
            }
            RegistryChange::RevokeKey { fingerprint } => self.keys.remove(&fingerprint).is_some(),
            RegistryChange::SetRestrictions { tenant, restrictions } => {
                self.set_restrictions(tenant, restrictions)
            }
            RegistryChange::ChangeTemplates { tenant, service, changes } => {
                self.change_templates(tenant, service, changes)
            }
        };
        self.version += u64::from(has_changed);
        Ok(())
    }

    /// Updates the copy of the cluster's default retention, and raises the version if it differs.
    pub fn set_default_retention(&mut self, retention: Retention) {
        let earlier = self.default_retention.replace(retention);
        self.version += u64::from(earlier != Some(retention));
    }

    fn put_tenant(&mut self, name: Tenant, spec: TenantSpec) -> Result<bool, RegistryRejection> {
        let known = self.tenants.get(&name);
        let revision = known.map_or(0, |known| known.revision);
        if known == Some(&TenantSpec { revision, ..spec.clone() }) {
            return Ok(false);
        }
        if spec.revision != revision {
            return Err(RegistryRejection::StaleRevision { name, revision: spec.revision });
        }
        // The cores count again soon. Until then, a limit that was raised should not reject groups.
        let counted = |limits: Limits| (limits.label_sets, limits.label_values);
        if counted(self.limits(&name)) != counted(spec.limits) {
            let earlier = self.restrictions.remove(&name).unwrap_or_default();
            let kept = Restrictions { is_full: false, labels: BTreeMap::new(), ..earlier };
            self.set_restrictions(name.clone(), kept);
        }
        self.tenants.insert(name, TenantSpec { revision: self.version + 1, ..spec });
        Ok(true)
    }

    fn set_restrictions(&mut self, tenant: Tenant, restrictions: Restrictions) -> bool {
        let has_changed = self.restrictions.remove(&tenant).unwrap_or_default() != restrictions;
        if restrictions != Restrictions::default() {
            self.restrictions.insert(tenant, restrictions);
        }
        has_changed
    }

    fn change_templates(
        &mut self,
        tenant: Tenant,
        service: String,
        changes: TemplateChanges,
    ) -> bool {
        let by_service = &mut self.templates.entry(tenant).or_default().by_service;
        let has_changed = Arc::make_mut(by_service.entry(service).or_default()).apply(changes);
        by_service.retain(|_, templates| !templates.by_text.is_empty());
        self.templates.retain(|_, templates| !templates.by_service.is_empty());
        has_changed
    }

    fn delete_tenant(&mut self, name: &Tenant) -> bool {
        let had_restrictions = self.restrictions.remove(name).is_some();
        let had_templates = self.templates.remove(name).is_some();
        if self.tenants.remove(name).is_none() {
            return had_restrictions || had_templates;
        }
        self.keys.retain(|_, key| match &mut key.role {
            Role::Tenants { tenants, .. } => {
                tenants.remove(name);
                !tenants.is_empty()
            }
            Role::Operator { .. } => true,
        });
        true
    }

    fn put_key(
        &mut self,
        fingerprint: Fingerprint,
        key: Key,
        replace: bool,
    ) -> Result<bool, RegistryRejection> {
        match self.keys.get(&fingerprint) {
            Some(known) if *known == key => return Ok(false),
            Some(known) if !(replace && known.name == key.name) => {
                return Err(RegistryRejection::KeyExists(known.name.clone()));
            }
            Some(_) | None => {}
        }
        if let Role::Tenants { tenants, scopes } = &key.role {
            if let Some(unknown) = tenants.iter().find(|tenant| !self.has_tenant(tenant)) {
                return Err(RegistryRejection::UnknownTenant(unknown.clone()));
            }
            if tenants.contains(&Tenant::system()) && scopes.iter().ne([&Scope::Read]) {
                return Err(RegistryRejection::SystemIsReadOnly);
            }
        }
        if let Some(namesake) = self.key_named(&key.name) {
            if !replace {
                return Err(RegistryRejection::KeyNameTaken(key.name));
            }
            self.keys.remove(&namesake);
        }
        self.keys.insert(fingerprint, key);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use tributary_time::Timestamp;

    use super::*;

    fn tenant(name: &str) -> Tenant {
        Tenant::new(name).unwrap()
    }

    fn put_tenant(name: &str, revision: u64, groups: u64) -> RegistryChange {
        let limits = Limits { label_sets: Some(groups), ..Limits::default() };
        let spec = Box::new(TenantSpec { revision, limits, ..TenantSpec::default() });
        RegistryChange::PutTenant { name: tenant(name), spec }
    }

    fn put_key(name: &str, secret: &str, tenants: &[&str]) -> RegistryChange {
        let tenants = tenants.iter().copied().map(tenant).collect();
        let role = Role::Tenants { tenants, scopes: [Scope::Write].into() };
        let key = Key { name: name.into(), role, created: Timestamp::EPOCH, expires: None };
        RegistryChange::PutKey { fingerprint: Fingerprint::digest(secret), key, replace: false }
    }

    /// Applies each change twice, as Raft may.
    fn after(changes: impl IntoIterator<Item = RegistryChange>) -> TenantRegistry {
        let mut tenant_registry = TenantRegistry::first();
        for change in changes {
            let version = tenant_registry.version;
            tenant_registry.apply(change.clone()).unwrap();
            tenant_registry.apply(change).unwrap();
            assert_eq!(tenant_registry.version, version + 1);
        }
        tenant_registry
    }

    #[test]
    fn a_change_that_is_based_on_an_old_revision_is_refused() {
        let mut tenant_registry = after([put_tenant("a", 0, 1), put_tenant("a", 2, 2)]);
        for stale in [0, 2] {
            assert!(
                tenant_registry
                    .apply(put_tenant("a", stale, 3))
                    .unwrap_err()
                    .to_string()
                    .contains("has changed")
            );
        }
        assert_eq!(tenant_registry.limits(&tenant("a")).label_sets, Some(2));
    }

    #[test]
    fn the_keys_of_a_deleted_tenant_do_not_open_a_new_one_of_its_name() {
        let tenant_registry = after([
            put_tenant("a", 0, 1),
            put_key("own", "1", &["a"]),
            put_key("shared", "2", &["a", "default"]),
            RegistryChange::DeleteTenant { name: tenant("a") },
            put_tenant("a", 0, 1),
        ]);
        let expected = after([put_key("shared", "2", &["default"])]);
        assert_eq!(tenant_registry.keys, expected.keys);
    }

    #[test]
    fn keys_need_known_tenants_and_names_and_secrets_of_their_own() {
        let mut tenant_registry = after([put_key("first", "1", &["default"])]);
        for (change, reason) in [
            (put_key("second", "2", &["a"]), "no tenant a"),
            (put_key("second", "2", &["system"]), "only read"),
            (put_key("first", "2", &["default"]), "another name"),
            (put_key("second", "1", &["default"]), "under the name first"),
        ] {
            assert!(
                tenant_registry.apply(change).unwrap_err().to_string().contains(reason),
                "{reason}"
            );
        }
        assert_eq!((tenant_registry.version, tenant_registry.keys.len()), (2, 1));
    }
}
