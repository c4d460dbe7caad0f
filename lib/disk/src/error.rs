//! Errors of a disk.

use std::io;

use thiserror::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The disk is full. The call may succeed once space is freed.
    Full,
    /// Another process holds the lock.
    Locked,
    /// The data is damaged.
    Corrupt,
    /// A read needs more memory than its caller allows.
    OverBudget,
    /// Reading or writing failed.
    Io,
}

#[derive(Clone, Debug, Error)]
#[error("{path}: {doing}: {reason}")]
pub struct DiskError {
    pub kind: ErrorKind,
    pub path: String,
    pub doing: &'static str,
    pub reason: String,
}

impl DiskError {
    pub fn new(
        kind: ErrorKind,
        path: impl Into<String>,
        doing: &'static str,
        reason: impl ToString,
    ) -> Self {
        DiskError { kind, path: path.into(), doing, reason: reason.to_string() }
    }

    pub fn io(path: impl Into<String>, doing: &'static str, error: &io::Error) -> Self {
        let kind = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ErrorKind::Full,
            _ => ErrorKind::Io,
        };
        DiskError::new(kind, path, doing, error)
    }

    /// Whether the same call may succeed later without a repair of the data.
    pub fn is_retryable(&self) -> bool {
        matches!(self.kind, ErrorKind::Full | ErrorKind::Io)
    }
}
