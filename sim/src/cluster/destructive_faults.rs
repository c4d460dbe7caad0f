//! Records the injected faults that can destroy acknowledged data. Until one has happened, all data
//! has to be there.

use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct DestructiveFaults {
    /// The regions of the edges whose journals were damaged.
    pub(crate) damaged_edges: BTreeSet<String>,
    /// Whether objects have vanished from the bucket.
    pub(crate) has_lost_objects: bool,
    /// Whether shards have gone back to the backup or to a surviving replica.
    pub(crate) has_rebuilt_shards: bool,
    /// Whether most cores of a cluster without a backup were lost.
    pub(crate) has_lost_unsaved_data: bool,
    /// Whether a core has gone back to a snapshot, and with it the journal of its built-in edge.
    pub(crate) has_reverted_core: bool,
}

impl DestructiveFaults {
    /// Whether the shards may lack batches that they have acknowledged, and that no edge has kept.
    pub(crate) fn may_lack_batches(&self) -> bool {
        self.has_lost_unsaved_data || self.has_lost_objects && self.has_rebuilt_shards
    }

    /// Whether all that the edge of a region has acknowledged still exists somewhere.
    pub(crate) fn is_safe(&self, region: &str) -> bool {
        !self.may_lack_batches() && !self.damaged_edges.contains(region)
    }
}
