//! Why a request to a Raft group, or to another core, has failed.

use std::error::Error;

use thiserror::Error;
use tokio::task::JoinError;
use tributary_disk::DiskError;
use tributary_link::LinkError;
use tributary_metadata::{RaftGroupId, Rejection, id_text};
use tributary_model::codec::DecodeError;
use tributary_wal::streams::StreamError;

/// Why a request to a Raft group or to another core has failed. The request may or may not have
/// taken effect, and can be repeated.
#[derive(Debug, Error)]
pub enum ReplicationError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] StreamError),
    /// An error of openraft.
    #[error(transparent)]
    Raft(Box<dyn Error + Send + Sync>),
    #[error("{0}")]
    Task(JoinError),
    #[error("the core is stopping")]
    Stopping,

    #[error(transparent)]
    Refused(#[from] Rejection),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the request lacks the sender's vote")]
    MissingVote,
    #[error("the entries are malformed")]
    MalformedEntries,
    #[error("it belongs to another cluster, {0}")]
    OtherCluster(String),
    #[error("the core {} is unknown", id_text(*.0))]
    UnknownCore(u64),
    #[error("there is no {0}")]
    UnknownRaftGroup(RaftGroupId),

    #[error("no replica of {0} runs on this core")]
    NoReplica(RaftGroupId),
    #[error("{0} was rebuilt")]
    Rebuilt(RaftGroupId),
    #[error("{0} has failed, or is being rebuilt")]
    Closed(RaftGroupId),
    #[error("this core is lagging behind the others")]
    Lagging,
    #[error(
        "the entry cannot be written to the disk in time: if the disk is full, free some space first, and otherwise see the log"
    )]
    SlowDisk,
    #[error("the clocks of most cores do not agree: 'tributary ctl status' shows them")]
    ClocksDisagree,
    /// The query engine cannot answer a read of shards, for this reason.
    #[error("{0}")]
    Read(String),

    #[error("no leader is known")]
    UnknownLeader,
    #[error("it has no leader that a quorum follows: see 'tributary ctl status'")]
    NoLeader,
    #[error("the successor is too slow")]
    SlowSuccessor,
    #[error("the successor was not elected")]
    SuccessorNotElected,
}

impl ReplicationError {
    pub(crate) fn raft(error: impl Error + Send + Sync + 'static) -> Self {
        ReplicationError::Raft(Box::new(error))
    }
}
