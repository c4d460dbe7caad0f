//! The types with which openraft is used, and their encoding.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::{CommittedLeaderId, LogId, Membership, StoredMembership, Vote};
use serde::{Deserialize, Serialize};
use tributary_store::{Answer, Leader, LogPosition};

use crate::adapter::runtime::Runtime;
use crate::cluster::meta::MetaAnswer;

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Proposal,
        R = Response,
        NodeId = u64,
        Node = Peer,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = Vec<u8>,
        AsyncRuntime = Runtime,
);

/// A core, as the others know it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Where it accepts links: a name or an address with a port.
    pub address: String,
    /// The name in its certificate, without `core/`.
    pub name: String,
    /// Cores in one zone may fail together.
    pub zone: String,
}

/// Cores by their ids.
pub type Peers = BTreeMap<u64, Peer>;

/// The content of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Proposal {
    Inline(Bytes),
    /// It is in the log, from which a shard reads it itself. After a restart, openraft takes all entries that are to be
    /// applied at once, and their contents would not fit into memory.
    Stored,
}

/// What a state machine answers to an entry.
#[derive(Clone, Debug, Default)]
pub(crate) enum Response {
    #[default]
    Nothing,
    /// The answer to each command.
    Shard(Vec<Answer>),
    Meta(MetaAnswer),
}

pub(crate) type Members = Membership<u64, Peer>;
pub(crate) type StoredMembers = StoredMembership<u64, Peer>;
pub(crate) type StorageError = openraft::StorageError<u64>;

pub(crate) fn log_id(leader: Leader, index: u64) -> LogId<u64> {
    LogId::new(CommittedLeaderId::new(leader.term, leader.node), index)
}

pub(crate) fn leader_of(id: &LogId<u64>) -> Leader {
    Leader { term: id.leader_id.term, node: id.leader_id.node_id }
}

/// The id of the last entry that something contains.
pub(crate) fn last_of(position: LogPosition) -> Option<LogId<u64>> {
    position.entries.checked_sub(1).map(|index| log_id(position.leader, index))
}

/// The vote of a group that has only one member. It leads in a term that no entry has, so openraft commits them with a
/// first entry of its own.
pub(crate) fn sole_vote(node: u64, last_term: u64) -> Vote<u64> {
    Vote::new_committed(last_term + 1, node)
}

/// The members of a new group: those in `voters` vote, and the others only follow.
pub(crate) fn first_members(voters: impl IntoIterator<Item = u64>, all: Peers) -> StoredMembers {
    StoredMembership::new(None, Membership::new(vec![voters.into_iter().collect()], all))
}

pub(crate) fn encode_vote(vote: &Vote<u64>) -> Bytes {
    let mut encoded = Vec::with_capacity(17);
    encoded.extend_from_slice(&vote.leader_id.term.to_le_bytes());
    encoded.extend_from_slice(&vote.leader_id.node_id.to_le_bytes());
    encoded.push(vote.committed.into());
    encoded.into()
}

pub(crate) fn decode_vote(encoded: &[u8]) -> Option<Vote<u64>> {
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
struct EncodedMembers(Option<(u64, u64, u64)>, Vec<BTreeSet<u64>>, Peers);

pub(crate) fn encode_members(stored: &StoredMembers) -> Bytes {
    let id = stored.log_id().map(|id| (id.leader_id.term, id.leader_id.node_id, id.index));
    let members = stored.membership();
    let all = members.nodes().map(|(node, peer)| (*node, peer.clone())).collect();
    let encoded = EncodedMembers(id, members.get_joint_config().clone(), all);
    serde_json::to_vec(&encoded).expect("numbers can be encoded").into()
}

pub(crate) fn decode_members(encoded: &[u8]) -> Option<StoredMembers> {
    let EncodedMembers(id, voters, all) = serde_json::from_slice(encoded).ok()?;
    let id = id.map(|(term, node, index)| log_id(Leader { term, node }, index));
    Some(StoredMembership::new(id, Membership::new(voters, all)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn votes_and_members_survive_their_encoding() {
        for vote in [Vote::new(3, u64::MAX), sole_vote(7, 8), Vote::default()] {
            assert_eq!(decode_vote(&encode_vote(&vote)), Some(vote));
        }
        assert_eq!(decode_vote(&[0; 16]), None);
        let peer = |node: u64| {
            let address = format!("core-{node}:7443");
            (node, Peer { address, name: format!("core-{node}"), zone: "a".into() })
        };
        let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
        let id = log_id(Leader { term: 2, node: 3 }, 400);
        let changing = StoredMembership::new(
            Some(id),
            Membership::new(joint, (1..=5).map(peer).collect::<Peers>()),
        );
        for members in [changing, first_members([9], [peer(9), peer(3)].into())] {
            assert_eq!(decode_members(&encode_members(&members)), Some(members));
        }
    }
}
