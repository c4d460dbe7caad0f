//! Why a local copy has stopped.

use thiserror::Error;
use tributary_runtime::TaskFailure;

use crate::error::CoreError;

#[derive(Debug, Error)]
pub(super) enum CopyError {
    #[error("its folder cannot be opened: {0}")]
    Open(String),
    #[error(transparent)]
    Core(#[from] CoreError),
    #[error(transparent)]
    Task(#[from] TaskFailure),
    #[error("its shard has failed: {0}")]
    Shard(String),
    #[error("its rules or settings cannot be changed: {0}")]
    Change(String),
    #[error("the disk is nearly full, and the data for the cores comes first: free some space")]
    DiskNearlyFull,
    #[error("the edge needs the memory for its clients: raise the setting memory")]
    ShortOfMemory,
    #[error("it has outgrown local_copy.max_size: raise that, or lower local_copy.retention")]
    TooLarge,
    #[error("it has missed deletes that the cores no longer know")]
    MissedDeletes,
}

impl CopyError {
    pub(super) fn shard(error: impl ToString) -> Self {
        CopyError::Shard(error.to_string())
    }

    pub(super) fn change(error: impl ToString) -> Self {
        CopyError::Change(error.to_string())
    }

    pub(super) fn needs_new_copy(&self) -> bool {
        matches!(self, CopyError::DiskNearlyFull | CopyError::TooLarge | CopyError::MissedDeletes)
    }
}
