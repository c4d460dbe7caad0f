//! The in-memory index of the entries in a Raft group's log.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use tracing::warn;
use tributary_store::{EntryContent, Leader, LogEntry, LogPosition};
use tributary_wal::Index;
use tributary_wal::streams::{StreamError, StreamId, StreamReader};

use crate::adapter::types::{
    Entry, LogId, Members, Proposal, decode_members, last_log_id_before, log_id,
};

/// The size of one read of the log, in bytes.
pub(crate) const READ_BYTES: usize = 1 << 20;
/// The most entries that a log keeps although a checkpoint contains them. That limits the memory of
/// their index to about 2 MiB for each shard.
const MAX_KEPT_ENTRIES: usize = 60_000;

/// A request to keep entries although a checkpoint contains them: those from the index `from` on,
/// but only as many of the latest ones as fit into `bytes`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptEntries {
    pub(crate) from: u64,
    pub(crate) bytes: u64,
}

/// An in-memory index of a Raft log: all entries that were not purged, without their contents.
#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    /// The last entry that was purged.
    pub(crate) purged: Option<LogId>,
    /// The last entry that may be purged.
    released: Option<LogId>,
    entries: VecDeque<Logged>,
}

#[derive(Clone, Debug)]
struct Logged {
    /// The entry's leader and kind. Consecutive entries share one allocation, since a core has
    /// hundreds of thousands of entries and few leaders.
    header: Arc<Header>,
    bytes: u32,
}

#[derive(Debug, PartialEq)]
struct Header {
    leader: Leader,
    kind: Kind,
}

#[derive(Debug, PartialEq)]
enum Kind {
    Blank,
    Members(Box<Members>),
    Commands,
}

impl LogIndex {
    /// Builds the index by reading a stream. The entries that the checkpoint contains are included
    /// only if `for_others` says that other members or the backup may need them. Damage among those
    /// entries is skipped.
    pub(crate) async fn read(
        reader: &StreamReader,
        stream: StreamId,
        checkpoint: LogPosition,
        for_others: bool,
    ) -> Result<Self, StreamError> {
        let Range { start, end } = reader.bounds(stream).unwrap_or_default();
        if !(start.0..=end.0).contains(&checkpoint.entries) {
            return Err(StreamError::Unfit {
                what: "the log does not reach to the last checkpoint",
            });
        }
        let mut first = if for_others { start.0 } else { checkpoint.entries };
        let mut entries = VecDeque::new();
        while first + (entries.len() as u64) < end.0 {
            match reader.read(stream, Index(first + entries.len() as u64)..end, READ_BYTES).await {
                Err(StreamError::Lost { index, .. }) if index.0 < checkpoint.entries => {
                    warn!(%stream, %index, "an old entry of the log is damaged; no data is lost, but check the disk");
                    entries.clear();
                    first = index.0 + 1;
                }
                records => {
                    for (_, record) in records? {
                        entries.push_back(logged(&record, entries.back())?);
                    }
                }
            }
        }
        // openraft needs the id of the entry in front of the first one.
        let purged = match first {
            0 => None,
            _ if first == checkpoint.entries => last_log_id_before(checkpoint),
            _ => entries.pop_front().map(|entry| log_id(entry.header.leader, first)),
        };
        Ok(LogIndex { purged, released: None, entries })
    }

    pub(crate) fn first(&self) -> u64 {
        self.purged.map_or(0, |id| id.index + 1)
    }

    pub(crate) fn next(&self) -> u64 {
        self.first() + self.entries.len() as u64
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        let last = self.entries.back();
        last.map_or(self.purged, |last| Some(log_id(last.header.leader, self.next() - 1)))
    }

    /// Whether any entry changes the members.
    pub(crate) fn has_membership(&self) -> bool {
        self.entries.iter().any(|entry| matches!(entry.header.kind, Kind::Members(_)))
    }

    /// The entries of a range that were not purged, without their commands.
    pub(crate) fn entries(&self, range: Range<u64>) -> Vec<Entry> {
        let kept = range.start.max(self.first())..range.end.min(self.next());
        kept.map(|index| {
            let Header { leader, kind } = &*self.entries[(index - self.first()) as usize].header;
            let payload = match kind {
                Kind::Blank => EntryPayload::Blank,
                Kind::Members(members) => EntryPayload::Membership((**members).clone()),
                Kind::Commands => EntryPayload::Normal(Proposal::Stored),
            };
            Entry { log_id: log_id(*leader, index), payload }
        })
        .collect()
    }

    pub(crate) fn push(&mut self, record: &Bytes) -> Result<(), StreamError> {
        self.entries.push_back(logged(record, self.entries.back())?);
        Ok(())
    }

    pub(crate) fn truncate(&mut self, from: u64) {
        self.entries.truncate(from.saturating_sub(self.first()) as usize);
    }

    pub(crate) fn purge(&mut self, last: LogId) {
        let gone = (last.index + 1).saturating_sub(self.first()) as usize;
        self.entries.drain(..gone.min(self.entries.len()));
        self.purged = Some(last);
    }

    /// Allows the purge of the first `durable` entries, except for those that one of `kept` asks to
    /// keep.
    pub(crate) fn release(&mut self, durable: u64, kept: &[KeptEntries]) {
        let held = durable.saturating_sub(self.first()).min(self.entries.len() as u64);
        let mut entries = 0;
        let mut bytes = 0;
        for entry in self.entries.range(..held as usize).rev().take(MAX_KEPT_ENTRIES) {
            bytes += u64::from(entry.bytes);
            let index = self.first() + held - entries - 1;
            if !kept.iter().any(|kept| index >= kept.from && bytes <= kept.bytes) {
                break;
            }
            entries += 1;
        }
        if let Some(offset) = (held - entries).checked_sub(1) {
            let last = log_id(self.entries[offset as usize].header.leader, self.first() + offset);
            self.released = self.released.max(Some(last));
        }
    }

    /// The last entry that was purged, or may be.
    pub(crate) fn last_released(&self) -> Option<LogId> {
        self.released.max(self.purged)
    }
}

/// Decodes what the in-memory index keeps of a log record: its header and its size. If the header
/// equals that of `previous`, the two share it.
fn logged(record: &Bytes, previous: Option<&Logged>) -> Result<Logged, StreamError> {
    let header = decode_header(record)
        .ok_or(StreamError::Unfit { what: "an entry of the log cannot be read" })?;
    let header = match previous {
        Some(previous) if *previous.header == header => previous.header.clone(),
        _ => Arc::new(header),
    };
    Ok(Logged { header, bytes: record.len() as u32 })
}

fn decode_header(record: &Bytes) -> Option<Header> {
    let LogEntry { leader, content } = LogEntry::decode(record).ok()?;
    let kind = match content {
        EntryContent::Blank => Kind::Blank,
        EntryContent::Membership(encoded) => {
            Kind::Members(Box::new(decode_members(&encoded)?.membership().clone()))
        }
        EntryContent::Commands(_) => Kind::Commands,
    };
    Some(Header { leader, kind })
}
