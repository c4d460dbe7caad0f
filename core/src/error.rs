//! Why a core cannot start, or has ended.

use thiserror::Error;
use tributary_backup::BackupError;
use tributary_control::ControlError;
use tributary_disk::DiskError;
use tributary_edge::EdgeError;
use tributary_identity::CredentialsError;
use tributary_raft::MembershipError;
use tributary_runtime::TaskFailure;

#[derive(Debug, Error)]
pub enum CoreError {
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the cluster metadata or the state of the rules is damaged: see the log, and docs/guides/backup.md"
    )]
    DamagedMetadata,
    #[error("cannot restore the shards")]
    Restore(#[from] BackupError),
    #[error("cannot open the edge of this core")]
    Edge(#[from] EdgeError),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Task(#[from] TaskFailure),
}
