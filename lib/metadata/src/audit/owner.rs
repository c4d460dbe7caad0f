//! On whose share of the audit log a record counts.

use tributary_model::Tenant;

/// The owner of a section of the audit log. A new record evicts only those of the same section.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AuditOwner {
    Operators,
    /// The section for the deletes of series by operators. It is separate because a tenant must not
    /// evict these records, and a read-only operator not those of full operators.
    DeletesOfOperators,
    Nodes,
    Tenant(Tenant),
    /// The section that is shared by the tenants that were deleted, and those that only a proxy
    /// knows.
    OtherTenants,
}

impl AuditOwner {
    /// The name under which the section is stored. It cannot clash with that of a tenant, since no
    /// tenant's name has parentheses.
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
