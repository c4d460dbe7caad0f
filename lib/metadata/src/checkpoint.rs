//! The content of the two Raft groups that every core has.

use bytes::Bytes;
use tributary_access::stored::Stored;
use xxhash_rust::xxh3::xxh3_64;

use crate::cluster_metadata::ClusterMetadata;
use crate::rejection::Rejection;
use crate::rule_states::RuleStates;

/// The content of a Raft group after a number of entries, the last of which is from the leader
/// `node` in `term`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub entries: u64,
    pub term: u64,
    pub node: u64,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    Metadata(Box<ClusterMetadata>),
    RuleStates(RuleStates),
}

impl Checkpoint {
    pub fn first(content: Content) -> Self {
        Checkpoint { entries: 0, term: 0, node: 0, content }
    }

    /// A hash that is the same on all replicas that have applied the same entries.
    pub fn digest(&self) -> u64 {
        xxh3_64(&self.encode())
    }
}

impl Content {
    /// Applies an encoded command. Returns `None` if this build cannot read it.
    pub fn apply(&mut self, command: &Bytes) -> Option<Result<(), Rejection>> {
        Some(match self {
            Content::Metadata(metadata) => metadata.apply(Stored::decode(command)?),
            Content::RuleStates(states) => states.apply(Stored::decode(command)?),
        })
    }

    pub fn registry_version(&self) -> Option<u64> {
        match self {
            Content::Metadata(metadata) => Some(metadata.tenant_registry.version),
            Content::RuleStates(_) => None,
        }
    }
}
