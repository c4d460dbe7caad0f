//! A core's replica of the cluster metadata. It is in memory, and its last checkpoint in the file `METADATA`.

use std::sync::Arc;

use bytes::Bytes;
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tracing::{error, warn};
use tributary_journal::disk::{self, Disk};
use tributary_journal::log::Index;
use tributary_journal::log::streams::{MetadataKey, StreamId, StreamsHandle};
use tributary_store::{Leader, LogPosition, ReplicaState};

use crate::adapter::types::{Entry, Proposal, Response, leader_of};
use crate::node::raft_node::RaftNode;
use crate::state::checked_json;
use crate::state::cluster_metadata::ClusterMetadata;
use crate::state::raft_group_id::RaftGroupId;

pub(crate) const METADATA_FILE: &str = "META";
const STREAM: StreamId = StreamId(RaftGroupId::METADATA.0);
/// The most entries between two checkpoints.
const CHECKPOINT_ENTRIES: u64 = 1000;

pub(crate) struct MetadataReplica {
    node: Arc<RaftNode>,
    disk: Arc<dyn Disk>,
    pub(crate) log: StreamsHandle,
    /// `None` while the replica is absent or damaged.
    pub(crate) state: watch::Sender<Option<ReplicaState>>,
    applied: Mutex<MetadataCheckpoint>,
}

/// The cluster metadata after a number of entries, the last of which is from the leader `node` in `term`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MetadataCheckpoint {
    entries: u64,
    term: u64,
    node: u64,
    state: ClusterMetadata,
}

impl MetadataCheckpoint {
    pub(crate) fn position(&self) -> LogPosition {
        LogPosition { entries: self.entries, leader: Leader { term: self.term, node: self.node } }
    }
}

impl MetadataReplica {
    /// Reads the last checkpoint. The first core of a new cluster passes its `first` state instead.
    pub(crate) async fn open(
        node: Arc<RaftNode>,
        disk: Arc<dyn Disk>,
        log: StreamsHandle,
        first: Option<ClusterMetadata>,
    ) -> disk::Result<Self> {
        if let Some(state) = first {
            let checkpoint = MetadataCheckpoint { state, ..MetadataCheckpoint::default() };
            disk.replace(METADATA_FILE, checked_json::encode(&checkpoint)).await?;
        }
        let stored = disk.read(METADATA_FILE).await?;
        let replica = MetadataReplica {
            node,
            disk,
            log,
            state: watch::Sender::default(),
            applied: Mutex::default(),
        };
        match stored.map(|stored| checked_json::decode(&stored)) {
            Some(Some(checkpoint)) => replica.begin_at(checkpoint).await,
            Some(None) => replica.fail("the file METADATA is damaged"),
            None => {}
        }
        Ok(replica)
    }

    pub(crate) fn fail(&self, reason: &str) {
        error!(reason, "this core's replica of the cluster metadata has failed");
        self.state.send_replace(None);
    }

    pub(crate) async fn apply(&self, entries: Vec<Entry>) -> serde_json::Result<Vec<Response>> {
        let mut applied = self.applied.lock().await;
        let registry_version = applied.state.tenant_registry.version;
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
        // A core that starts during a network partition applies nothing after its checkpoint, and must not accept a revoked API key.
        let has_new_keys = applied.state.tenant_registry.version != registry_version;
        if has_new_keys
            || applied.entries - checkpoint.entries
                > self.node.options.entries_kept.min(CHECKPOINT_ENTRIES)
        {
            match self.disk.replace(METADATA_FILE, checked_json::encode(&*applied)).await {
                Ok(()) => checkpoint = applied.position(),
                Err(error) => {
                    warn!(%error, "the cluster metadata cannot be written to its file; will retry");
                }
            }
        }
        self.publish(&applied, checkpoint);
        Ok(responses)
    }

    /// Returns the number of applied entries, and an encoded [`MetadataCheckpoint`] that contains them.
    pub(crate) async fn export(&self) -> (u64, Bytes) {
        let applied = self.applied.lock().await;
        (applied.entries, checked_json::encode(&*applied))
    }

    /// Replaces this replica by an export of another one. The members must be last in `metadata`: until they are written, the
    /// replica counts as damaged.
    pub(crate) async fn replace(
        &self,
        checkpoint: MetadataCheckpoint,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> tributary_journal::log::streams::Result<()> {
        self.state.send_replace(None);
        self.log.drop_stream(STREAM).await?;
        self.disk.replace(METADATA_FILE, checked_json::encode(&checkpoint)).await?;
        self.log.restart(STREAM, Index(checkpoint.entries)).await?;
        for (key, value) in metadata {
            self.log.put_metadata(STREAM, key, value).await?;
        }
        self.begin_at(checkpoint).await;
        Ok(())
    }

    async fn begin_at(&self, checkpoint: MetadataCheckpoint) {
        let mut applied = self.applied.lock().await;
        *applied = checkpoint;
        self.publish(&applied, applied.position());
    }

    fn publish(&self, applied: &MetadataCheckpoint, checkpoint: LogPosition) {
        self.node.offer_membership(&applied.state.membership);
        self.node.state.send_replace(Arc::new(applied.state.clone()));
        self.node.access.offer(&applied.state.tenant_registry);
        self.state.send_replace(Some(ReplicaState {
            stream: STREAM,
            applied: applied.position(),
            checkpoint,
        }));
    }
}
