//! The cluster's record of an API key. The key itself is stored nowhere.

use std::collections::BTreeSet;

use tributary_model::Tenant;
use tributary_time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The name by which operators list and revoke the API key.
    pub name: String,
    pub role: Role,
    pub created: Timestamp,
    pub expires: Option<Timestamp>,
}

/// A user or a client certificate that a port has authenticated. It stands in for an API key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The name in the audit log, such as `user:name@example.com`.
    pub name: String,
    pub roles: Vec<Role>,
    pub expires: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// The API key gives access to the data of these tenants.
    Tenants { tenants: BTreeSet<Tenant>, scopes: BTreeSet<Scope> },
    /// The API key gives access to the cluster's administration. The only data that it can read is
    /// that of the tenant `system`.
    Operator { is_read_only: bool },
}

impl Role {
    pub fn is_operator(&self) -> bool {
        matches!(self, Role::Operator { .. })
    }
}

/// The operations that an API key may perform on the data of its tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Write,
    Read,
    Delete,
    /// Read and change the rule files and the SLOs.
    Rules,
}

impl Scope {
    pub const ALL: [Scope; 4] = [Scope::Write, Scope::Read, Scope::Delete, Scope::Rules];

    pub fn named(word: &str) -> Option<Scope> {
        Scope::ALL.into_iter().find(|scope| scope.word() == word)
    }

    pub fn word(self) -> &'static str {
        match self {
            Scope::Write => "write",
            Scope::Read => "read",
            Scope::Delete => "delete",
            Scope::Rules => "rules",
        }
    }
}
