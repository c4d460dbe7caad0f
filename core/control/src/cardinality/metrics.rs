//! The metrics about tenants' limits and label sets.

use tributary_access::TenantRegistry;
use tributary_model::{Limit, LimitedLabel, Naming, Tenant};
use tributary_proto::link::{LabelSetCount, TenantCounts};
use tributary_runtime::{Metric, metric_specs};

use super::Counts;

metric_specs! {
    /// Label sets that have had spans today. Only on the leader of the cluster metadata.
    Gauge "tributary_tenant_label_sets" ["tenant"] => GROUPS;
    /// The tenant's limits. Only on the leader of the cluster metadata.
    Gauge "tributary_tenant_limit" ["tenant", "limit"] => LIMIT;
    /// The used share of the limit `label_values` or `label_sets`, if it is at least a half. For
    /// `label_sets`, the service is the largest one. Only on the leader of the cluster metadata.
    Gauge "tributary_tenant_cardinality_ratio" ["tenant", "limit", "service", "label"] => RATIO;
}

const MIN_RATIO: f64 = 0.5;
const MAX_RATIOS_OF_TENANT: usize = 20;

pub(super) fn collect(counts: &Counts, registry: &TenantRegistry, naming: &Naming) -> Vec<Metric> {
    let mut metrics = Vec::new();
    for (tenant, spec) in &registry.tenants {
        let limits = spec.limits.by_name();
        metrics.extend(
            limits.map(|(name, limit)| LIMIT.with_value(&[tenant.as_str(), name], limit as f64)),
        );
    }
    for (name, counts) in counts {
        let Ok(tenant) = Tenant::new(name) else { continue };
        metrics.push(GROUPS.with_value(&[name], counts.limited() as f64));
        let mut ratios = ratios(&tenant, counts, registry);
        ratios.retain(|ratio| ratio.used >= MIN_RATIO);
        ratios.sort_by(|a, b| b.used.total_cmp(&a.used));
        for Ratio { limit, service, label, used } in ratios.into_iter().take(MAX_RATIOS_OF_TENANT) {
            metrics.push(
                RATIO.with_value(&[name, limit, service, &naming.label(label.field())], used),
            );
        }
    }
    metrics
}

struct Ratio<'a> {
    limit: &'static str,
    service: &'a str,
    label: LimitedLabel<'a>,
    used: f64,
}

fn ratios<'a>(
    tenant: &Tenant,
    counts: &'a TenantCounts,
    registry: &TenantRegistry,
) -> Vec<Ratio<'a>> {
    let limits = registry.limits(tenant);
    let values_ratio = |(service, count): (&'a String, &'a LabelSetCount)| {
        let labels = count.labels.keys().map(|name| LimitedLabel(name));
        let label = labels
            .filter(|label| label.has_value_limit())
            .max_by_key(|label| count.values(label.0))?;
        let used = count.values(label.0) as f64 / limits.max_label_values() as f64;
        Some(Ratio { limit: Limit::LABEL_VALUES.name, service, label, used })
    };
    let label_sets_ratio = limits.label_sets.and_then(|limit| {
        let largest = counts.by_service.iter().max_by_key(|(_, count)| count.limited)?;
        let used = counts.limited() as f64 / limit as f64;
        Some(Ratio { limit: "label_sets", used, ..values_ratio(largest)? })
    });
    counts.by_service.iter().filter_map(values_ratio).chain(label_sets_ratio).collect()
}
