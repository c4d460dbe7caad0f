//! The nodes that may take part in the cluster, and the tokens by which new ones join.
//!
//! A node is known by the hash of its public key, in hexadecimal digits. Of a token, only the hash
//! is stored.

use std::collections::{BTreeMap, BTreeSet};

use tributary_access::Fingerprint;
use tributary_model::{EdgeScope, Tenant};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::PeerName;

/// How long the public key of a removed edge is remembered. No certificate for the link lives as
/// long.
const REMEMBER_ENDED: Millis = Millis::from_days(32);
/// The time for which an expired token is remembered, so that a joining node learns why it is
/// rejected.
const REMEMBER_EXPIRED: Millis = Millis::from_days(7);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registrations {
    pub tokens: BTreeMap<Fingerprint, Token>,

    pub nodes: BTreeMap<PeerName, Registration>,
    /// The public keys of removed edges, whose certificates may still be valid, each with the time
    /// of the removal.
    pub ended: BTreeMap<String, Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Token {
    pub is_for_cores: bool,
    /// The name that the joining node gets, without `core/` or `edge/`. Only a token with a name
    /// can replace an earlier node.
    pub name: Option<String>,
    /// The region of an edge, which may be [`Token::ANY_REGION`], or the zone of a core.
    pub location: String,
    pub hosts: Vec<String>,
    pub uses_left: u32,
    pub expires: Timestamp,
    /// The limits on what the edges that join with this token may send, not including their region.
    /// Tokens of format level 1 have none.
    pub scope: Option<EdgeScope>,
}

impl Token {
    /// The value of `location` for a token that is valid in any region. Each edge that joins with
    /// it names its own region and hosts.
    pub const ANY_REGION: &str = "*";

    /// The id by which operators name the token with this hash.
    pub fn id(fingerprint: &Fingerprint) -> String {
        format!("{:.12}", fingerprint.to_string())
    }

    pub fn is_for_any_region(&self) -> bool {
        self.location == Self::ANY_REGION
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registration {
    pub key: String,
    pub location: String,
    pub hosts: Vec<String>,
    /// The CA that the node has confirmed since the last rotation began.
    pub ca: Option<Fingerprint>,
    /// What the edge may send. Without a scope it may send anything, as at format level 1.
    pub scope: Option<EdgeScope>,
}

/// The details that a joining node provides about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applicant {
    pub token: Fingerprint,
    pub key: String,
    pub is_core: bool,
    /// The name that the node asks for. It is a valid name without `core/` or `edge/`, and short
    /// enough for a suffix to be added.
    pub wanted_name: String,
    pub now: Timestamp,
    /// The region that an edge asks for. It counts only if the token is for any region.
    pub region: String,
    /// The host names that an edge asks for. They count only if the token is for any region.
    pub hosts: Vec<String>,
}

/// Why a node cannot join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinRejection {
    #[error("the token {fault}: make a new one with 'tributary ctl {} token'", if *is_core { "core" } else { "edge" })]
    Token { fault: TokenFault, is_core: bool },
    #[error("the name is taken: start the node with an empty data folder")]
    NameTaken,
    #[error(
        "this node was removed from its cluster, or its registration has expired: switch it off, or start it with an empty data folder and a new token"
    )]
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenFault {
    #[error("is unknown or was revoked")]
    Unknown,
    #[error("is for the other role")]
    OtherRole,
    #[error("has expired")]
    Expired,
    #[error("is used up")]
    UsedUp,
}

impl Registrations {
    /// The name and the registration of the node with this public key.
    pub fn for_key(&self, key: &str) -> Option<(&PeerName, &Registration)> {
        self.nodes.iter().find(|(_, node)| node.key == key)
    }

    pub fn scope_of(&self, node: &PeerName) -> Option<&EdgeScope> {
        self.nodes.get(node)?.scope.as_ref()
    }

    /// The tenants to which an edge is restricted, or `None` if it may write for all.
    pub fn tenants_of(&self, node: &PeerName) -> Option<&BTreeSet<Tenant>> {
        self.scope_of(node)?.tenants.as_ref()
    }

    /// Returns the name that an applicant would get, and its token.
    pub fn admit(&self, applicant: &Applicant) -> Result<(PeerName, &Token), JoinRejection> {
        let Applicant { key, is_core, wanted_name, now, .. } = applicant;
        let refusal = |fault| Err(JoinRejection::Token { fault, is_core: *is_core });
        let token = match self.tokens.get(&applicant.token) {
            None => return refusal(TokenFault::Unknown),
            Some(token) if token.is_for_cores != *is_core => return refusal(TokenFault::OtherRole),
            Some(token) if token.expires <= *now => return refusal(TokenFault::Expired),
            Some(token) if token.uses_left == 0 => return refusal(TokenFault::UsedUp),
            Some(token) => token,
        };
        let with_role = if *is_core { PeerName::Core } else { PeerName::Edge };
        if let Some(name) = &token.name {
            return Ok((with_role(name.clone()), token));
        }
        let names = [wanted_name.clone(), format!("{wanted_name}-{key:.8}")].map(with_role);
        let free = names.into_iter().find(|name| !self.nodes.contains_key(name));
        Ok((free.ok_or(JoinRejection::NameTaken)?, token))
    }

    /// Adds a token, and forgets those that have expired long ago. A known token stays as it is: a
    /// repeated command must not give back the uses that were taken meanwhile.
    pub(crate) fn add_token(&mut self, fingerprint: Fingerprint, token: Token, now: Timestamp) {
        self.tokens.retain(|_, token| token.expires > now - REMEMBER_EXPIRED);
        self.tokens.entry(fingerprint).or_insert(token);
    }

    /// Uses the token, and returns the new node with its name.
    pub(crate) fn use_token(
        &mut self,
        applicant: &Applicant,
    ) -> Result<(PeerName, Registration), JoinRejection> {
        let (name, token) = self.admit(applicant)?;
        let (location, hosts) = if token.is_for_any_region() {
            (&applicant.region, &applicant.hosts)
        } else {
            (&token.location, &token.hosts)
        };
        let mut scope = token.scope.clone();
        if let Some(scope) = &mut scope
            && !location.is_empty()
        {
            scope.labels.insert(EdgeScope::REGION.into(), location.clone());
        }
        let node = Registration {
            key: applicant.key.clone(),
            location: location.clone(),
            hosts: hosts.clone(),
            ca: None,
            scope,
        };
        self.tokens.entry(applicant.token).and_modify(|token| token.uses_left -= 1);
        Ok((name, node))
    }

    /// Removes a tenant from all scopes, so that a new one with its name is in none.
    pub(crate) fn remove_tenant(&mut self, tenant: &Tenant) {
        let node_scopes = self.nodes.values_mut().map(|node| &mut node.scope);
        let scopes = node_scopes.chain(self.tokens.values_mut().map(|token| &mut token.scope));
        for tenants in scopes.flatten().filter_map(|scope| scope.tenants.as_mut()) {
            tenants.remove(tenant);
        }
    }

    pub(crate) fn end_edge(&mut self, key: String, now: Timestamp) {
        self.ended.retain(|_, ended| *ended > now - REMEMBER_ENDED);
        self.ended.insert(key, now);
    }
}
