//! The numbers of the Raft groups.

use std::fmt;

use tributary_proto::ShardId;

/// The number of a Raft group: that of its shard, or one of [`ON_ALL_CORES`](Self::ON_ALL_CORES).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RaftGroupId(pub u32);

impl RaftGroupId {
    /// The Raft group of the cluster metadata. No shard has this number.
    pub const METADATA: Self = RaftGroupId(0xffff);
    /// The Raft group of the states of rules.
    pub const RULE_STATES: Self = RaftGroupId(0xfffe);
    /// The Raft groups of which every core has a replica.
    pub const ON_ALL_CORES: [Self; 2] = [Self::RULE_STATES, Self::METADATA];

    /// The number as a `u16`, by which the membership keys its timelines and rebuilds. No shard has
    /// the numbers of the two other Raft groups.
    pub fn number(self) -> u16 {
        self.0 as u16
    }

    pub fn is_shard(self) -> bool {
        !Self::ON_ALL_CORES.contains(&self)
    }
}

impl From<ShardId> for RaftGroupId {
    fn from(shard: ShardId) -> Self {
        RaftGroupId(shard.0.into())
    }
}

impl fmt::Display for RaftGroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::METADATA => f.write_str("the cluster metadata"),
            Self::RULE_STATES => f.write_str("the state of the rules"),
            RaftGroupId(shard) => write!(f, "shard {shard}"),
        }
    }
}
