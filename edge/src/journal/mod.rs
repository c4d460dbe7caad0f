//! Write-ahead log (WAL): the edge's journal, with its records, the state that follows from them,
//! and its replay and trimming.

pub(crate) mod flush;
pub(crate) mod journal_state;
pub(crate) mod journal_trimmer;
mod last_flushes;
pub(crate) mod record;
pub(crate) mod replay;
pub(crate) mod segment_definitions;
pub(crate) mod windows;
