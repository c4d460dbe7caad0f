//! Why a core cannot take part in a cluster.

use thiserror::Error;
use tributary_disk::DiskError;
use tributary_proto::link::UnfitBuild;

#[derive(Debug, Error)]
pub enum MembershipError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Build(#[from] UnfitBuild),
    #[error(
        "the file NODE in the data folder is damaged or missing. If the cluster has other cores, start this one with an \
         empty folder and a token for its name, and it copies its data from them. Otherwise see docs/guides/backup.md"
    )]
    Damaged,
    #[error(
        "the data folder belongs to {owner}, and the certificate to {name}: start {name} with its own folder, or with an empty one"
    )]
    FolderOfOther { owner: String, name: String },
    #[error(
        "another process runs as this core at {address}, so one of the two data folders is a copy: stop that process, or \
         start this one with an empty folder and a token of its own"
    )]
    Twin { address: String },
    #[error(
        "the data folder belongs to a cluster of several cores: start it with 'tributary core'"
    )]
    NeedsLink,
    #[error(
        "the core at {address} belongs to another cluster than this data folder: correct link.cores, or start with an empty folder"
    )]
    OtherCluster { address: String },
    #[error(
        "this core was removed from its cluster: switch it off, or start it with an empty data folder and a new token"
    )]
    Removed,
    #[error("{0}")]
    Refused(String),
    #[error(
        "this core was drained and has left its cluster: switch it off, or start it with an empty data folder and a new token"
    )]
    Drained,
    #[error(
        "the cluster has replaced this core while it was unreachable; it joins under a new id at its next start"
    )]
    Replaced,
    #[error("another core with the same name has replaced this one: switch this one off")]
    NameTaken,
    #[error("this core begins the new cluster at its next start")]
    NewCluster,
}

impl MembershipError {
    /// Whether the core should start again at once.
    pub fn needs_restart(&self) -> bool {
        matches!(self, MembershipError::Replaced | MembershipError::NewCluster)
    }
}
