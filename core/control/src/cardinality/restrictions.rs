//! Decides from a tenant's label sets of the day which services lose which labels, and of which the
//! span names are sampled.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tributary_access::{Restrictions, TemplateMode, TenantRegistry};
use tributary_model::{LimitedLabel, Tenant};
use tributary_proto::link::{LabelSetCount, TenantCounts};

/// The number of span names on one day up to which a service gets no learned templates.
pub(crate) const MAX_HONEST_NAMES: usize = 1000;
/// The maximum number of a tenant's services whose labels are restricted, and also of those whose
/// span names are sampled.
const MAX_SERVICES: usize = 100;

pub(super) fn restrictions(
    tenant: &Tenant,
    counts: &TenantCounts,
    registry: &TenantRegistry,
) -> Restrictions {
    let limits = registry.limits(tenant);
    let mut services: Vec<_> = counts.by_service.iter().collect();
    services.sort_by_key(|(_, count)| Reverse(count.limited));
    let reached = limits.label_sets.filter(|limit| counts.limited() >= *limit);
    let share = reached.map_or(u64::MAX, |limit| fair_share(&services, limit));
    let beyond_share = services.iter().filter(|(_, count)| count.limited >= share).count();
    // With so many services, none of them is to blame.
    let is_full =
        reached.is_some() && (share <= 1 || beyond_share > MAX_SERVICES || counts.lacks_services);

    let restricted = services.iter().filter_map(|(name, count)| {
        let labels = exploding(count, count.limited >= share, limits.max_label_values());
        (!labels.is_empty()).then(|| (name.to_string(), labels))
    });
    let labels: BTreeMap<_, _> = restricted.take(MAX_SERVICES).collect();
    let sampled_services = sampled(tenant, services, registry);
    Restrictions { is_full, labels, sampled_services, ..Restrictions::default() }
}

/// The max-min fair share of a limit: small services get what they have, and the others divide the
/// rest equally. `services` has to be sorted with the largest first.
fn fair_share(services: &[(&String, &LabelSetCount)], mut limit: u64) -> u64 {
    for (larger, (_, count)) in services.iter().enumerate().rev() {
        let share = limit / (larger as u64 + 1);
        if count.limited >= share {
            return share;
        }
        limit -= count.limited;
    }
    limit
}

fn exploding(service: &LabelSetCount, is_beyond_share: bool, max_values: usize) -> Vec<String> {
    let labels = service.labels.iter().map(|(name, label)| (LimitedLabel(name), label.values()));
    let largest = if is_beyond_share { LimitedLabel::largest(labels.clone()) } else { Vec::new() };
    let is_exploding = |(label, values): &(LimitedLabel<'_>, usize)| {
        (*values >= max_values && label.has_value_limit()) || largest.contains(label)
    };
    labels.filter(is_exploding).map(|(label, _)| label.0.into()).collect()
}

fn sampled(
    tenant: &Tenant,
    mut services: Vec<(&String, &LabelSetCount)>,
    registry: &TenantRegistry,
) -> BTreeSet<String> {
    let mut sampled = BTreeSet::new();
    if registry.template_mode(tenant) == TemplateMode::Disabled {
        return sampled;
    }
    let names = |count: &LabelSetCount| count.values(LimitedLabel::SPAN_NAME.0);
    services.sort_by_key(|(_, count)| Reverse(names(count)));
    let with_many = services.iter().filter(|(_, count)| names(count) > MAX_HONEST_NAMES);
    let learning = registry.services_with_templates(tenant).filter(|(_, own)| own.has_learned());
    // Under a low limit, only the edges see how many names a service has.
    let with_hidden = services.iter().filter(|(_, count)| count.overflowed > 0);
    let candidates = with_many
        .map(|(name, _)| *name)
        .chain(learning.map(|(name, _)| name))
        .chain(with_hidden.map(|(name, _)| *name));
    for name in candidates {
        if sampled.len() < MAX_SERVICES {
            sampled.insert(name.clone());
        }
    }
    sampled
}

#[cfg(test)]
mod tests {
    use tributary_access::{Limits, TenantSpec};
    use tributary_proto::link::CountRow;

    use super::*;

    /// Each service has the given numbers of names and versions, and as many label sets as values.
    fn restricted(label_sets: Option<u64>, services: &[(u32, u32)]) -> Restrictions {
        let label_set = LabelSetCount { limited: 1, ..LabelSetCount::default() };
        let mut counts = TenantCounts::default();
        for (service, (names, versions)) in services.iter().enumerate() {
            for at in 0..*names.max(versions) {
                let labels = [(LimitedLabel::SPAN_NAME.0, at % names), ("version", at % versions)];
                counts.add_one(CountRow::Service(&service.to_string()), &label_set, &labels);
                counts.add_one(CountRow::Total, &label_set, &[]);
            }
        }
        let spec = TenantSpec {
            limits: Limits { label_sets, ..Limits::default() },
            ..TenantSpec::default()
        };
        let tenants = [(Tenant::default(), spec)].into();
        restrictions(&Tenant::default(), &counts, &TenantRegistry { tenants, ..Default::default() })
    }

    #[test]
    fn without_a_limit_of_groups_only_labels_with_very_many_values_are_restricted() {
        let found = restricted(None, &[(1000, 2), (1001, 2), (2000, 2), (50, 2000)]);
        assert_eq!(format!("{:?}", found.labels), r#"{"2": ["span name"], "3": ["version"]}"#);
        assert_eq!(found.sampled_services.into_iter().collect::<Vec<_>>(), ["1", "2"]);
    }

    #[test]
    fn at_the_limit_only_the_services_beyond_their_share_are_restricted() {
        let services = [(10, 1), (10, 1), (300, 1), (5, 1900)];
        assert_eq!(restricted(Some(2221), &services), Restrictions::default());
        let found = restricted(Some(1000), &services);
        assert_eq!(format!("{:?}", found.labels), r#"{"3": ["version"]}"#);
        assert!(!found.is_full);
    }

    #[test]
    fn a_tenant_with_very_many_equal_services_is_full() {
        assert!(restricted(Some(1000), &[(5, 1); 200]).is_full);
        assert!(restricted(Some(10), &[(1, 1); 10]).is_full);
    }
}
