//! A position in a shard's log, as entries, checkpoints and exports state it.

/// How many entries of a log something contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    pub entries: u64,
    /// The leader that proposed the last of them.
    pub leader: Leader,
}

/// The leader that proposed an entry: a node, in a term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leader {
    pub term: u64,
    pub node: u64,
}
