//! The location of the Parquet export, and its update interval.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;

#[derive(Clone)]
pub struct Options {
    /// The object store to which the Parquet files are written. Its root is the root of the export.
    pub bucket: Arc<dyn ObjectStore>,
    /// Whether readers can see an unfinished upload beside its destination, as they can in a
    /// folder. Files are then uploaded to `_staging`, which readers ignore, and renamed.
    pub is_folder: bool,
    /// The time between two updates of a shard's files.
    pub every: Duration,
}
