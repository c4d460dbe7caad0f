//! On whose share of the audit log a record counts.

use tributary_model::Tenant;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditOwner {
    Operators,
    /// A tenant must not evict these records, and a read-only operator not those of full operators.
    DeletesOfOperators,
    Nodes,
    Tenant(Tenant),
    /// The tenants that were deleted, or that only a proxy knows, share this section.
    OtherTenants,
}

impl AuditOwner {
    /// The stored form. No tenant's name has parentheses.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Operators => "(operators)",
            Self::DeletesOfOperators => "(deletes of operators)",
            Self::Nodes => "(nodes)",
            Self::Tenant(tenant) => tenant.as_str(),
            Self::OtherTenants => "(other tenants)",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Operators, Self::DeletesOfOperators, Self::Nodes, Self::OtherTenants]
            .into_iter()
            .find(|owner| owner.name() == name)
            .or_else(|| Tenant::new(name).ok().map(Self::Tenant))
    }
}
