//! The limits of each tenant's groups, as the tenant registry gives them.

use std::collections::BTreeMap;

use tributary_model::Tenant;

#[derive(Clone, Debug, Default)]
pub struct TenantLimits {
    pub by_tenant: BTreeMap<Tenant, GroupLimits>,
    /// The limits of tenants that are not in `by_tenant`.
    pub usual: GroupLimits,
    /// Whether a tenant may have only as many groups, and bytes of groups, as the table has free
    /// capacity for, so that some is left for others.
    pub is_shared: bool,
}

#[derive(Clone, Debug)]
pub struct GroupLimits {
    pub groups: usize,
    /// The number of values of one label in one service, beyond which only frequent ones are added.
    pub label_values: usize,
    /// The labels that the cores have restricted to frequent values, by service.
    pub restricted: BTreeMap<String, Vec<String>>,
}

impl TenantLimits {
    pub(super) fn for_tenant(&self, tenant: &Tenant) -> &GroupLimits {
        self.by_tenant.get(tenant).unwrap_or(&self.usual)
    }
}

impl Default for GroupLimits {
    /// Returns limits that are never reached.
    fn default() -> Self {
        GroupLimits { groups: usize::MAX, label_values: usize::MAX, restricted: BTreeMap::new() }
    }
}

#[cfg(test)]
impl TenantLimits {
    /// Returns limits that allow each tenant `groups` groups, as the setting `label_sets` does.
    pub(crate) fn with_label_sets(groups: usize) -> Self {
        let usual = GroupLimits { groups, ..GroupLimits::default() };
        TenantLimits { usual, ..TenantLimits::default() }
    }
}
