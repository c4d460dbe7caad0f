//! The errors of an edge's files.

use thiserror::Error;
use tributary_disk::DiskError;
use tributary_model::codec::DecodeError;
use tributary_wal::streams::StreamError;
use tributary_wal::{Index, LogError};

/// Why an edge could not be opened, or could not flush its windows.
#[derive(Debug, Error)]
pub enum EdgeError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("journal: {0}")]
    Journal(#[from] LogError),
    #[error("outbox: {0}")]
    Outbox(#[from] StreamError),
    #[error("fingerprints: {0}")]
    Fingerprints(String),
    #[error("journal record {at}: {error}: start the build that wrote it, or move the folder away")]
    Record { at: Index, error: DecodeError },
}
