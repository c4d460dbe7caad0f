//! A position in a shard's log, as entries, checkpoints and exports state it.

/// A position in a shard's log: the number of entries up to it, and the leader that proposed the
/// last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    pub entries: u64,
    /// The leader that proposed the last entry before this position.
    pub leader: Leader,
}

/// The leader that proposed an entry: a node, in a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leader {
    pub term: u64,
    pub node: u64,
}

/// Identifies an entry of a shard's log. The index alone does not: the log begins again when the
/// shard's data is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    pub index: u64,
    /// A hash of the encoded entry.
    pub hash: u64,
}
