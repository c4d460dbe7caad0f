//! Errors of exports, imports and replaced shards.

use thiserror::Error;
use tributary_disk::DiskError;
use tributary_proto::ProposeError;
use tributary_wal::streams::StreamError;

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
    #[error("{path}: {reason}")]
    Damaged { path: String, reason: String },
}
