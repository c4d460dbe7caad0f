//! Errors of a log of streams.

use thiserror::Error;

use super::{Index, MetadataKey, StreamId};
use crate::LogError;
use tributary_disk::DiskError;

pub type Result<T> = std::result::Result<T, StreamError>;

#[derive(Clone, Debug, Error)]
pub enum StreamError {
    /// An error of the underlying segment log. If it was writing, the batch was not written, and
    /// may be tried again.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log is full. The call may succeed after a purge.
    #[error("the log is full: {bytes} bytes and {bytes_more} more exceed the limit of {limit}")]
    Full { bytes: u64, bytes_more: u64, limit: u64 },
    #[error("stream {stream}: the append begins at {given}, but the next index is {next}")]
    NotNext { stream: StreamId, given: Index, next: Index },
    #[error("stream {stream}: {given} is below the first index, {first}")]
    Purged { stream: StreamId, given: Index, first: Index },
    #[error("stream {stream}: {bytes} bytes are over the limit of {most}")]
    TooLarge { stream: StreamId, bytes: usize, most: usize },
    #[error("stream {stream}: the table would take {bytes} bytes, over the limit of {most}")]
    TooMany { stream: StreamId, bytes: usize, most: usize },
    #[error(
        "stream {stream}: record {index} is lost to damage; restore it from a replica, or purge it"
    )]
    Lost { stream: StreamId, index: Index },
    #[error("stream {stream}: metadata {key} is lost to damage; write it again or drop the stream")]
    LostMetadata { stream: StreamId, key: MetadataKey },
    #[error(
        "{dir}: record {position} does not belong to a log of streams that this version \
         knows; start the version of tributary that wrote it"
    )]
    Foreign { dir: String, position: u64 },
    #[error("{what}")]
    Unfit { what: &'static str },
    #[error("the log has stopped")]
    Stopped,
}

impl StreamError {
    /// Whether the same call may succeed later without a repair of the data.
    pub fn is_retryable(&self) -> bool {
        match self {
            StreamError::Log(error) => error.is_retryable(),
            StreamError::Full { .. } => true,
            _ => false,
        }
    }
}

impl From<DiskError> for StreamError {
    fn from(error: DiskError) -> Self {
        StreamError::Log(error.into())
    }
}
