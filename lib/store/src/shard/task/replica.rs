//! One of a shard's replicas, as a consensus algorithm drives it: the algorithm writes the shard's log, and the shard
//! applies the entries that are committed.

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tributary_journal::log::Index;
use tributary_journal::log::streams::{MetadataKey, StreamId, StreamsHandle};
use tributary_proto::{ProposeError, ShardId};

use crate::export::{ExportError, Part, ReadExported};
use crate::log_position::LogPosition;
use crate::shard::apply::log_entry::Answer;
use crate::shard::task::published_view::PublishedView;
use crate::shard::task::request::{
    ApplyRequest, ImportSource, ReplaceMode, ReplaceShard, ShardRequest, ask,
};

/// What a replica holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// The stream of its log. It is another one after the shard's data was replaced.
    pub stream: StreamId,
    pub applied: LogPosition,
    /// What the last checkpoint contains. Earlier entries may be purged.
    pub checkpoint: LogPosition,
}

pub struct Replica {
    pub shard: ShardId,
    pub log: StreamsHandle,
    /// `None` while the shard is absent or has failed.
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

    /// Has the shard write a checkpoint soon, so that earlier entries can be purged.
    pub async fn log_is_full(&self) {
        drop(self.requests.send(ShardRequest::LogIsFull).await);
    }

    /// Has the shard fail, since its log cannot be read.
    pub async fn log_is_damaged(&self, reason: String) {
        drop(self.requests.send(ShardRequest::LogIsDamaged(reason)).await);
    }

    /// Replaces all data of this replica by an export of another one, and its log by an empty one that continues after
    /// it, with this metadata. After an error the data is unchanged.
    pub async fn replace(
        &self,
        part: Part,
        read: ReadExported,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> Result<(), ExportError> {
        let import = Some(ImportSource { read, part, metadata });
        let mode = ReplaceMode::AsReplica;
        let request = |answer| ShardRequest::Replace(ReplaceShard { import, mode, answer });
        ask(self.shard, &self.requests, request).await?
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

    /// Applies the entries of the log up to `until`, or the first of them if they are large. Returns the answers to
    /// the commands of each. The shard refuses if `stream` is not its log any more, or for now if it has no room.
    pub async fn apply(
        &self,
        stream: StreamId,
        until: Index,
    ) -> Result<Vec<Vec<Answer>>, ProposeError> {
        let request = |answer| ShardRequest::Apply(ApplyRequest { stream, until, answer });
        ask(self.shard, &self.requests, request).await?
    }
}
