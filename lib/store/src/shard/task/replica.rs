//! One of a shard's replicas, as a consensus algorithm drives it: the algorithm writes the shard's
//! log, and the shard applies the entries that are committed.

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tributary_model::codec::Writer;
use tributary_proto::{EdgeId, ProposeError, ShardId};
use tributary_wal::Index;
use tributary_wal::streams::{MetadataKey, StreamId, StreamsHandle};

use crate::command::ShardCommand;
use crate::export::{ExportError, Import};
use crate::log_position::{Leader, LogPosition};
use crate::shard::apply::log_entry::{CommandResponse, EntryContent, LogEntry, push_command};
use crate::shard::task::published_view::PublishedView;
use crate::shard::task::request::{ApplyRequest, NOT_HERE, ReplaceShard, ShardRequest, ask};

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// The stream of the replica's log. It changes when the shard's data is replaced.
    pub stream: StreamId,
    pub applied: LogPosition,
    /// The log position of the last checkpoint. Earlier entries may be purged.
    pub checkpoint: LogPosition,
}

/// The handle through which the consensus algorithm drives this node's replica of a shard.
pub struct Replica {
    pub shard: ShardId,
    pub log: StreamsHandle,
    /// The replica's current state. It is `None` while the shard is absent or has failed.
    pub state: watch::Receiver<Option<ReplicaState>>,
    pub(crate) published: watch::Receiver<PublishedView>,
    pub(crate) requests: mpsc::Sender<ShardRequest>,
}

impl Replica {
    /// Whether the shard is open and `stream` is its log.
    pub fn is_current(&self, stream: StreamId) -> bool {
        !self.requests.is_closed()
            && self.state.borrow().is_some_and(|state| state.stream == stream)
    }

    /// Tells the shard that the log is full. It then writes a checkpoint soon, so that earlier
    /// entries can be purged.
    pub async fn log_is_full(&self) {
        drop(self.requests.send(ShardRequest::LogIsFull).await);
    }

    /// Tells the shard that its log cannot be read, which makes the shard fail.
    pub async fn log_is_damaged(&self, reason: String) {
        drop(self.requests.send(ShardRequest::LogIsDamaged(reason)).await);
    }

    /// Replaces all data of this replica by an export or by nothing, and its log by an empty one
    /// that continues after it, with this metadata. After an error the data is unchanged.
    pub async fn replace(
        &self,
        import: Option<Import>,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> Result<(), ExportError> {
        ask(self.shard, &self.requests, |reply| {
            ShardRequest::Replace(ReplaceShard { import, metadata, reply })
        })
        .await?
    }

    /// Appends records to the log and applies all of it, while no consensus algorithm drives the
    /// replica. It purges what a checkpoint contains, so any number of calls fits into the log.
    pub async fn replay(&self, records: Vec<Bytes>) -> Result<(), ExportError> {
        let stream = self.open_state()?.stream;
        let end = || self.log.reader().bounds(stream).unwrap_or_default().end;
        if !records.is_empty() {
            self.log.append(stream, end(), records).await?;
        }
        while self.open_state()?.applied.entries < end().0 {
            self.apply(stream, end()).await?;
        }
        Ok(self.log.purge_lazily(stream, Index(self.open_state()?.checkpoint.entries)).await?)
    }

    /// Ends a replay with the first entry of a new timeline. A checkpoint then has everything, and
    /// the log is empty. Returns the stream of the log.
    pub async fn begin_timeline(
        &self,
        leader: Leader,
        awaited: Vec<EdgeId>,
    ) -> Result<StreamId, ExportError> {
        let mut commands = Writer::new();
        push_command(&ShardCommand::SuspendProducers { except: awaited }.into(), &mut commands);
        let content = EntryContent::Commands(commands.into_bytes().into());
        self.replay(vec![LogEntry { leader, content }.encode()]).await?;
        ask(self.shard, &self.requests, ShardRequest::Checkpoint).await??;
        let ReplicaState { stream, checkpoint, .. } = self.open_state()?;
        self.log.purge(stream, Index(checkpoint.entries)).await?;
        Ok(stream)
    }

    fn open_state(&self) -> Result<ReplicaState, ProposeError> {
        self.state.borrow().ok_or_else(|| {
            let failure = self.published.borrow().clone().and_then(Result::err);
            let reason = failure.map_or(NOT_HERE.to_owned(), |failure| failure.to_string());
            ProposeError::Unavailable { shard: self.shard, reason }
        })
    }

    /// The approximate size of the shard's files, or zero if they cannot be read.
    pub async fn bytes(&self) -> u64 {
        let Some(Ok(view)) = self.published.borrow().clone() else { return 0 };
        view.total_bytes().await.unwrap_or(0)
    }

    /// Whether the node has no data of the shard, not even damaged data.
    pub fn is_absent(&self) -> bool {
        self.published.borrow().is_none()
    }

    /// Deletes this replica, and waits until queries no longer get it.
    pub async fn discard(&self) {
        drop(self.requests.send(ShardRequest::Discard).await);
        let _ = self.state.clone().wait_for(Option::is_none).await;
    }

    /// Whether the shard's task has ended.
    pub fn has_stopped(&self) -> bool {
        self.requests.is_closed()
    }

    /// Applies the entries of the log up to `until`, or only the first few if they are large.
    /// Returns the responses to the commands of each entry. The shard rejects the call if `stream`
    /// is not its log any more, or temporarily if its head is full.
    pub async fn apply(
        &self,
        stream: StreamId,
        until: Index,
    ) -> Result<Vec<Vec<CommandResponse>>, ProposeError> {
        ask(self.shard, &self.requests, |reply| {
            ShardRequest::Apply(ApplyRequest { stream, until, reply })
        })
        .await?
    }
}
