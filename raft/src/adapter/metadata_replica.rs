//! A core's replica of the cluster metadata, or of the states of rules. It is in memory, and its
//! last checkpoint is a file.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use openraft::{EntryPayload, RaftLogReader};
use tokio::sync::{Mutex, watch};
use tracing::{error, warn};
use tributary_access::stored::Stored;
use tributary_disk::Disk;
use tributary_metadata::{Checkpoint, Content, RaftGroupId, Rejection};
use tributary_store::{Leader, LogPosition, ReplicaState};
use tributary_wal::Index;
use tributary_wal::streams::{MetadataKey, StreamId, StreamsHandle};

use crate::adapter::types::{Entry, Proposal, TypeConfig, entry_leader};
use crate::node::raft_node::RaftNode;

pub(crate) const METADATA_FILE: &str = "META";
pub(crate) const RULE_STATES_FILE: &str = "RULES";
/// The number of latest entries whose outcomes are kept, so that their proposers can look them up.
const OUTCOMES_KEPT: usize = 1000;
/// The most entries that a replica of the cluster metadata or of the states of rules applies
/// between two checkpoints.
const CHECKPOINT_ENTRIES: u64 = 1000;
const UNKNOWN_COMMAND: &str = "this build cannot read a command";

pub(crate) struct MetadataReplica {
    pub(crate) id: RaftGroupId,
    file: &'static str,
    node: Arc<RaftNode>,
    disk: Arc<dyn Disk>,
    pub(crate) log: StreamsHandle,
    /// The replica's stream and log positions. It is `None` while the replica is absent or damaged.
    pub(crate) state: watch::Sender<Option<ReplicaState>>,
    applied: Mutex<Checkpoint>,
    /// The outcomes of the latest entries, by their indexes. All replicas compute the same ones, so
    /// none is sent over the link.
    outcomes: Mutex<BTreeMap<u64, Result<(), Rejection>>>,
}

impl MetadataReplica {
    /// Opens the replica from its last checkpoint. If `is_new`, as on the first core of a new
    /// cluster, it writes the `first` content as that checkpoint beforehand.
    pub(crate) async fn open(
        node: Arc<RaftNode>,
        disk: Arc<dyn Disk>,
        log: StreamsHandle,
        first: Content,
        is_new: bool,
    ) -> tributary_disk::Result<Self> {
        let (id, file) = match first {
            Content::Metadata(_) => (RaftGroupId::METADATA, METADATA_FILE),
            Content::RuleStates(_) => (RaftGroupId::RULE_STATES, RULE_STATES_FILE),
        };
        let first = Checkpoint::first(first);
        if is_new {
            disk.replace(file, first.encode()).await?;
        }
        let stored = disk.read(file).await?;
        let replica = MetadataReplica {
            id,
            file,
            node,
            disk,
            log,
            state: Default::default(),
            applied: Mutex::new(first),
            outcomes: Default::default(),
        };
        match stored.map(|stored| Checkpoint::decode(&stored)) {
            Some(Some(checkpoint)) => replica.begin_at(checkpoint).await,
            Some(None) => replica.fail(&format!("the file {file} is damaged")),
            None => {}
        }
        Ok(replica)
    }

    pub(crate) fn fail(&self, reason: &str) {
        error!(reason, "this core's replica of {} has failed", self.id);
        self.state.send_replace(None);
    }

    /// Closes the replica, so that it is copied from its leader.
    pub(crate) fn discard(&self) {
        self.state.send_replace(None);
    }

    /// The content that the replica would have if all entries of its log were committed.
    pub(crate) async fn with_whole_log(
        &self,
        mut log: impl RaftLogReader<TypeConfig>,
    ) -> io::Result<Content> {
        let Checkpoint { entries, mut content, .. } = self.applied.lock().await.clone();
        for entry in log.try_get_log_entries(entries..).await? {
            if let Some(command) = entry_command(&entry)
                && content.apply(command).is_none()
            {
                return Err(io::Error::other(UNKNOWN_COMMAND));
            }
        }
        Ok(content)
    }

    pub(crate) async fn apply(&self, entries: &[Entry]) -> Result<(), &'static str> {
        let mut applied = self.applied.lock().await;
        let registry_version = applied.content.registry_version();
        // After an error, openraft starts again with entries that are applied already.
        let next = applied.entries;
        for entry in entries.iter().filter(|entry| entry.log_id.index >= next) {
            if let Some(command) = entry_command(entry) {
                let outcome = applied.content.apply(command).ok_or(UNKNOWN_COMMAND)?;
                let mut outcomes = self.outcomes.lock().await;
                outcomes.insert(entry.log_id.index, outcome);
                if outcomes.len() > OUTCOMES_KEPT {
                    outcomes.pop_first();
                }
            }
            let Leader { term, node } = entry_leader(&entry.log_id);
            applied.entries = entry.log_id.index + 1;
            applied.term = term;
            applied.node = node;
        }
        let mut checkpoint = self.state.borrow().map(|state| state.checkpoint).unwrap_or_default();
        // A core that starts during a network partition applies nothing after its checkpoint, and
        // must not accept a revoked API key.
        let has_new_keys = applied.content.registry_version() != registry_version;
        if has_new_keys
            || applied.entries - checkpoint.entries
                > self.node.options.entries_kept.min(CHECKPOINT_ENTRIES)
        {
            match self.disk.replace(self.file, applied.encode()).await {
                Ok(()) => checkpoint = checkpoint_position(&applied),
                Err(error) => {
                    warn!(%error, "{} cannot be written to its file; will retry", self.id);
                }
            }
        }
        self.publish(&applied, checkpoint);
        Ok(())
    }

    /// The outcome of an entry, if this replica has applied it lately.
    pub(crate) async fn outcome(&self, index: u64) -> Option<Result<(), Rejection>> {
        self.outcomes.lock().await.remove(&index)
    }

    /// Returns the number of applied entries, and an encoded [`Checkpoint`] that contains them.
    pub(crate) async fn export(&self) -> (u64, Bytes) {
        let applied = self.applied.lock().await;
        (applied.entries, applied.encode())
    }

    /// Returns the number of applied entries, and a digest of the content. It is `None` while
    /// entries are being applied, which may wait for the disk.
    pub(crate) fn digest(&self) -> Option<(u64, u64)> {
        let applied = self.applied.try_lock().ok()?;
        Some((applied.entries, applied.digest()))
    }

    /// Replaces this replica by an export of another one. The members must be last in `metadata`:
    /// until they are written, the replica counts as damaged.
    pub(crate) async fn replace(
        &self,
        checkpoint: Checkpoint,
        metadata: Vec<(MetadataKey, Bytes)>,
    ) -> tributary_wal::streams::Result<()> {
        self.state.send_replace(None);
        // The log of a new generation begins with low indexes again.
        self.outcomes.lock().await.clear();
        self.log.drop_stream(StreamId(self.id.0)).await?;
        self.disk.replace(self.file, checkpoint.encode()).await?;
        self.log.restart(StreamId(self.id.0), Index(checkpoint.entries)).await?;
        for (key, value) in metadata {
            self.log.put_metadata(StreamId(self.id.0), key, value).await?;
        }
        self.begin_at(checkpoint).await;
        Ok(())
    }

    async fn begin_at(&self, checkpoint: Checkpoint) {
        let mut applied = self.applied.lock().await;
        *applied = checkpoint;
        self.publish(&applied, checkpoint_position(&applied));
    }

    fn publish(&self, applied: &Checkpoint, checkpoint: LogPosition) {
        match &applied.content {
            Content::Metadata(metadata) => {
                self.node.offer_membership(&metadata.membership);
                self.node.state.send_replace(metadata.clone().into());
                self.node.access.offer(&metadata.tenant_registry);
            }
            Content::RuleStates(states) => {
                self.node.rule_states.send_replace(Arc::new(states.clone()));
            }
        }
        self.state.send_replace(Some(ReplicaState {
            stream: StreamId(self.id.0),
            applied: checkpoint_position(applied),
            checkpoint,
        }));
    }
}

fn entry_command(entry: &Entry) -> Option<&Bytes> {
    let EntryPayload::Normal(Proposal::Inline(command)) = &entry.payload else { return None };
    if command.is_empty() { None } else { Some(command) }
}

pub(crate) fn checkpoint_position(checkpoint: &Checkpoint) -> LogPosition {
    let leader = Leader { term: checkpoint.term, node: checkpoint.node };
    LogPosition { entries: checkpoint.entries, leader }
}
