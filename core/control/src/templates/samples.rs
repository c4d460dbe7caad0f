//! The samples of span names that the leader of the cluster metadata has from all edges. They are
//! only in its memory, so a new leader collects its own.

use std::collections::{BTreeMap, BTreeSet};

use tributary_access::TenantRegistry;
use tributary_model::{Limit, Tenant};
use tributary_proto::link::SampledNames;
use tributary_span_names::ServiceNameSample;
use xxhash_rust::xxh3::xxh3_64;

use crate::cardinality::MAX_HONEST_NAMES;

/// The memory limit for all sampled span names. It is divided equally among tenants, and then among
/// their services.
const MAX_BYTES: usize = 24 << 20;
const MAX_SERVICE_BYTES: usize = 8 << 20;

#[derive(Default)]
pub(super) struct Samples(BTreeMap<Tenant, BTreeMap<String, ServiceSample>>);

#[derive(Clone, Default)]
pub(super) struct ServiceSample {
    pub(super) names: ServiceNameSample,
    /// The hashes of the service's distinct span names of one day. They show whether it has too
    /// many names, and no more are added once it has.
    names_today: BTreeSet<u64>,
    day: i64,
    has_news: bool,
}

impl Samples {
    /// Adds the span names that an edge has sampled for a service. A sample for which the tenant
    /// registry has not asked is ignored.
    pub(super) fn add(&mut self, sample: SampledNames, registry: &TenantRegistry, day: i64) {
        let SampledNames { tenant, service, with_template, without_template } = sample;
        let tenant =
            Tenant::new(&tenant).ok().filter(|tenant| is_wanted(registry, tenant, &service));
        let Some(tenant) = tenant else { return };
        let own = self.0.entry(tenant).or_default().entry(service).or_default();
        if std::mem::replace(&mut own.day, day) != day {
            own.names_today.clear();
        }
        own.has_news = true;
        let is_valid = |(name, _): &(String, u32)| name.len() <= Limit::LABEL_VALUE_LENGTH.allowed;
        for (name, spans) in with_template.into_iter().filter(is_valid) {
            own.names.with_template.add(&name, spans);
        }
        for (name, spans) in without_template.into_iter().filter(is_valid) {
            own.names.without_template.add(&name, spans);
            if !own.has_too_many_names() {
                own.names_today.insert(xxh3_64(name.as_bytes()));
            }
        }
    }

    pub(super) fn shrink(&mut self) {
        let tenant_bytes = MAX_BYTES / self.0.len().max(1);
        for services in self.0.values_mut() {
            let max_bytes = MAX_SERVICE_BYTES.min(tenant_bytes / services.len());
            for sample in services.values_mut() {
                sample.names.shrink_to(max_bytes, &mut rand::thread_rng());
            }
        }
    }

    /// Returns the services whose samples have new span names since the last call. It also drops
    /// the samples of services that the tenant registry no longer asks for.
    pub(super) fn take_news(&mut self, registry: &TenantRegistry) -> Vec<(Tenant, String)> {
        let mut news = Vec::new();
        self.0.retain(|tenant, services| {
            services.retain(|service, _| is_wanted(registry, tenant, service));
            for (service, sample) in services.iter_mut() {
                if std::mem::take(&mut sample.has_news) {
                    news.push((tenant.clone(), service.clone()));
                }
            }
            !services.is_empty()
        });
        news
    }

    pub(super) fn get(&self, tenant: &Tenant, service: &str) -> Option<&ServiceSample> {
        self.0.get(tenant)?.get(service)
    }
}

impl ServiceSample {
    pub(super) fn has_too_many_names(&self) -> bool {
        self.names_today.len() > MAX_HONEST_NAMES
    }
}

fn is_wanted(registry: &TenantRegistry, tenant: &Tenant, service: &str) -> bool {
    registry
        .restrictions
        .get(tenant)
        .is_some_and(|restrictions| restrictions.sampled_services.contains(service))
}
