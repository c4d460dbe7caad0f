//! Errors of exports, imports and replaced shards.

use thiserror::Error;
use tributary_journal::disk::DiskError;
use tributary_journal::log::streams::StreamError;
use tributary_proto::{ProposeError, ShardId};

#[derive(Debug, Error)]
pub enum ExportError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] StreamError),
    #[error(transparent)]
    Shard(#[from] ProposeError),
    #[error("{name:?} is not a valid name of an export: use up to 64 letters, digits, '-' and '_'")]
    BadName { name: String },
    #[error("an export {name:?} exists already: release it, or use another name")]
    NameInUse { name: String },
    #[error("there is no export {name:?}")]
    Unknown { name: String },
    #[error("{path}: {reason}: use another copy of the export, or make a new one")]
    Damaged { path: String, reason: String },
    #[error("the export does not contain shard {shard}")]
    Absent { shard: ShardId },
    #[error(
        "the export is from a store with {found} shards, and this one has {shards}: import it into a store with {found} shards"
    )]
    OtherCount { found: u16, shards: u16 },
    #[error(
        "shard {shard} already contains data ({entries} log entries): import into an empty store, or drop the shard first"
    )]
    NotEmpty { shard: ShardId, entries: u64 },
    #[error(
        "shard {shard} has not failed, so it was not replaced: use force=true to replace it anyway"
    )]
    NotFailed { shard: ShardId },
    #[error(
        "shard {shard} cannot be read at the moment, but its data may be intact, so it was not replaced: repair its disk, or use force=true to replace it anyway: {reason}"
    )]
    MayBeIntact { shard: ShardId, reason: String },
    #[error(
        "shard {shard} has replicas on other cores, which would not follow: only a cluster of one core can replace its data"
    )]
    HasReplicas { shard: ShardId },
}

impl ExportError {
    /// Whether the same call may succeed later without any repair.
    pub fn is_retryable(&self) -> bool {
        match self {
            ExportError::Disk(error) => error.is_retryable(),
            ExportError::Log(error) => error.is_retryable(),
            ExportError::Shard(error) => error.is_retryable(),
            _ => false,
        }
    }
}
