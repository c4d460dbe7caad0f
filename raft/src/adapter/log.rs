//! The log of a Raft group: one stream of the node's log, with the vote and the membership as its metadata.
//!
//! An entry that a checkpoint contains is not needed here any more. It is kept for a while for members that are away.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{
    AnyError, Entry, EntryPayload, LogId, LogState, OptionalSend, RaftLogReader, StorageIOError,
    Vote,
};
use tokio::sync::watch;
use tracing::warn;
use tributary_journal::log::Index;
use tributary_journal::log::streams::{MetadataKey, StreamError, StreamId, StreamsHandle};
use tributary_store::{EntryContent, Leader, LogEntry, LogPosition, Replica};

use crate::adapter::types::{
    Members, Proposal, StorageError, StoredMembers, TypeConfig, decode_members, decode_vote,
    encode_members, encode_vote, last_of, leader_of, log_id, sole_vote,
};

pub(crate) const VOTE: MetadataKey = MetadataKey(0);
pub(crate) const MEMBERS: MetadataKey = MetadataKey(1);

/// The size of one read, in bytes.
const READ_BYTES: usize = 1 << 20;
/// How long to wait before a failed write is tried again. Meanwhile the Raft group commits nothing.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct RaftLog {
    streams: StreamsHandle,
    stream: StreamId,
    /// Whether entries are read with their contents.
    with_contents: bool,
    /// The shard that the log belongs to, if any.
    replica: Option<Arc<Replica>>,
    index: Arc<Mutex<LogIndex>>,
    /// The number of entries that the state machine certainly has after a crash. Later ones must not be purged.
    durable: watch::Sender<u64>,
    portion: Portion,
}

/// How many bytes are read at once for another member. The number falls when the same entries have to be sent again, and
/// grows when the member makes progress.
#[derive(Clone, Copy, Debug)]
struct Portion {
    /// The first entry of the last portion.
    from: u64,
    bytes: usize,
}

const LEAST_PORTION_BYTES: usize = 4 << 10;

impl Portion {
    fn next(self, from: u64) -> Self {
        let bytes = if from == self.from { self.bytes / 4 } else { 2 * self.bytes };
        Portion { from, bytes: bytes.clamp(LEAST_PORTION_BYTES, READ_BYTES) }
    }
}

/// How much of the log is kept for members that are away, although a checkpoint contains it. The lower limit counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogRetention {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// All entries that were not purged, without their contents.
#[derive(Debug, Default)]
struct LogIndex {
    /// The last entry that was purged.
    purged: Option<LogId<u64>>,
    /// The last entry that may be purged.
    released: Option<LogId<u64>>,
    entries: VecDeque<Logged>,
}

#[derive(Clone, Debug)]
struct Logged {
    leader: Leader,
    kind: Kind,
    bytes: u32,
}

#[derive(Clone, Debug)]
enum Kind {
    Blank,
    Members(Members),
    Commands,
}

impl LogIndex {
    fn first(&self) -> u64 {
        self.purged.map_or(0, |id| id.index + 1)
    }

    fn next(&self) -> u64 {
        self.first() + self.entries.len() as u64
    }

    fn last(&self) -> Option<LogId<u64>> {
        let last = self.entries.back();
        last.map_or(self.purged, |last| Some(log_id(last.leader, self.next() - 1)))
    }
}

impl RaftLog {
    /// Opens the log of a Raft group. `first_members` counts only if the Raft group is new. `checkpoint` is the position up to
    /// which the state machine has the entries on disk.
    pub(crate) async fn open(
        streams: StreamsHandle,
        stream: StreamId,
        first_members: &StoredMembers,
        checkpoint: LogPosition,
        replica: Option<Arc<Replica>>,
    ) -> Result<Self, StreamError> {
        let mut index = LogIndex { purged: last_of(checkpoint), ..LogIndex::default() };
        let Range { start, end } = streams.reader().bounds(stream).unwrap_or_default();
        if start.0 < checkpoint.entries.min(end.0) {
            let members = streams.reader().metadata(stream, MEMBERS)?;
            let members = members.and_then(|encoded| decode_members(&encoded));
            if members.is_some_and(|members| members.membership().nodes().count() > 1) {
                // The other members may lack entries that the checkpoint contains.
                index.purged = match start.0 {
                    0 => None,
                    _ => {
                        let first = streams.reader().read(stream, start..Index(start.0 + 1), 1);
                        let first = first.await?.into_iter().next();
                        let first = logged(&first.expect("it is within the bounds").1)?;
                        Some(log_id(first.leader, start.0))
                    }
                };
            } else {
                streams.purge_lazily(stream, Index(checkpoint.entries)).await?;
            }
        }
        while index.next() < end.0 {
            let records = streams.reader().read(stream, Index(index.next())..end, READ_BYTES);
            for (_, record) in records.await? {
                index.entries.push_back(logged(&record)?);
            }
        }
        if streams.reader().metadata(stream, VOTE)?.is_none() {
            streams.put_metadata(stream, MEMBERS, encode_members(first_members)).await?;
            let mut nodes = first_members.membership().nodes();
            if let (Some((node, _)), None) = (nodes.next(), nodes.next()) {
                let last_term = index.last().map_or(0, |id| id.leader_id.term);
                let vote = encode_vote(&sole_vote(*node, last_term));
                streams.put_metadata(stream, VOTE, vote).await?;
            }
        }
        let index = Arc::new(Mutex::new(index));
        // A shard reads the contents itself.
        let with_contents = replica.is_none();
        let durable = watch::Sender::new(checkpoint.entries);
        let portion = Portion { from: u64::MAX, bytes: READ_BYTES };
        Ok(RaftLog { streams, stream, with_contents, replica, index, durable, portion })
    }

    /// Records that the state machine has this number of entries on disk.
    pub(crate) fn set_durable(&self, entries: u64) {
        self.durable.send_replace(entries);
    }

    pub(crate) fn last(&self) -> Option<LogId<u64>> {
        self.lock().last()
    }

    /// Allows the purge of the entries that are neither needed after a crash nor kept for other members.
    pub(crate) fn release(&self, kept: LogRetention) {
        let durable = *self.durable.borrow();
        let mut index = self.lock();
        let held = durable.saturating_sub(index.first()).min(index.entries.len() as u64);
        let (mut entries, mut bytes) = (0, 0);
        for entry in index.entries.range(..held as usize).rev() {
            bytes += u64::from(entry.bytes);
            if entries == kept.entries || bytes > kept.bytes {
                break;
            }
            entries += 1;
        }
        if let Some(offset) = (held - entries).checked_sub(1) {
            let last = log_id(index.entries[offset as usize].leader, index.first() + offset);
            index.released = index.released.max(Some(last));
        }
    }

    /// The last entry that was purged, or may be.
    pub(crate) fn last_released(&self) -> Option<LogId<u64>> {
        let index = self.lock();
        index.released.max(index.purged)
    }

    pub(crate) fn vote(&self) -> Result<Option<Vote<u64>>, StreamError> {
        let encoded = self.streams.reader().metadata(self.stream, VOTE)?;
        let damaged = StreamError::Unfit { what: "the vote of a Raft group is damaged" };
        encoded.map(|encoded| decode_vote(&encoded).ok_or(damaged)).transpose()
    }

    /// The number of entries, including those that were purged.
    pub(crate) fn end(&self) -> u64 {
        self.lock().next()
    }

    pub(crate) fn members(&self) -> Result<StoredMembers, StreamError> {
        let encoded = self.streams.reader().metadata(self.stream, MEMBERS)?;
        let members = encoded.and_then(|encoded| decode_members(&encoded));
        members.ok_or(StreamError::Unfit { what: "the membership of a Raft group is damaged" })
    }

    pub(crate) async fn save_members(&self, members: &StoredMembers) -> Result<(), StorageError> {
        let encoded = encode_members(members);
        self.persist(|| self.streams.put_metadata(self.stream, MEMBERS, encoded.clone())).await
    }

    fn lock(&self) -> MutexGuard<'_, LogIndex> {
        self.index.lock().expect("nothing panics while it is held")
    }

    /// Writes until it succeeds, unless trying again does not help: openraft ends after any error.
    async fn persist<W>(&self, write: impl Fn() -> W) -> Result<(), StorageError>
    where
        W: Future<Output = Result<(), StreamError>>,
    {
        let mut is_logged = false;
        loop {
            match write().await {
                Ok(()) => return Ok(()),
                Err(error) if error.is_retryable() => {
                    if !is_logged {
                        warn!(stream = %self.stream, %error, "the log cannot be written; will retry");
                        is_logged = true;
                    }
                    if matches!(error, StreamError::Full { .. }) {
                        self.make_room().await;
                    }
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(error) => return Err(write_error(error)),
            }
        }
    }

    /// Purges what the shard's last checkpoint contains, and asks for the next one. openraft cannot purge meanwhile: it
    /// waits for the write.
    async fn make_room(&self) {
        let Some(replica) = &self.replica else { return };
        replica.log_is_full().await;
        let state = *replica.state.borrow();
        if let Some(state) = state.filter(|state| state.stream == self.stream) {
            let next = Index(state.checkpoint.entries);
            // The write is tried again in any case.
            drop(self.streams.purge_lazily(self.stream, next).await);
        }
    }

    async fn contents(&self, from: u64, to: u64) -> Result<Vec<Bytes>, StorageError> {
        let mut contents = Vec::new();
        while from + (contents.len() as u64) < to {
            let next = Index(from + contents.len() as u64);
            let read = self.streams.reader().read(self.stream, next..Index(to), READ_BYTES);
            let records = read.await.map_err(read_error)?;
            for (_, record) in records {
                contents.push(match LogEntry::decode(&record).map_err(read_error)?.content {
                    EntryContent::Commands(commands) => commands,
                    EntryContent::Blank | EntryContent::Membership(_) => Bytes::new(),
                });
            }
        }
        Ok(contents)
    }
}

/// What is remembered of a record of the log.
fn logged(record: &Bytes) -> Result<Logged, StreamError> {
    let entry = LogEntry::decode(record);
    let kind = entry.ok().and_then(|LogEntry { leader, content }| {
        let kind = match content {
            EntryContent::Blank => Kind::Blank,
            EntryContent::Membership(encoded) => {
                Kind::Members(decode_members(&encoded)?.membership().clone())
            }
            EntryContent::Commands(_) => Kind::Commands,
        };
        Some(Logged { leader, kind, bytes: record.len() as u32 })
    });
    kind.ok_or(StreamError::Unfit { what: "an entry of the log cannot be read" })
}

fn read_error(error: impl std::error::Error + 'static) -> StorageError {
    StorageIOError::read_logs(AnyError::error(error)).into()
}

fn write_error(error: impl std::error::Error + 'static) -> StorageError {
    StorageIOError::write_logs(AnyError::error(error)).into()
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let mut entries: Vec<Entry<TypeConfig>> = {
            let index = self.lock();
            let from = match range.start_bound() {
                Bound::Included(from) => *from,
                Bound::Excluded(before) => before + 1,
                Bound::Unbounded => 0,
            };
            let to = match range.end_bound() {
                Bound::Included(last) => last + 1,
                Bound::Excluded(to) => *to,
                Bound::Unbounded => u64::MAX,
            };
            let first = index.first();
            let (from, to) = (from.max(first), to.min(index.next()));
            let wanted = (from..to).map(|at| (at, &index.entries[(at - first) as usize]));
            let entry = |(at, Logged { leader, kind, .. }): (u64, &Logged)| Entry {
                log_id: log_id(*leader, at),
                payload: match kind {
                    Kind::Blank => EntryPayload::Blank,
                    Kind::Members(members) => EntryPayload::Membership(members.clone()),
                    Kind::Commands => EntryPayload::Normal(Proposal::Stored),
                },
            };
            wanted.map(entry).collect()
        };
        if self.with_contents
            && let (Some(first), Some(last)) = (entries.first(), entries.last())
        {
            let contents = self.contents(first.log_id.index, last.log_id.index + 1).await?;
            for (entry, content) in entries.iter_mut().zip(contents) {
                if let EntryPayload::Normal(proposal) = &mut entry.payload {
                    *proposal = Proposal::Inline(content);
                }
            }
        }
        Ok(entries)
    }

    /// Reads entries for another member, no more than can reach it within the time of a heartbeat.
    async fn limited_get_log_entries(
        &mut self,
        from: u64,
        to: u64,
    ) -> Result<Vec<Entry<TypeConfig>>, StorageError> {
        self.portion = self.portion.next(from);
        let (indexes, bytes) = (Index(from)..Index(to), self.portion.bytes);
        let read = self.streams.reader().read(self.stream, indexes, bytes);
        let records = read.await.map_err(read_error)?;
        let entries = records.into_iter().map(|(index, record)| decode_entry(index.0, &record));
        let entries: Option<Vec<_>> = entries.collect();
        entries.ok_or_else(|| read_error(io::Error::other("an entry of the log cannot be read")))
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let index = self.lock();
        Ok(LogState { last_purged_log_id: index.purged, last_log_id: index.last() })
    }

    /// Returns the reader for replication. Other members need the contents of the entries.
    async fn get_log_reader(&mut self) -> Self {
        RaftLog { with_contents: true, ..self.clone() }
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<(), StorageError> {
        let encoded = encode_vote(vote);
        self.persist(|| self.streams.put_metadata(self.stream, VOTE, encoded.clone())).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>, StorageError> {
        self.vote().map_err(read_error)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: LogFlushed<TypeConfig>,
    ) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let first = Index(self.lock().next());
        let (mut records, mut added) = (Vec::new(), Vec::new());
        for entry in entries {
            let leader = leader_of(&entry.log_id);
            let kind = match &entry.payload {
                EntryPayload::Blank => Kind::Blank,
                EntryPayload::Membership(members) => Kind::Members(members.clone()),
                EntryPayload::Normal(_) => Kind::Commands,
            };
            let record = encode_entry(entry).map_err(write_error)?;
            added.push(Logged { leader, kind, bytes: record.len() as u32 });
            records.push(record);
        }
        let append = || self.streams.append(self.stream, first, records.clone());
        self.persist(append).await?;
        self.lock().entries.extend(added);
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Result<(), StorageError> {
        self.persist(|| self.streams.truncate(self.stream, Index(from.index))).await?;
        let mut index = self.lock();
        let kept = from.index.saturating_sub(index.first()) as usize;
        index.entries.truncate(kept);
        Ok(())
    }

    /// Does not wait for the disk: after a crash, the entries are purged again.
    async fn purge(&mut self, last: LogId<u64>) -> Result<(), StorageError> {
        // openraft purges the entries that a snapshot contains while it is still being installed.
        let mut durable = self.durable.subscribe();
        let is_durable = durable.wait_for(|entries| *entries > last.index).await;
        is_durable.expect("the sender is in `self`");
        let next = Index(last.index + 1);
        self.persist(|| self.streams.purge_lazily(self.stream, next)).await?;
        let mut index = self.lock();
        let gone = (last.index + 1).saturating_sub(index.first()) as usize;
        let gone = gone.min(index.entries.len());
        index.entries.drain(..gone);
        index.purged = Some(last);
        Ok(())
    }
}

/// An entry as a record of the log, and for other members.
pub(crate) fn encode_entry(entry: Entry<TypeConfig>) -> io::Result<Bytes> {
    let content = match entry.payload {
        EntryPayload::Blank => EntryContent::Blank,
        EntryPayload::Membership(members) => {
            let stored = StoredMembers::new(Some(entry.log_id), members);
            EntryContent::Membership(encode_members(&stored))
        }
        EntryPayload::Normal(Proposal::Inline(commands)) => EntryContent::Commands(commands),
        EntryPayload::Normal(Proposal::Stored) => {
            return Err(io::Error::other("an entry without its content"));
        }
    };
    Ok(LogEntry { leader: leader_of(&entry.log_id), content }.encode())
}

pub(crate) fn decode_entry(index: u64, record: &Bytes) -> Option<Entry<TypeConfig>> {
    let LogEntry { leader, content } = LogEntry::decode(record).ok()?;
    let payload = match content {
        EntryContent::Blank => EntryPayload::Blank,
        EntryContent::Membership(encoded) => {
            EntryPayload::Membership(decode_members(&encoded)?.membership().clone())
        }
        EntryContent::Commands(commands) => EntryPayload::Normal(Proposal::Inline(commands)),
    };
    Some(Entry { log_id: log_id(leader, index), payload })
}
