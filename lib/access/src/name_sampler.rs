//! The sample of span names that the edges of a process have collected since their last report.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tributary_model::Tenant;
use tributary_proto::link::{SampledNames, ShareNames};
use tributary_span_names::ServiceNameSample;

/// The maximum size of a report of span names. It is divided equally among tenants, and then among
/// their services.
const MAX_REPORT_BYTES: usize = 512 << 10;
const MAX_SERVICE_BYTES: usize = 256 << 10;
/// The shortest interval between two reports of sampled span names to the cores. The interval is a
/// tenth of the time since the tenant registry last changed, so reports become rare once the cores
/// learn nothing new.
pub(crate) const MIN_PAUSE: Duration = Duration::from_secs(10);
/// The longest interval between two reports of sampled span names to the cores.
pub(crate) const MAX_PAUSE: Duration = Duration::from_secs(120);

#[derive(Default)]
pub struct NameSampler(Mutex<BTreeMap<Tenant, BTreeMap<String, ServiceNameSample>>>);

impl NameSampler {
    pub fn offer(
        &self,
        tenant: &Tenant,
        service: &str,
        name: &str,
        has_template: bool,
        spans: u32,
    ) {
        let mut by_tenant = self.0.lock();
        let tenants = by_tenant.len();
        let services = by_tenant.entry(tenant.clone()).or_default();
        let max_bytes = share_bytes(tenants, services.len()) / 2;
        let samples = services.entry(service.into()).or_default();
        let sample =
            if has_template { &mut samples.with_template } else { &mut samples.without_template };
        sample.offer(name, spans, max_bytes, &mut rand::thread_rng());
    }

    pub(crate) fn take(&self) -> ShareNames {
        let by_tenant = std::mem::take(&mut *self.0.lock());
        let tenants = by_tenant.len();
        let mut samples = Vec::new();
        for (tenant, services) in by_tenant {
            let max_bytes = share_bytes(tenants, services.len());
            for (service, mut sample) in services {
                sample.shrink_to(max_bytes, &mut rand::thread_rng());
                samples.push(SampledNames {
                    tenant: tenant.to_string(),
                    service,
                    with_template: sample.with_template.spans().clone(),
                    without_template: sample.without_template.spans().clone(),
                });
            }
        }
        samples.retain(|sample| sample.with_template.len() + sample.without_template.len() > 0);
        ShareNames { samples }
    }
}

fn share_bytes(tenants: usize, services: usize) -> usize {
    MAX_SERVICE_BYTES.min(MAX_REPORT_BYTES / tenants.max(1) / services.max(1))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    #[test]
    fn a_tenant_with_many_services_leaves_capacity_for_another() {
        let sampler = NameSampler::default();
        let [noisy, quiet] = ["noisy", "quiet"].map(|name| Tenant::new(name).unwrap());
        for number in 0..20_000 {
            sampler.offer(&noisy, &(number / 1000).to_string(), &format!("{number:500}"), false, 1);
            sampler.offer(&quiet, "cart", &(number % 1000).to_string(), false, 1);
        }
        let report = sampler.take();
        assert!(report.encoded_len() <= MAX_REPORT_BYTES / 2);
        assert_eq!(report.samples.last().unwrap().without_template.len(), 1000);
        assert_eq!(sampler.take().samples, []);
    }
}
