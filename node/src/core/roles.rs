//! The commands that run a core, as lists of roles.

/// Something that a process does besides storing shards and serving queries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The core has a link, over which edges and other cores join it. Operators change its settings
    /// with `tributary ctl`.
    Peer,
    /// The core's built-in edges are the edges of the cluster, and are listed as such.
    Edge,
    /// The core loads the rule files that its configuration names, and again on SIGHUP.
    RuleLoader,
}

#[derive(Clone, Copy)]
pub struct Profile {
    pub(super) command: &'static str,
    roles: &'static [Role],
    /// The number of shards of a new cluster, unless the configuration sets it.
    pub(super) shards: u16,
}

pub const CORE: Profile = Profile { command: "core", roles: &[Role::Peer], shards: 64 };
pub const DEV: Profile =
    Profile { command: "dev", roles: &[Role::Edge, Role::RuleLoader], shards: 16 };

impl Profile {
    pub(super) fn has(self, role: Role) -> bool {
        self.roles.contains(&role)
    }
}
