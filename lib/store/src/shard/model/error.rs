//! Errors that keep a shard from applying commands or writing rows.

use std::any::Any;

use thiserror::Error;
use tributary_disk::{DiskError, ErrorKind};
use tributary_runtime::TaskFailure;
use tributary_wal::streams::StreamError;

use crate::family::Damaged;
use crate::log_position::EntryId;

#[derive(Debug, Error)]
pub(crate) enum ShardError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Log(#[from] StreamError),
    #[error(
        "{bytes} bytes wait for a checkpoint, and the last one failed: check the disk for errors and free space"
    )]
    HeadIsFull { bytes: usize },
    #[error("the shard's data was replaced meanwhile")]
    Replaced,
    #[error("a row or a log entry is damaged: {0}")]
    Damaged(#[from] Damaged),
    /// A panic or another bug. The shard's state in memory may be half changed.
    #[error("{reason}; please report this bug")]
    Bug {
        /// The entry that was being applied, if any.
        entry: Option<EntryId>,
        reason: String,
    },
}

impl ShardError {
    /// Records a panic that was caught in `task`, and that stops only this shard.
    pub(crate) fn from_panic(
        task: &'static str,
        entry: Option<EntryId>,
        panic: &(dyn Any + Send),
    ) -> Self {
        ShardError::Bug { entry, reason: TaskFailure::from_panic(task, panic).to_string() }
    }

    pub(crate) fn is_damage(&self) -> bool {
        self.damage("").is_some()
    }

    /// Returns the damage that this error reports, if any. `dir` is the shard's folder.
    pub(crate) fn damage(&self, dir: &str) -> Option<DiskError> {
        match self {
            ShardError::Disk(error) if error.kind == ErrorKind::Corrupt => Some(error.clone()),
            ShardError::Damaged(damage) => {
                Some(DiskError::new(ErrorKind::Corrupt, dir, "read rows", damage))
            }
            ShardError::Bug { entry, .. } => {
                let doing = if entry.is_some() { "apply an entry" } else { "write rows" };
                Some(DiskError::new(ErrorKind::Corrupt, dir, doing, self))
            }
            _ => None,
        }
    }
}
