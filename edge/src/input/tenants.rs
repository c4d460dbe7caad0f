//! An edge's state for each tenant: the walkers with its span processing, and its shares of the
//! resources that all tenants use.
//!
//! The first request after a change of the tenant registry applies that change, so no task has to
//! watch the registry.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tributary_access::{
    Access, Account, Limits, MetricRules, OverLimit, QueueShare, TemplateMode, TenantRegistry,
    Volume,
};
use tributary_model::{HaLabels, Layout, OtlpMetrics, Tenant};
use tributary_otlp::{Config, GroupLimits, GroupTable, RecentCalls, ServiceNames, TenantLimits};
use tributary_receivers::MemoryLimits;
use tributary_runtime::fits_share;

use crate::dedup::{Dedup, RunningTime};
use crate::input::walker_pool::WalkerPool;
use crate::metrics::EdgeMetrics;
use crate::options::Options;
use crate::otlp_metrics::tenant_metrics::TenantMetrics;

/// The time after which a tenant that has used up its share of a resource may retry, in seconds.
pub(crate) const SHARE_RETRY_S: u64 = 2;

pub(crate) struct Tenants {
    pub(crate) access: Arc<Access>,
    /// The pool of walkers, which decode and count spans, for all tenants without span processing
    /// of their own.
    usual_walkers: Arc<WalkerPool>,
    pub(crate) groups: Arc<GroupTable>,
    pub(crate) model_calls: Arc<RecentCalls>,
    seed: u64,
    known: RwLock<Known>,
    journal_limit_bytes: u64,
    memory_limits: MemoryLimits,
    /// The bytes that all tenants have added to the journal since the start.
    journal_end: AtomicU64,
    metrics: Arc<EdgeMetrics>,
    dedup: Dedup,
    running: RunningTime,
}

#[derive(Default)]
struct Known {
    /// The version of the tenant registry whose limits `GroupTable` has.
    version: u64,
    by_name: BTreeMap<Tenant, Arc<EdgeTenant>>,
}

/// A tenant's settings and state at this edge, as of one version of the tenant registry.
pub(crate) struct EdgeTenant {
    version: u64,
    pub(crate) account: Arc<Account>,
    pub(crate) walkers: Arc<WalkerPool>,
    pub(crate) limits: Limits,
    pub(crate) sample_retention: Duration,
    pub(crate) delta_retention: Duration,
    pub(crate) ha_labels: HaLabels,
    memory_limits: MemoryLimits,
    otlp_rules: Option<OtlpMetrics>,
    otlp_metrics: OnceLock<TenantMetrics>,
    /// Whether the edge serves other tenants too, so that this one may use only a share of the
    /// memory, the journal and the dedup table.
    pub(crate) is_shared: bool,
    shares: Arc<Mutex<Shares>>,
}

#[derive(Default)]
struct Shares {
    journal: QueueShare,
    fingerprints: QueueShare,
}

impl Tenants {
    pub(crate) fn new(
        options: &Options,
        groups: Arc<GroupTable>,
        seed: u64,
        metrics: Arc<EdgeMetrics>,
        dedup: Dedup,
    ) -> Self {
        let usual_walkers = WalkerPool::new(Arc::new(options.config.clone()), groups.clone(), seed);
        Tenants {
            access: options.access.clone(),
            usual_walkers: Arc::new(usual_walkers),
            groups,
            model_calls: Arc::default(),
            seed,
            known: RwLock::default(),
            journal_limit_bytes: options.journal_limit_bytes,
            memory_limits: options.memory_limits.clone(),
            journal_end: AtomicU64::new(0),
            metrics,
            running: RunningTime::resume_from(dedup.latest()),
            dedup,
        }
    }

    pub(crate) fn get(&self, tenant: &Tenant) -> Arc<EdgeTenant> {
        let tenant_registry = self.access.tenant_registry();
        let found = self.known.read().by_name.get(tenant).cloned();
        found
            .filter(|found| found.version >= tenant_registry.version)
            .unwrap_or_else(|| self.update(tenant, &tenant_registry))
    }

    #[cold]
    fn update(&self, tenant: &Tenant, tenant_registry: &TenantRegistry) -> Arc<EdgeTenant> {
        let mut known = self.known.write();
        if tenant_registry.version > known.version {
            known.version = tenant_registry.version;
            self.groups.set_tenant_limits(group_limits(tenant_registry));
        }
        let earlier = known.by_name.get(tenant);
        if let Some(current) = earlier.filter(|known| known.version >= tenant_registry.version) {
            return current.clone();
        }
        let usual = &self.usual_walkers;
        let mut config = match tenant_registry.tenants.get(tenant) {
            Some(spec) => with_rules(&usual.config, &spec.metrics),
            None => (*usual.config).clone(),
        };
        config.sampling.min_probability = tenant_registry.min_probability(tenant);
        if tenant_registry.metric_views(tenant).has_job {
            config = config.with_job();
        }
        let config = Config { names: Arc::new(service_names(tenant_registry, tenant)), ..config };
        // Walkers that stay keep their caches, and tenants with equal settings share them.
        let others = earlier.into_iter().chain(known.by_name.values());
        let walkers = [usual]
            .into_iter()
            .chain(others.map(|other| &other.walkers))
            .find(|pool| *pool.config == config)
            .cloned();
        let updated = Arc::new(EdgeTenant {
            version: tenant_registry.version,
            account: self.access.account(tenant),
            walkers: walkers.unwrap_or_else(|| {
                Arc::new(WalkerPool::new(Arc::new(config), self.groups.clone(), self.seed))
            }),
            limits: tenant_registry.limits(tenant),
            sample_retention: tenant_registry.sample_retention(tenant),
            delta_retention: tenant_registry.delta_retention(tenant),
            ha_labels: tenant_registry
                .tenants
                .get(tenant)
                .and_then(|spec| spec.ha_pairs.clone())
                .unwrap_or_default(),
            memory_limits: self.memory_limits.clone(),
            otlp_rules: tenant_registry
                .tenants
                .get(tenant)
                .and_then(|spec| spec.otlp_metrics.clone()),
            otlp_metrics: OnceLock::new(),
            is_shared: self.access.is_shared(tenant),
            shares: earlier.map(|earlier| earlier.shares.clone()).unwrap_or_default(),
        });
        known.by_name.insert(tenant.clone(), updated.clone());
        updated
    }

    /// Admission control for a tenant's request: checks the tenant's rate limit, and its shares of
    /// the edge's memory, journal and dedup table.
    pub(crate) fn admit(&self, tenant: &EdgeTenant, volume: Volume) -> Result<(), OverLimit> {
        tenant.account.admit(volume, tenant.limits)?;
        if !tenant.is_shared {
            return Ok(());
        }
        let refuse = |what| Err(tenant.account.refuse(what, SHARE_RETRY_S));
        let free_bytes = self.memory_limits.free_bytes() as u64;
        if !fits_share(tenant.account.unflushed_bytes(), free_bytes) {
            return refuse("has filled its share of the edge's memory, which is nearly used up");
        }
        let end = self.journal_end.load(Relaxed);
        let bytes = self.metrics.journal_bytes.get();
        let fingerprints = self.dedup.occupancy(self.running.now());
        let mut shares = tenant.shares.lock();
        if !shares.journal.has_capacity(end, bytes, self.journal_limit_bytes) {
            return refuse("has filled its share of the edge's journal");
        }
        if volume == Volume::Spans
            && !shares.fingerprints.has_capacity(
                fingerprints.end,
                fingerprints.length,
                fingerprints.capacity,
            )
        {
            return refuse(
                "sends more requests than its share of the edge's memory can remember: send larger ones",
            );
        }
        Ok(())
    }

    /// Counts a journal record that is about to be written against the tenant's shares of the
    /// journal and of the dedup table.
    pub(crate) fn add_record(&self, tenant: &EdgeTenant, volume: Volume, record_bytes: usize) {
        let bytes = record_bytes as u64;
        let end = self.journal_end.fetch_add(bytes, Relaxed) + bytes;
        tenant.account.add_unflushed(bytes);
        if !tenant.is_shared {
            return;
        }
        let fingerprints = self.dedup.occupancy(self.running.now());
        let mut shares = tenant.shares.lock();
        shares.journal.add(bytes, end, self.journal_limit_bytes);
        if volume == Volume::Spans {
            shares.fingerprints.add(1, fingerprints.end + 1, fingerprints.capacity);
        }
    }
}

impl EdgeTenant {
    pub(crate) fn otlp_metrics(&self) -> &TenantMetrics {
        self.otlp_metrics.get_or_init(|| {
            TenantMetrics::new(
                self.otlp_rules.clone().unwrap_or_default(),
                &self.walkers.config.external,
                self.memory_limits.clone(),
            )
        })
    }
}

/// Derives the limits of the group table from the tenant registry. The cores count a tenant's
/// groups only periodically, so an edge also applies the limits to its own groups.
fn group_limits(tenant_registry: &TenantRegistry) -> TenantLimits {
    let to_group_limits = |limits: Limits| GroupLimits {
        groups: limits.label_sets.map_or(usize::MAX, |groups| groups as usize),
        label_values: limits.max_label_values(),
        restricted: BTreeMap::new(),
    };
    let usual = to_group_limits(Limits::default());
    let mut by_tenant: BTreeMap<_, _> = tenant_registry
        .tenants
        .iter()
        .map(|(name, spec)| (name.clone(), to_group_limits(spec.limits)))
        .collect();
    for (tenant, restrictions) in &tenant_registry.restrictions {
        let limits = by_tenant.entry(tenant.clone()).or_insert_with(|| usual.clone());
        limits.restricted.clone_from(&restrictions.labels);
        if restrictions.is_full {
            limits.groups = 0;
        }
    }
    let is_shared = !tenant_registry.tenants.keys().all(Tenant::is_built_in);
    TenantLimits { by_tenant, usual, is_shared }
}

fn service_names(registry: &TenantRegistry, tenant: &Tenant) -> BTreeMap<String, ServiceNames> {
    let uses_learned = registry.template_mode(tenant) == TemplateMode::Apply;
    let mut by_service = BTreeMap::<String, ServiceNames>::new();
    for (service, templates) in registry.services_with_templates(tenant) {
        by_service.insert(service.clone(), ServiceNames::new(templates.clone(), uses_learned));
    }
    if let Some(restrictions) = registry.restrictions.get(tenant) {
        for service in &restrictions.sampled_services {
            by_service.entry(service.clone()).or_default().is_sampled = true;
        }
    }
    by_service
}

fn with_rules(usual: &Config, own: &MetricRules) -> Config {
    let window_width = usual.layout.window_width();
    let layout = own.bounds_ns.clone().and_then(|bounds| Layout::new(window_width, bounds));
    Config {
        layout: layout.unwrap_or_else(|| usual.layout.clone()),
        dimensions: own.dimensions.as_ref().unwrap_or(&usual.dimensions).clone(),
        rules: own.spans.clone(),
        sampling: own.sampling.clone(),
        instances: own.instances.unwrap_or(usual.instances),
        dependencies: own.dependencies.unwrap_or(usual.dependencies),
        model_calls: own.llm_tokens.unwrap_or(usual.model_calls),
        sums: [&usual.sums[..], &own.sums].concat(),
        ..usual.clone()
    }
}
