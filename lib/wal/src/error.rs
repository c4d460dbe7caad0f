//! Errors of a segment log.

use thiserror::Error;

use super::Index;
use super::record::MAX_RECORD_BYTES;
use tributary_disk::{DiskError, ErrorKind};

pub type Result<T> = std::result::Result<T, LogError>;

#[derive(Clone, Debug, Error)]
pub enum LogError {
    /// A disk operation has failed. If it was an append, the batch was not written, and appending
    /// it again may succeed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("record of {bytes} bytes is over the limit of {MAX_RECORD_BYTES}")]
    TooLarge { bytes: usize },
    /// The next record is larger than its reader has allowed. It stays unread.
    #[error("the next record has {bytes} bytes, which is more than its reader takes")]
    LargerThanAllowed { bytes: usize },
    #[error(
        "{path}: segment format {found} is unknown, this version knows {known}; start the version of \
         tributary that wrote it"
    )]
    UnknownFormat { path: String, found: u32, known: u32 },
    /// A record was damaged after the log was opened.
    #[error("{path}: record {index} is damaged")]
    Unreadable { path: String, index: Index },
}

impl LogError {
    pub fn is_disk_full(&self) -> bool {
        matches!(self, LogError::Disk(error) if error.kind == ErrorKind::Full)
    }

    /// Whether the same call may succeed later without a repair of the data.
    pub fn is_retryable(&self) -> bool {
        match self {
            LogError::Disk(error) => error.is_retryable(),
            _ => false,
        }
    }
}
