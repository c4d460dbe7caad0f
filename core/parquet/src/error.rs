//! Why the files of a shard cannot be updated.

use parquet::errors::ParquetError;
use thiserror::Error;
use tributary_disk::DiskError;

#[derive(Debug, Error)]
pub(crate) enum ExportError {
    #[error("this core no longer leads the shard")]
    NotLeader,
    #[error("cannot read the shard: {0}")]
    Shard(#[from] DiskError),
    #[error("cannot encode a file: {0}")]
    Parquet(#[from] ParquetError),
    #[error("a request to the bucket failed: {0}")]
    Bucket(#[from] object_store::Error),
}
