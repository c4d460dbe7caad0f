//! The numbers of the Raft groups.

use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_proto::ShardId;

/// The number of a Raft group: that of its shard, or [`METADATA`](Self::METADATA).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RaftGroupId(pub(crate) u32);

impl RaftGroupId {
    /// The Raft group of the cluster metadata. No shard has this number.
    pub(crate) const METADATA: Self = RaftGroupId(0xffff);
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
            RaftGroupId(shard) => write!(f, "shard {shard}"),
        }
    }
}
