//! The reasons for which a consumer rejects a request.

use thiserror::Error;
use tributary_access::OverLimit;

/// The error that the memory budget for request bodies has no capacity for more bytes at the
/// moment.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("the edge's memory for request bodies is full; try again")]
pub struct NoMemory;

/// Why an edge rejected a request. Nothing in the request is counted.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum IngestError {
    #[error("{0}")]
    BadData(String),
    #[error("{0}")]
    TooLarge(String),
    #[error("the edge is busy: {waiting_bytes} bytes wait for its journal; try again")]
    Overload { waiting_bytes: usize },
    #[error(
        "the edge is short of memory: {used_bytes} bytes are in use, the limit is {limit_bytes}; try again"
    )]
    Memory { used_bytes: usize, limit_bytes: usize },
    #[error(transparent)]
    Bodies(#[from] NoMemory),
    #[error("the journal cannot take the request now: {0}; try again")]
    Journal(String),
    #[error("the forwarding queue cannot take the request now: {0}; try again")]
    Queue(String),
    /// The request is a retry that arrived while the original was still in progress, and the
    /// original has failed.
    #[error("the same request was already in progress, and failed; try again")]
    Unfinished,
    #[error("the edge is stopping; try again")]
    Stopping,
    /// The tenant of a source, such as a Kafka topic, does not exist. Receivers never get this
    /// error, since they check the tenant themselves.
    #[error(
        "the node does not know the source's tenant: create it, or wait until the node reaches a core"
    )]
    UnknownTenant,
    #[error(transparent)]
    OverLimit(#[from] OverLimit),
}

impl IngestError {
    /// Returns an error if the journal is above its limit.
    pub fn if_full(journal_bytes: u64, limit_bytes: u64) -> Result<(), IngestError> {
        if journal_bytes <= limit_bytes {
            return Ok(());
        }
        let full = format!("it holds {journal_bytes} bytes of at most {limit_bytes}");
        Err(IngestError::Journal(full))
    }

    pub fn is_retryable(&self) -> bool {
        !matches!(self, IngestError::BadData(_) | IngestError::TooLarge(_))
    }
}
