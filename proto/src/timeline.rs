//! Tells the histories of a shard apart.

use std::fmt;

/// A history of a shard's log. A restore of the cluster or a rebuild of the shard begins a new one,
/// which may lack the end of the one before. Within a timeline, an index always stands for the same
/// committed entry.
///
/// The high half is the **generation**, which counts the restores of the cluster. The low half
/// counts the rebuilds of the shard since the last restore. The timeline is in turn the high half
/// of each Raft term, so a later timeline wins every election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timeline(pub u32);

impl Timeline {
    pub fn first_of(generation: u16) -> Self {
        Timeline(u32::from(generation) << 16)
    }

    pub fn from_term(term: u64) -> Self {
        Timeline((term >> 32) as u32)
    }

    pub fn first_term(self) -> u64 {
        u64::from(self.0) << 32
    }

    pub fn generation(self) -> u16 {
        (self.0 >> 16) as u16
    }

    /// The timeline after a rebuild. It is `None` after 65,535 rebuilds in one generation.
    pub fn next(self) -> Option<Self> {
        (self.0 as u16).checked_add(1).map(|_| Timeline(self.0 + 1))
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation(), self.0 as u16)
    }
}
