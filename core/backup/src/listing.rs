//! What a backup holds, as an operator sees it.

use tributary_time::Timestamp;

pub struct BackupListing {
    /// The periods that can be restored, with the oldest first.
    pub periods: Vec<RestorablePeriod>,
    /// The total size of all objects in the bucket.
    pub bytes: u64,
    /// The number of objects in the bucket.
    pub objects: u64,
}

/// A period of which any time can be restored. A daily backup is a period of one moment.
pub struct RestorablePeriod {
    pub from: Timestamp,
    pub to: Timestamp,
}
