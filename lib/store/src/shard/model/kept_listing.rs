//! A listing of names or values that is kept, so that the next request for it reads only what the
//! shards have added to their indexes since.

use std::ops::RangeInclusive;
use std::sync::Weak;

use tributary_selection::Listing;

use crate::family::Day;

/// The memory overhead of each label name or value in a cached listing, in bytes.
const TEXT_BYTES: usize = 64;

/// A cached listing of label names or values, with the position up to which it has read each
/// shard's index.
pub(crate) struct KeptListing {
    /// Everything that determines the listing, except for its days.
    pub(crate) request: String,
    pub(crate) listing: Listing,
    pub(crate) shards: Vec<ListedShard>,
}

/// The part of one shard's index that a cached listing covers.
pub(crate) struct ListedShard {
    /// The shard's folder, whose pointer identifies the open shard. It is another allocation once
    /// the shard has been opened again, or its data has been replaced. A strong reference would
    /// keep a replaced folder from being removed.
    pub(crate) dir: Weak<str>,
    pub(crate) days: RangeInclusive<Day>,
    pub(crate) position: IndexPosition,
}

/// A position in the history of a shard's index. The default lies before all entries.
#[derive(Clone, Copy, Default)]
pub(crate) struct IndexPosition {
    /// The last checkpoint that has written one of the index parts.
    pub(crate) checkpoint: u64,
    /// The number of log entries that were applied to the head.
    pub(crate) applied: u64,
}

impl KeptListing {
    /// Whether this is the listing of `request`, for the same days of the same shards.
    pub(crate) fn is_for(&self, request: &str, shards: &[ListedShard]) -> bool {
        self.request == request
            && self.shards.len() == shards.len()
            && self
                .shards
                .iter()
                .zip(shards)
                .all(|(own, other)| own.dir.ptr_eq(&other.dir) && own.days == other.days)
    }

    pub(crate) fn bytes(&self) -> usize {
        let text_bytes: usize =
            self.listing.texts().iter().map(|text| TEXT_BYTES + text.len()).sum();
        self.request.len() + text_bytes + size_of_val(&self.shards[..])
    }
}
