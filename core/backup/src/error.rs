//! Why an upload or a restore fails. Each message says what to do.

use thiserror::Error;
use tributary_disk::DiskError;
use tributary_proto::ProposeError;
use tributary_proto::link::UnfitBuild;
use tributary_raft::ChangeError;
use tributary_store::export::ExportError;

use crate::gap::Gap;

pub(crate) type Result<T> = std::result::Result<T, BackupError>;

#[derive(Debug, Error)]
pub enum BackupError {
    #[error(
        "a request to the bucket has failed: check that the bucket exists, and its URL and credentials. {0}"
    )]
    Bucket(object_store::Error),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Store(#[from] ExportError),
    #[error(transparent)]
    Shard(#[from] ProposeError),
    #[error(transparent)]
    Cluster(#[from] ChangeError),

    #[error("this core has no backup URL: set backup.url in the configuration of all cores")]
    NotConfigured,
    #[error(
        "the encryption key must have at least {least} characters: give the key itself and not its path, or for a new backup make one with 'openssl rand -hex 32'"
    )]
    ShortKey { least: usize },
    #[error(
        "the backup was made with another encryption key, whose fingerprint is {fingerprint}: add that key as a line of backup.encryption_key_file or TRIBUTARY_BACKUP_KEY, or use another URL"
    )]
    OtherKey { fingerprint: String },
    #[error(
        "{url} holds the backup of another cluster, {cluster}: use another URL, or restore that cluster with --restore"
    )]
    OtherCluster { url: String, cluster: String },
    #[error(
        "the backup at {url} has the data format {found}, and this build needs {needed}: use the release that made it, or a later one"
    )]
    OtherFormat { url: String, found: u32, needed: u32 },
    #[error("the backup cannot be read, since {0}")]
    UnfitBuild(#[from] UnfitBuild),
    #[error("{core} has another backup URL: give all cores the same one")]
    OtherUrl { core: String },
    #[error("other cores find another backup at {url}: a folder has to be the same on all cores")]
    NotShared { url: String },
    #[error(
        "this cluster was restored elsewhere from {url}, and the new cores upload there now: switch this core off, or give this cluster another URL"
    )]
    Superseded { url: String },

    #[error("there is no backup at {url}: check the URL")]
    NoBackup { url: String },
    #[error(
        "the backup does not reach back to {until}: the earliest time that can be restored is {earliest}"
    )]
    TooEarly { until: String, earliest: String },
    #[error("the data folder already belongs to a cluster: restore into an empty one")]
    FolderInUse,
    #[error(
        "the restore in this data folder cannot go on, since its file RESTORE_SOURCE is damaged or missing: restore into an empty folder"
    )]
    UnknownSource,
    #[error(
        "a running cluster uploads to {url}. To replace that cluster, stop its cores, or add --take-over if you cannot. For a rehearsal, leave backup.url out of the configuration, or make a copy with 'tributary restore'"
    )]
    InUse { url: String },
    #[error("the cluster was restored 65,535 times")]
    TooManyRestores,
    #[error("the object {object} is damaged or missing")]
    Damaged { object: String },
    #[error(
        "the backup is incomplete: {}. Bring back what is missing and try again, or add --accept-loss to restore the rest. See 'When the backup is damaged' in docs/guides/backup.md",
        Gap::describe_all(gaps)
    )]
    Incomplete { gaps: Vec<Gap> },
    #[error(
        "the backup is incomplete: {}. Bring back what is missing and run 'tributary ctl shard rebuild' with the numbers of the shards, or add --force to accept the loss",
        Gap::describe_all(gaps)
    )]
    IncompleteShards { gaps: Vec<Gap> },
}

impl From<object_store::Error> for BackupError {
    fn from(error: object_store::Error) -> Self {
        BackupError::Bucket(error)
    }
}

impl BackupError {
    pub(crate) fn damaged(object: impl ToString) -> Self {
        BackupError::Damaged { object: object.to_string() }
    }
}

/// Converts the result of reading an object into `None` if the object is damaged or missing. Other
/// errors are passed on.
pub(crate) fn unless_damaged<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(BackupError::Damaged { .. }) => Ok(None),
        read => read.map(Some),
    }
}
