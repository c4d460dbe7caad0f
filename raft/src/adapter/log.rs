//! The log of a Raft group: one stream of the node's log, with the vote and the membership as its
//! metadata.
//!
//! An entry that a checkpoint contains is not needed here any more. It is kept for a while for
//! members that are down or unreachable.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, LogState, OptionalSend, RaftLogReader};
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;
use tributary_proto::Timeline;
use tributary_store::{EntryContent, LogEntry, ReplicaState};
use tributary_wal::Index;
use tributary_wal::streams::{StreamError, StreamId, StreamsHandle};

use crate::adapter::activity::Activity;
use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log_index::{LogIndex, READ_BYTES};
use crate::adapter::types::{
    Entry, LogId, MEMBERS, Proposal, StoredMembers, TypeConfig, VOTE, Vote, decode_members,
    decode_vote, encode_members, encode_vote, entry_leader, first_members, log_id, sole_vote,
};
use crate::node::raft_node::RaftNode;

/// How long to wait before a failed write is tried again. Meanwhile the replica takes no entries.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Clone)]
pub(crate) struct RaftLog {
    streams: StreamsHandle,
    pub(crate) stream: StreamId,
    /// Whether this core was the sole member and the leader when the log was opened. Each entry on
    /// its disk is then committed, and openraft elects it at the start.
    pub(crate) has_sole_leader: bool,
    replica: LocalReplica,
    activity: Arc<Activity>,
    index: Arc<Mutex<LogIndex>>,
}

impl RaftLog {
    pub(crate) async fn open(
        node: &RaftNode,
        replica: LocalReplica,
        opened: ReplicaState,
        activity: Arc<Activity>,
    ) -> Result<Self, StreamError> {
        let streams = replica.streams().clone();
        let stream = opened.stream;
        let timeline = node.membership().timeline_of(replica.id().number());
        let for_others = !node.is_alone() || replica.backed_up(node, timeline).is_some();
        let index = LogIndex::read(streams.reader(), stream, opened.checkpoint, for_others).await?;
        if streams.reader().bounds(stream).is_some_and(|bounds| bounds.start.0 < index.first()) {
            // The record in front of the first entry stays for others, since the next start needs
            // its id.
            streams
                .purge_lazily(
                    stream,
                    Index(index.first() - u64::from(index.first() < opened.checkpoint.entries)),
                )
                .await?;
        }
        if node.is_alone() && streams.reader().metadata(stream, VOTE)?.is_none() {
            // The data is new.
            let members = first_members([node.id].into(), BTreeSet::new());
            streams.put_metadata(stream, MEMBERS, encode_members(&members)).await?;
            let term = index.last().map_or(0, |id| id.leader_id.term);
            let vote = sole_vote(node.id, term.max(timeline.first_term()));
            streams.put_metadata(stream, VOTE, encode_vote(&vote)).await?;
        }
        let index = Arc::new(Mutex::new(index));
        let mut log = RaftLog { streams, stream, has_sole_leader: false, replica, activity, index };
        let is_sole_member = log.members()?.nodes().map(|(id, _)| *id).eq([node.id])
            && !log.index().has_membership();
        let vote = log.vote()?;
        // A rebuild saves the vote last. If it was interrupted before that, and another core has
        // finished it, this replica would elect itself as the sole member.
        if vote.is_none() && log.replica.id().is_shard() && timeline != Timeline::default() {
            return Err(StreamError::Unfit { what: "the rebuild of the replica was interrupted" });
        }
        let has_own_vote = vote.is_some_and(|vote| vote.leader_id.node_id == node.id);
        log.has_sole_leader = is_sole_member && has_own_vote;
        Ok(log)
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.index().last()
    }

    pub(crate) fn vote(&self) -> Result<Option<Vote>, StreamError> {
        let encoded = self.streams.reader().metadata(self.stream, VOTE)?;
        let damaged = StreamError::Unfit { what: "the vote of a Raft group is damaged" };
        encoded.map(|encoded| decode_vote(&encoded).ok_or(damaged)).transpose()
    }

    pub(crate) fn members(&self) -> Result<StoredMembers, StreamError> {
        let encoded = self.streams.reader().metadata(self.stream, MEMBERS)?;
        let members = encoded.and_then(|encoded| decode_members(&encoded));
        members.ok_or(StreamError::Unfit {
            what: "the membership of a Raft group is missing or damaged",
        })
    }

    pub(crate) async fn save_members(&self, members: &StoredMembers) -> io::Result<()> {
        let encoded = encode_members(members);
        self.persist(|| self.streams.put_metadata(self.stream, MEMBERS, encoded.clone())).await
    }

    pub(crate) fn index(&self) -> MutexGuard<'_, LogIndex> {
        self.index.lock()
    }

    /// Runs a write to the log, and retries it for as long as its error is retryable, since
    /// openraft stops after any error that it gets.
    async fn persist<W>(&self, write: impl Fn() -> W) -> io::Result<()>
    where
        W: Future<Output = Result<(), StreamError>>,
    {
        let mut is_logged = false;
        self.activity.writing.record();
        let written = loop {
            match write().await {
                Err(error) if error.is_retryable() => {
                    if !is_logged {
                        warn!(stream = %self.stream, %error, "the log cannot be written; will retry");
                        is_logged = true;
                    }
                    if matches!(error, StreamError::Full { .. }) {
                        self.free_log_space().await;
                    }
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                written => break written,
            }
        };
        self.activity.end_write();
        written.map_err(io::Error::other)
    }

    /// Frees space in a full log: purges the entries that the shard's last checkpoint contains, and
    /// requests a new checkpoint. openraft cannot purge meanwhile, since it is waiting for the
    /// write.
    async fn free_log_space(&self) {
        let LocalReplica::Shard(replica) = &self.replica else { return };
        replica.log_is_full().await;
        let state = *replica.state.borrow();
        if let Some(state) = state.filter(|state| state.stream == self.stream) {
            let next = Index(state.checkpoint.entries);
            // The write is tried again in any case.
            drop(self.streams.purge_lazily(self.stream, next).await);
        }
    }
}

impl RaftLogReader<TypeConfig> for RaftLog {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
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
        let outline = self.index().entries(from..to);
        // A shard reads the commands itself.
        let (LocalReplica::Meta(_), Some(last)) = (&self.replica, outline.last()) else {
            return Ok(outline);
        };
        let mut entries = Vec::new();
        while let Some(next) = outline.get(entries.len()) {
            entries.extend(
                self.limited_get_log_entries(next.log_id.index, last.log_id.index + 1).await?,
            );
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        // An election saves the vote twice, and a crash may have come in between. A sole member has
        // won with its own vote, so openraft is to treat it as a former leader in either case.
        let vote = self.vote().map_err(io::Error::other)?;
        Ok(vote.map(|vote| Vote { committed: vote.committed || self.has_sole_leader, ..vote }))
    }

    /// Reads entries for another member, with their commands, but not much more than `READ_BYTES`.
    async fn limited_get_log_entries(&mut self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let read = self.streams.reader().read(self.stream, Index(from)..Index(to), READ_BYTES);
        let records = read.await.map_err(io::Error::other)?;
        let entries = records.into_iter().map(|(index, record)| decode_entry(index.0, &record));
        let entries: Option<Vec<_>> = entries.collect();
        entries.ok_or_else(|| io::Error::other("an entry of the log cannot be read"))
    }
}

impl RaftLogStorage<TypeConfig> for RaftLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let index = self.index();
        Ok(LogState { last_purged_log_id: index.purged, last_log_id: index.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        // The election that is under way gets time to finish.
        self.activity.leader.record();
        let encoded = encode_vote(vote);
        self.persist(|| self.streams.put_metadata(self.stream, VOTE, encoded.clone())).await
    }

    /// Tells openraft up to which entry it may apply the log at its start: the entry of the saved
    /// members, which are committed. Otherwise a leader that needs a lagging member for its quorum
    /// could not export a replica that fits its members.
    ///
    /// A sole member applies its whole log before its election. The election appends an entry, and
    /// a full log has space for that only after a checkpoint of applied entries.
    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        if self.has_sole_leader {
            return Ok(self.last());
        }
        Ok(self
            .members()
            .map_err(io::Error::other)?
            .log_id()
            .filter(|saved| Some(*saved) <= self.last()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let first = Index(self.index().next());
        let mut records = Vec::new();
        for (next, entry) in (first.0..).zip(entries) {
            // A record has no index of its own, so the entry would silently get another one.
            if entry.log_id.index != next {
                let id = entry.log_id;
                let reason = format!("the entry {id} does not continue the log at index {next}");
                return Err(io::Error::other(reason));
            }
            records.push(encode_entry(entry)?);
        }

        self.persist(|| self.streams.append(self.stream, first, records.clone())).await?;
        for record in &records {
            self.index().push(record).map_err(io::Error::other)?;
        }
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.next_index();
        self.persist(|| self.streams.truncate(self.stream, Index(from))).await?;
        self.index().truncate(from);
        Ok(())
    }

    /// Purges the entries up to `last`, without waiting for the disk: after a crash, they are
    /// purged again.
    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let next = Index(last.index + 1);
        self.persist(|| self.streams.purge_lazily(self.stream, next)).await?;
        self.index().purge(last);
        Ok(())
    }
}

/// Encodes an entry as a record of the log. Other members receive it in the same form.
pub(crate) fn encode_entry(entry: Entry) -> io::Result<Bytes> {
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
    Ok(LogEntry { leader: entry_leader(&entry.log_id), content }.encode())
}

pub(crate) fn decode_entry(index: u64, record: &Bytes) -> Option<Entry> {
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
