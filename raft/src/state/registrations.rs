//! The nodes that may take part in the cluster, and the tokens by which new ones join.
//!
//! A node is known by the hash of its public key, in hexadecimal digits. Of a token, only the hash is stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_access::Fingerprint;
use tributary_proto::DAY_MS;

/// How long the public key of a removed edge is remembered. No certificate for the link lives as long.
const REMEMBER_ENDED_MS: i64 = 32 * DAY_MS;
/// How long a token that has expired is remembered, so that an applicant is told why it is refused.
const REMEMBER_EXPIRED_MS: i64 = 7 * DAY_MS;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registrations {
    pub tokens: BTreeMap<Fingerprint, Token>,
    /// The nodes by their names, such as `edge/eu-1`.
    pub nodes: BTreeMap<String, Registration>,
    /// The public keys of removed edges, whose certificates may still be valid, each with the time of the removal.
    pub(crate) ended: BTreeMap<String, i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub is_for_cores: bool,
    /// The name of the node without its role. Only a token with a name can replace an earlier node.
    pub name: Option<String>,
    /// The region of an edge, or the zone of a core.
    pub location: String,
    pub hosts: Vec<String>,
    pub uses_left: u32,
    pub expires_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub key: String,
    pub location: String,
    pub hosts: Vec<String>,
}

/// What a new node says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applicant {
    pub token: Fingerprint,
    pub key: String,
    pub is_core: bool,
    /// A valid name without a role, with room for a suffix.
    pub wanted_name: String,
    pub now_ms: i64,
}

impl Registrations {
    /// The name and the registration of the node with this public key.
    pub fn of_key(&self, key: &str) -> Option<(&String, &Registration)> {
        self.nodes.iter().find(|(_, node)| node.key == key)
    }

    /// Returns the name that an applicant would get, and its token. The error says why it is refused.
    pub fn admit(&self, applicant: &Applicant) -> Result<(String, &Token), String> {
        let role = if applicant.is_core { "core" } else { "edge" };
        let refusal = |fault: &str| {
            Err(format!("the token {fault}: make a new one with 'tributary ctl {role} token'"))
        };
        let token = match self.tokens.get(&applicant.token) {
            None => return refusal("is unknown or was revoked"),
            Some(token) if token.is_for_cores != applicant.is_core => {
                return refusal("is for the other role");
            }
            Some(token) if token.expires_ms <= applicant.now_ms => return refusal("has expired"),
            Some(token) if token.uses_left == 0 => return refusal("is used up"),
            Some(token) => token,
        };
        if let Some(name) = &token.name {
            return Ok((format!("{role}/{name}"), token));
        }
        let wanted = format!("{role}/{}", applicant.wanted_name);
        let with_suffix = format!("{wanted}-{:.8}", applicant.key);
        let free = [wanted, with_suffix].into_iter().find(|name| !self.nodes.contains_key(name));
        Ok((free.ok_or("the name is taken: start the node with an empty data folder")?, token))
    }

    /// A repeated command must not give back the uses that were taken meanwhile.
    pub(crate) fn add_token(&mut self, fingerprint: Fingerprint, token: Token, now_ms: i64) {
        self.tokens.retain(|_, token| token.expires_ms > now_ms - REMEMBER_EXPIRED_MS);
        self.tokens.entry(fingerprint).or_insert(token);
    }

    /// Uses the token, and returns the new node with its name.
    pub(crate) fn use_token(
        &mut self,
        applicant: &Applicant,
    ) -> Result<(String, Registration), String> {
        let (name, Token { location, hosts, .. }) = self.admit(applicant)?;
        let node = Registration {
            key: applicant.key.clone(),
            location: location.clone(),
            hosts: hosts.clone(),
        };
        self.tokens.entry(applicant.token).and_modify(|token| token.uses_left -= 1);
        Ok((name, node))
    }

    pub(crate) fn end_edge(&mut self, key: String, now_ms: i64) {
        self.ended.retain(|_, ended_ms| *ended_ms > now_ms - REMEMBER_ENDED_MS);
        self.ended.insert(key, now_ms);
    }
}
