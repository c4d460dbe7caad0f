//! What a backup holds, as an operator sees it.

pub struct BackupListing {
    /// The oldest period comes first.
    pub periods: Vec<RestorablePeriod>,
    /// The size and the number of all objects.
    pub bytes: u64,
    pub objects: u64,
}

/// A period of which any time can be restored. A daily backup is a period of one moment.
pub struct RestorablePeriod {
    pub from_ms: i64,
    pub to_ms: i64,
}
