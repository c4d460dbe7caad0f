//! The types with which openraft is used, and their encoding.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use openraft::vote::leader_id_adv::LeaderId;
use openraft::{EmptyNode, Membership, StoredMembership};
use serde::{Deserialize, Serialize};
use tributary_metadata::is_quorum;
use tributary_store::{CommandResponse, Leader, LogPosition};
use tributary_wal::streams::MetadataKey;

use crate::adapter::supervised_runtime::SupervisedRuntime;

#[cfg(madsim)]
type Runtime = super::simulated_runtime::SimulatedRuntime;
#[cfg(not(madsim))]
type Runtime = openraft::TokioRuntime;

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Proposal,
        R = Response,
        NodeId = u64,
        Node = EmptyNode,
        AsyncRuntime = SupervisedRuntime<Runtime>,
);

/// The metadata key under which a Raft group's stream in the log stores the vote.
pub(crate) const VOTE: MetadataKey = MetadataKey(0);
/// The metadata key under which a Raft group's stream in the log stores the committed members.
pub(crate) const MEMBERS: MetadataKey = MetadataKey(1);

/// The content of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Proposal {
    Inline(Bytes),
    /// The content stays in the log, from which a shard reads it itself. After a restart, openraft
    /// takes all entries that are to be applied at once, and their contents would not fit into
    /// memory.
    Stored,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("commands")
    }
}

/// The response of a shard to each command of an entry.
pub(crate) type Response = Vec<CommandResponse>;

pub(crate) type Entry = <TypeConfig as openraft::RaftTypeConfig>::Entry;
pub(crate) type LogId = openraft::LogId<LeaderId<u64, u64>>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, u64>>;
pub(crate) type Members = Membership<u64, EmptyNode>;
pub(crate) type StoredMembers = StoredMembership<LeaderId<u64, u64>, Members>;
pub(crate) type Snapshot = openraft::Snapshot<LeaderId<u64, u64>, Members, ()>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId<u64, u64>, Members>;

pub(crate) fn log_id(leader: Leader, index: u64) -> LogId {
    LogId::new(LeaderId { term: leader.term, node_id: leader.node }, index)
}

pub(crate) fn entry_leader(id: &LogId) -> Leader {
    Leader { term: id.leader_id.term, node: id.leader_id.node_id }
}

/// The id of the last entry in front of a position.
pub(crate) fn last_log_id_before(position: LogPosition) -> Option<LogId> {
    position.entries.checked_sub(1).map(|index| log_id(position.leader, index))
}

/// The first vote of the sole member of a Raft group. openraft takes the member for a former
/// leader, and elects it at the start. The first entry of the new term commits all earlier entries.
pub(crate) fn sole_vote(node: u64, last_term: u64) -> Vote {
    Vote::new_committed(last_term + 1, node)
}

/// Builds the initial membership of a new Raft group. It has no log id, since no entry of the log
/// contains it.
pub(crate) fn first_members(voters: BTreeSet<u64>, learners: BTreeSet<u64>) -> StoredMembers {
    StoredMembership::new(None, Membership::new_with_defaults(vec![voters], learners))
}

/// Whether the cores that meet a condition are a quorum, that is, more than half of the voters;
/// during a change, of the old and of the new ones.
pub(crate) fn is_joint_quorum(members: &Members, is_met: impl Fn(u64) -> bool) -> bool {
    members.get_joint_config().iter().all(|voters| is_quorum(voters, &is_met))
}

pub(crate) fn encode_vote(vote: &Vote) -> Bytes {
    let mut encoded = Vec::with_capacity(17);
    encoded.extend_from_slice(&vote.leader_id.term.to_le_bytes());
    encoded.extend_from_slice(&vote.leader_id.node_id.to_le_bytes());
    encoded.push(vote.committed.into());
    encoded.into()
}

pub(crate) fn decode_vote(encoded: &[u8]) -> Option<Vote> {
    let (term, rest) = encoded.split_first_chunk()?;
    let (node, committed) = rest.split_first_chunk()?;
    let mut vote = Vote::new(u64::from_le_bytes(*term), u64::from_le_bytes(*node));
    vote.committed = match committed {
        [0] => false,
        [1] => true,
        _ => return None,
    };
    Some(vote)
}

/// A membership as it is stored: the entry that made it, the sets of voters, and all members.
#[derive(Serialize, Deserialize)]
struct EncodedMembers(Option<(u64, u64, u64)>, Vec<BTreeSet<u64>>, BTreeSet<u64>);

pub(crate) fn encode_members(stored: &StoredMembers) -> Bytes {
    let id = stored.log_id().map(|id| (id.leader_id.term, id.leader_id.node_id, id.index));
    let members = stored.membership();
    let nodes = members.nodes().map(|(node, _)| *node).collect();
    let encoded = EncodedMembers(id, members.get_joint_config().clone(), nodes);
    serde_json::to_vec(&encoded).expect("numbers can be encoded").into()
}

pub(crate) fn decode_members(encoded: &[u8]) -> Option<StoredMembers> {
    let EncodedMembers(id, voters, nodes) = serde_json::from_slice(encoded).ok()?;
    let id = id.map(|(term, node, index)| log_id(Leader { term, node }, index));
    Some(StoredMembership::new(id, Membership::new_with_defaults(voters, nodes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn votes_and_members_survive_their_encoding() {
        for vote in [Vote::new(3, u64::MAX), sole_vote(7, 8), Vote::new(0, 0)] {
            assert_eq!(decode_vote(&encode_vote(&vote)), Some(vote));
        }
        assert_eq!(decode_vote(&[0; 16]), None);
        let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        let id = log_id(Leader { term: 2, node: 3 }, 400);
        let changing = StoredMembership::new(
            Some(id),
            Membership::new_with_defaults(joint, (1..=5).collect::<BTreeSet<_>>()),
        );
        for members in [changing, first_members([9].into(), [3].into())] {
            assert_eq!(decode_members(&encode_members(&members)), Some(members));
        }
    }
}
