//! The unit by which cores share their slots and queues fairly, and by which rules are paused.

use tributary_model::Tenant;
use tributary_runtime::Suspect;

/// Either the built-in rules of a tenant, such as its SLOs, or its own ones. Each lane waits in
/// queues of its own, so that a tenant's own rules delay neither its SLOs nor other tenants.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    pub(crate) tenant: Tenant,
    pub(crate) is_built_in: bool,
}

impl Lane {
    pub(crate) fn built_in(tenant: &Tenant) -> Self {
        Lane { tenant: tenant.clone(), is_built_in: true }
    }

    pub(crate) fn own(tenant: &Tenant) -> Self {
        Lane { tenant: tenant.clone(), is_built_in: false }
    }

    /// The name of the lane among those of its tenant.
    pub(crate) fn name(&self) -> &'static str {
        if self.is_built_in { "slos" } else { "rules" }
    }

    pub(crate) fn named(tenant: &Tenant, name: &str) -> Option<Self> {
        [Lane::own(tenant), Lane::built_in(tenant)].into_iter().find(|lane| lane.name() == name)
    }

    /// The suspect if the work of this lane crashes the core.
    pub(crate) fn suspect(&self) -> &'static Suspect {
        Suspect::named(format!("{} {}", self.tenant, self.name()))
    }

    pub(crate) fn from_suspect(name: &str) -> Option<Self> {
        let (tenant, name) = name.rsplit_once(' ')?;
        Lane::named(&Tenant::new(tenant).ok()?, name)
    }
}
