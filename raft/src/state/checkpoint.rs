//! The content of the two Raft groups that every core has.

use bytes::Bytes;
use tributary_access::stored::Stored;
use tributary_store::{Leader, LogPosition};

use crate::state::cluster_metadata::ClusterMetadata;
use crate::state::refusal::Refusal;
use crate::state::rule_states::RuleStates;

/// The content of a Raft group after a number of entries, the last of which is from the leader `node` in `term`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) entries: u64,
    pub(crate) term: u64,
    pub(crate) node: u64,
    pub(crate) content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Metadata(Box<ClusterMetadata>),
    RuleStates(RuleStates),
}

impl Checkpoint {
    pub(crate) fn first(content: Content) -> Self {
        Checkpoint { entries: 0, term: 0, node: 0, content }
    }

    pub(crate) fn position(&self) -> LogPosition {
        LogPosition { entries: self.entries, leader: Leader { term: self.term, node: self.node } }
    }
}

impl Content {
    /// Applies an encoded command. Returns `None` if this build cannot read it.
    pub(crate) fn apply(&mut self, command: &Bytes) -> Option<Result<(), Refusal>> {
        Some(match self {
            Content::Metadata(metadata) => metadata.apply(Stored::decode(command)?),
            Content::RuleStates(states) => states.apply(Stored::decode(command)?),
        })
    }

    pub(crate) fn registry_version(&self) -> Option<u64> {
        match self {
            Content::Metadata(metadata) => Some(metadata.tenant_registry.version),
            Content::RuleStates(_) => None,
        }
    }
}
