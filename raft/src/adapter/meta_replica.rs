//! A core's replica of the cluster's state. The state is in memory, and its last checkpoint in the file `META`.

use std::sync::Arc;

use bytes::Bytes;
use openraft::{Entry, EntryPayload};
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tracing::{error, warn};
use tributary_journal::disk::{self, Disk};
use tributary_journal::log::Index;
use tributary_journal::log::streams::{MetadataKey, StreamId, StreamsHandle};
use tributary_store::{Leader, LogPosition, ReplicaState};

use crate::adapter::types::{Proposal, Response, TypeConfig, leader_of};
use crate::node::raft_node::RaftNode;
use crate::state::checked_json;
use crate::state::meta_state::MetaState;
use crate::state::raft_group_id::RaftGroupId;

pub(crate) const META_FILE: &str = "META";
const STREAM: StreamId = StreamId(RaftGroupId::META.0);
/// The most entries between two checkpoints.
const CHECKPOINT_ENTRIES: u64 = 1000;

pub(crate) struct MetaReplica {
    node: Arc<RaftNode>,
    disk: Arc<dyn Disk>,
    pub(crate) log: StreamsHandle,
    /// `None` while the replica is absent or damaged.
    pub(crate) state: watch::Sender<Option<ReplicaState>>,
    applied: Mutex<MetaCheckpoint>,
}

/// The cluster's state after a number of entries, the last of which is from the leader `node` in `term`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MetaCheckpoint {
    entries: u64,
    term: u64,
    node: u64,
    state: MetaState,
}

impl MetaCheckpoint {
    pub(crate) fn position(&self) -> LogPosition {
        LogPosition { entries: self.entries, leader: Leader { term: self.term, node: self.node } }
    }
}

impl MetaReplica {
    /// Reads the last checkpoint. The founder of a new cluster passes its `first` state instead.
    pub(crate) async fn open(
        node: Arc<RaftNode>,
        disk: Arc<dyn Disk>,
        log: StreamsHandle,
        first: Option<MetaState>,
    ) -> disk::Result<Self> {
        if let Some(state) = first {
            let checkpoint = MetaCheckpoint { state, ..MetaCheckpoint::default() };
            disk.replace(META_FILE, checked_json::encode(&checkpoint)).await?;
        }
        let stored = disk.read(META_FILE).await?;
        let replica = MetaReplica {
            node,
            disk,
            log,
            state: watch::Sender::default(),
            applied: Mutex::default(),
        };
        match stored.map(|stored| checked_json::decode(&stored)) {
            Some(Some(checkpoint)) => replica.begin_at(checkpoint).await,
            Some(None) => replica.fail("the file META is damaged"),
            None => {}
        }
        Ok(replica)
    }

    pub(crate) fn fail(&self, reason: &str) {
        error!(reason, "this core's replica of the cluster's state has failed");
        self.state.send_replace(None);
    }

    pub(crate) async fn apply(
        &self,
        entries: Vec<Entry<TypeConfig>>,
    ) -> serde_json::Result<Vec<Response>> {
        let mut applied = self.applied.lock().await;
        let directory_version = applied.state.directory.version;
        let mut responses = Vec::new();
        for entry in entries {
            let mut response = Response::default();
            if let EntryPayload::Normal(Proposal::Inline(command)) = entry.payload
                && !command.is_empty()
            {
                let answer = applied.state.apply(serde_json::from_slice(&command)?);
                response.meta = serde_json::to_vec(&answer)?.into();
            }
            let Leader { term, node } = leader_of(&entry.log_id);
            (applied.entries, applied.term, applied.node) = (entry.log_id.index + 1, term, node);
            responses.push(response);
        }
        let mut checkpoint = self.state.borrow().map(|state| state.checkpoint).unwrap_or_default();
        // A core that starts while it is cut off applies nothing behind its checkpoint, and must not accept a revoked key.
        let has_new_keys = applied.state.directory.version != directory_version;
        if has_new_keys
            || applied.entries - checkpoint.entries
                > self.node.options.entries_kept.min(CHECKPOINT_ENTRIES)
        {
            match self.disk.replace(META_FILE, checked_json::encode(&*applied)).await {
                Ok(()) => checkpoint = applied.position(),
                Err(error) => {
                    warn!(%error, "the cluster's state cannot be written to its file; will retry");
                }
            }
        }
        self.publish(&applied, checkpoint);
        Ok(responses)
    }

    /// Returns the number of applied entries, and an encoded [`MetaCheckpoint`] that contains them.
    pub(crate) async fn export(&self) -> (u64, Bytes) {
        let applied = self.applied.lock().await;
        (applied.entries, checked_json::encode(&*applied))
    }

    /// Replaces this replica by an export of another one. The members must be last in `metadata`: until they are written, the
    /// replica counts as damaged.
    pub(crate) async fn replace(
        &self,
        checkpoint: MetaCheckpoint,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> tributary_journal::log::streams::Result<()> {
        self.state.send_replace(None);
        self.log.drop_stream(STREAM).await?;
        self.disk.replace(META_FILE, checked_json::encode(&checkpoint)).await?;
        self.log.restart(STREAM, Index(checkpoint.entries)).await?;
        for (key, value) in metadata {
            self.log.put_metadata(STREAM, key, value).await?;
        }
        self.begin_at(checkpoint).await;
        Ok(())
    }

    async fn begin_at(&self, checkpoint: MetaCheckpoint) {
        let mut applied = self.applied.lock().await;
        *applied = checkpoint;
        self.publish(&applied, applied.position());
    }

    fn publish(&self, applied: &MetaCheckpoint, checkpoint: LogPosition) {
        self.node.offer_roster(&applied.state.roster);
        self.node.state.send_replace(Arc::new(applied.state.clone()));
        self.node.access.offer(&applied.state.directory);
        self.state.send_replace(Some(ReplicaState {
            stream: STREAM,
            applied: applied.position(),
            checkpoint,
        }));
    }
}
