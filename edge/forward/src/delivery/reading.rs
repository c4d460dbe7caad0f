//! Reads the entries of one round from a queue.

use tributary_model::Signal;
use tributary_time::Timestamp;
use tributary_wal::{Index, LogError};

use crate::addressed_entry::AddressedEntry;
use crate::destination::Destination;
use crate::entry::Entry;
use crate::queue::Plan;
use crate::record_log::RecordReader;

/// The maximum size of a message in which several entries are joined, in bytes. Proxies often
/// reject more than 1 MiB.
const JOINED_BYTES: usize = 1000 << 10;
/// The maximum number of entries that a round reads, including those for other destinations.
const ROUND_ENTRIES: usize = 4096;
/// The number of bytes that one round reads from the queue before it stops. Entries for other
/// destinations count too.
const ROUND_READ_BYTES: usize = 2 << 20;

/// The entries that one round has read for its destination: one, or several that can be joined, or
/// none if all were for other destinations.
pub(super) struct Input {
    pub(super) entries: Vec<(Index, Entry)>,
    /// The index after the last entry that was read, for whichever destination.
    pub(super) end: Index,
}

impl Input {
    /// Reads the queue entries for one round, beginning at `plan.start`, where `reader` has to be
    /// positioned. Returns `None` if the first request has more than `max_bytes`.
    pub(super) async fn read(
        reader: &mut RecordReader,
        plan: &Plan,
        destination: &Destination,
        max_bytes: usize,
    ) -> Result<Option<Self>, LogError> {
        let mut input = Input { entries: Vec::new(), end: plan.start.index };
        let mut read_bytes = 0;
        for _ in 0..ROUND_ENTRIES {
            if input.end >= plan.end || read_bytes >= ROUND_READ_BYTES {
                break;
            }
            let free_bytes = if input.entries.is_empty() {
                max_bytes
            } else {
                JOINED_BYTES.min(destination.message_bytes).saturating_sub(read_bytes)
            };
            let read = match reader.read_up_to(free_bytes, AddressedEntry::decode).await {
                Err(LogError::LargerThanAllowed { .. }) => break,
                read => read?.filter(|(index, _)| *index < plan.end),
            };
            let Some((index, AddressedEntry { recipients, entry })) = read else {
                // The rest of the plan is damaged, or was evicted.
                input.end = plan.end;
                break;
            };
            let is_wanted = recipients.contains(&destination.name);
            let is_alone = is_wanted && !is_joinable(&entry);
            if is_alone && (!input.entries.is_empty() || entry.plain_bytes as usize > max_bytes) {
                break;
            }
            input.end = index.next();
            read_bytes += entry.body.len();
            if is_wanted {
                input.entries.push((index, entry));
            }
            if is_alone {
                break;
            }
        }
        Ok((input.end > plan.start.index).then_some(input))
    }

    pub(super) fn plain_bytes(&self) -> usize {
        self.entries.iter().map(|(_, entry)| entry.plain_bytes as usize).sum()
    }

    pub(super) fn arrival(&self) -> Option<Timestamp> {
        self.entries.first().map(|(_, entry)| entry.arrival)
    }

    /// Joins all entries into one. Returns `None` if there are fewer than two.
    pub(super) fn joined(&self) -> Option<Entry> {
        let [(_, first), _, ..] = &self.entries[..] else { return None };
        let body = self.entries.iter().map(|(_, entry)| &*entry.body).collect::<Vec<_>>().concat();
        let items = self.entries.iter().map(|(_, entry)| entry.items).sum();
        Some(Entry { items, plain_bytes: body.len() as u32, body: body.into(), ..first.clone() })
    }
}

/// Whether an entry's body can be concatenated with others. Two protobuf messages in a row are one
/// message. That holds neither for gzip members, of which tonic reads only the first, nor for
/// profiles, which refer to a dictionary by position.
fn is_joinable(entry: &Entry) -> bool {
    !entry.is_gzip && entry.signal != Signal::Profiles
}
