//! How far the tables and the log of one shard lead. No IO.

use std::collections::BTreeMap;

use tributary_proto::{ShardId, Timeline};
use tributary_time::Timestamp;

use super::log_object::EntryRange;
use super::log_tail::LogTail;
use super::names::ManifestName;

/// The chains of the shards that have intact tables.
pub(crate) type Chains = BTreeMap<ShardId, Chain>;

/// A **backup chain**: the tables of a shard, and the log that continues them without a gap.
#[derive(Clone, Debug)]
pub(crate) struct Chain {
    pub(crate) tables: ManifestName,
    pub(crate) table_bytes: u64,
    /// The manifest of the shard's newest tables. It equals `tables`, unless some of the newest
    /// tables' files are missing.
    pub(crate) newest_tables: ManifestName,
    /// The number of log entries that the shard has at the end of the chain.
    pub(crate) entries: u64,
    /// The time of the object that holds the chain's last entry.
    pub(crate) time: Timestamp,
    /// The furthest position that the shard is known to have reached.
    expected: (Timeline, u64),
    /// The time of the latest log object that could not be read. It may have had entries of this
    /// shard, so a chain that ends before it may have a gap.
    last_unreadable: Option<Timestamp>,
}

impl Chain {
    pub(super) fn new(tables: ManifestName, table_bytes: u64, newest_tables: ManifestName) -> Self {
        Chain {
            tables,
            table_bytes,
            newest_tables,
            entries: tables.entries,
            time: tables.time,
            expected: (newest_tables.timeline, newest_tables.entries),
            last_unreadable: None,
        }
    }

    /// Extends the chain by a range of entries from a log object with the time `time`. Returns
    /// false if the range begins beyond the end of the chain, so that it has to be offered again
    /// later.
    pub(super) fn extend(&mut self, range: EntryRange, time: Timestamp) -> bool {
        if range.timeline != self.tables.timeline || range.end <= self.entries {
            return true;
        }
        let follows = range.first <= self.entries;
        if follows {
            self.entries = range.end;
            self.time = self.time.max(time);
        }
        follows
    }

    /// Records that the shard is known to have reached this number of entries in a timeline. If the
    /// chain ends before that, it has a gap.
    pub(crate) fn expect_entries(&mut self, timeline: Timeline, entries: u64) {
        self.expected = self.expected.max((timeline, entries));
    }

    /// Sets the position that the chain has to reach to the one that the running cluster has
    /// recorded as uploaded, even if the listing showed later entries. A listing of the bucket can
    /// show an object that was written during it and miss an earlier one, which would look like a
    /// gap.
    pub(crate) fn expect_only(&mut self, timeline: Timeline, entries: u64) {
        self.expected = (timeline, entries);
    }

    /// Returns the part of the chain's log that a replica still needs if it already has `entries`
    /// entries.
    pub(crate) fn tail_from(&self, entries: u64) -> LogTail {
        LogTail::new(self.tables.timeline, entries..self.entries)
    }

    /// Whether any entry of the range belongs to the chain's log after its tables.
    pub(crate) fn needs(&self, range: &EntryRange) -> bool {
        range.shard == self.tables.shard
            && self.tail_from(self.tables.entries).wants(range.timeline, range.first..range.end)
    }

    pub(super) fn note_unreadable(&mut self, time: Timestamp) {
        self.last_unreadable = self.last_unreadable.max(Some(time));
    }

    /// Whether the shard had, or may have had, later entries than the chain.
    pub(crate) fn has_gap(&self) -> bool {
        (self.tables.timeline, self.entries) < self.expected
            || self.last_unreadable > Some(self.time)
    }
}
