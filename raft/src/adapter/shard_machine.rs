//! A shard as openraft's state machine. Its rows and checkpoints take the place of snapshots: see `snapshots`.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageIOError,
};
use tributary_journal::log::Index;
use tributary_journal::log::streams::StreamId;
use tributary_store::{LogPosition, Replica};

use crate::adapter::log::RaftLog;
use crate::adapter::types::{Peer, Response, StorageError, StoredMembers, TypeConfig, last_of};

#[derive(Clone)]
pub(crate) struct ShardMachine {
    pub(crate) replica: Arc<Replica>,
    pub(crate) stream: StreamId,
    pub(crate) log: RaftLog,
    pub(crate) members: StoredMembers,
}

/// How long to wait while the shard has no room for more entries.
const ROOM_PAUSE: Duration = Duration::from_millis(100);

impl ShardMachine {
    fn position(&self, of: impl Fn(&tributary_store::ReplicaState) -> LogPosition) -> LogPosition {
        self.replica.state.borrow().as_ref().map(of).unwrap_or_default()
    }

    /// What the shard's last checkpoint contains. Its rows stay where they are.
    fn checkpoint(&self) -> Snapshot<TypeConfig> {
        let checkpoint = self.position(|state| state.checkpoint);
        self.log.are_durable(checkpoint.entries);
        let last_log_id = last_of(checkpoint);
        let snapshot_id = last_log_id.map_or_else(String::new, |id| id.to_string());
        let last_membership = self.members.clone();
        let meta = SnapshotMeta { last_log_id, last_membership, snapshot_id };
        Snapshot { meta, snapshot: Box::default() }
    }

    fn error(&self, reason: &str) -> StorageError {
        let reason = format!("shard {}: {reason}", self.replica.shard.0);
        StorageIOError::write_state_machine(AnyError::error(reason)).into()
    }
}

impl RaftStateMachine<TypeConfig> for ShardMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId<u64>>, StoredMembers), StorageError> {
        Ok((last_of(self.position(|state| state.applied)), self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Response>, StorageError>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (mut responses, mut wanted, mut until) = (Vec::new(), 0, Index(0));
        for entry in entries {
            if let EntryPayload::Membership(members) = entry.payload {
                self.members = StoredMembers::new(Some(entry.log_id), members);
                self.log.save_members(&self.members).await?;
            }
            (wanted, until) = (wanted + 1, Index(entry.log_id.index + 1));
        }
        while responses.len() < wanted {
            match self.replica.apply(self.stream, until).await {
                Ok(answers) if answers.is_empty() => {
                    return Err(self.error("the shard has applied later entries already"));
                }
                Ok(answers) => responses.extend(answers.into_iter().map(Response::Shard)),
                Err(_) if self.replica.is_current(self.stream) => {
                    tokio::time::sleep(ROOM_PAUSE).await;
                }
                // The group starts again once the shard is open.
                Err(error) => return Err(self.error(&error.to_string())),
            }
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<u8>>, StorageError> {
        Err(self.error("a shard is copied while its group does not run"))
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, Peer>,
        _: Box<Vec<u8>>,
    ) -> Result<(), StorageError> {
        Err(self.error("a shard is copied while its group does not run"))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        Ok(Some(self.checkpoint()))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for ShardMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        Ok(self.checkpoint())
    }
}
