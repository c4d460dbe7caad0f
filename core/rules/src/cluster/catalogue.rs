//! The tenants of a cluster that have rules, each with the stored documents of its rules.
//!
//! A core parses the rules of a tenant only when it needs them, and under a lock of that tenant
//! alone.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use tracing::error;
use tributary_access::TenantRegistry;
use tributary_metadata::{ClusterMetadata, Documents};
use tributary_model::Tenant;
use tributary_runtime::off_runtime;

use super::Rules;
use super::document::Kind;
use super::loading::Sources;
use super::pauses::Pauses;
use super::rule_file::RuleFile;
use super::tenant_rules::{TenantRules, suspect_for};
use crate::evaluation::Lane;

/// A new catalogue shares the entries of unchanged tenants with the previous one.
#[derive(Default)]
pub(crate) struct Catalogue {
    /// The parts of the cluster metadata from which it was built.
    from: Option<(Arc<TenantRegistry>, Arc<Documents>)>,
    by_tenant: BTreeMap<Tenant, Arc<Entry>>,
}

struct Entry {
    sources: Sources,
    rules: OnceLock<Arc<TenantRules>>,
}

impl Catalogue {
    pub(crate) fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.by_tenant.keys()
    }

    pub(crate) fn has_tenant(&self, tenant: &Tenant) -> bool {
        self.by_tenant.contains_key(tenant)
    }

    pub(crate) fn has_files(&self, tenant: &Tenant) -> bool {
        self.by_tenant.get(tenant).is_some_and(|entry| !entry.sources.files.is_empty())
    }

    pub(crate) fn pauses(&self, tenant: &Tenant) -> Pauses {
        self.by_tenant.get(tenant).map(|entry| entry.sources.pauses.clone()).unwrap_or_default()
    }

    pub(super) fn sources(&self, tenant: &Tenant) -> Sources {
        self.by_tenant.get(tenant).map(|entry| entry.sources.clone()).unwrap_or_default()
    }
}

impl Rules {
    pub(crate) fn catalogue(&self) -> Arc<Catalogue> {
        let mut catalogue = self.catalogue.lock();
        let state = self.cluster.metadata();
        let is_current = catalogue.from.as_ref().is_some_and(|(registry, files)| {
            Arc::ptr_eq(registry, &state.tenant_registry) && Arc::ptr_eq(files, &state.rule_files)
        });
        if !is_current {
            let mut by_tenant = BTreeMap::new();
            for (tenant, sources) in self.sources(&state) {
                let known = catalogue.by_tenant.get(&tenant);
                let known = known.filter(|known| known.sources == sources).cloned();
                let new = || Arc::new(Entry { sources, rules: OnceLock::new() });
                by_tenant.insert(tenant, known.unwrap_or_else(new));
            }
            let from = Some((state.tenant_registry.clone(), state.rule_files.clone()));
            *catalogue = Arc::new(Catalogue { from, by_tenant });
        }
        catalogue.clone()
    }

    /// The present rules of a tenant. One that does not exist has none.
    pub(crate) fn rules_of(&self, tenant: &Tenant) -> Arc<TenantRules> {
        let Some(entry) = self.catalogue().by_tenant.get(tenant).cloned() else {
            return Arc::new(TenantRules::none(tenant));
        };
        let load = || {
            let suspect = Lane::own(tenant).suspect();
            let files = suspect.compute(|| self.load_files(tenant, &entry.sources));
            let suspect = suspect_for(tenant, &files);
            let rules = suspect.compute(|| self.connect(tenant, &entry.sources, files));
            for problem in rules.files.iter().filter_map(RuleFile::problem) {
                error!(%tenant, "{problem}");
            }
            Arc::new(rules)
        };
        // Waiting for another thread's result takes as long as computing it.
        let known = entry.rules.get();
        Arc::clone(known.unwrap_or_else(|| off_runtime(|| entry.rules.get_or_init(load))))
    }

    fn sources(&self, state: &ClusterMetadata) -> BTreeMap<Tenant, Sources> {
        let mut by_tenant = BTreeMap::<Tenant, Sources>::new();
        let with_alerts = self.options.builtin_alerts.iter().map(|(tenant, _)| tenant.clone());
        by_tenant.extend(
            with_alerts.chain([Tenant::default()]).map(|tenant| (tenant, Sources::default())),
        );
        for (tenant, spec) in &state.tenant_registry.tenants {
            let sources = by_tenant.entry(tenant.clone()).or_default();
            sources.names.clone_from(&spec.metrics.names);
            sources.limits = spec.limits;
        }
        for (tenant, name, file) in Kind::File.all(&state.rule_files) {
            by_tenant.entry(tenant).or_default().files.insert(name.into(), file.clone());
        }
        for (lane, pause) in self.pauses_in(&state.rule_files) {
            if let Some(sources) = by_tenant.get_mut(&lane.tenant) {
                sources.pauses.set(&lane, pause);
            }
        }
        by_tenant
    }
}
