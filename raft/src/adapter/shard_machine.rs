//! A shard as openraft's state machine.
//!
//! A snapshot of a shard has no data: a member that needs it copies the shard's files. The snapshot only names the
//! members and the last entry that openraft may purge. That entry is usually earlier than the last checkpoint, on purpose:
//! openraft waits until a member has all entries of the snapshot, and a copy of a busy shard is always older than the
//! latest checkpoint.

use std::sync::Arc;
use std::time::Duration;

use openraft::storage::RaftStateMachine;
use openraft::{
    AnyError, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageIOError,
};
use tributary_journal::log::Index;
use tributary_journal::log::streams::StreamId;
use tributary_proto::link::CoreMember;
use tributary_store::Replica;

use crate::adapter::log::RaftLog;
use crate::adapter::types::{Response, StorageError, StoredMembers, TypeConfig, last_of};

#[derive(Clone)]
pub(crate) struct ShardMachine {
    pub(crate) replica: Arc<Replica>,
    pub(crate) stream: StreamId,
    pub(crate) log: RaftLog,
    pub(crate) members: StoredMembers,
}

/// The pause before `apply` tries again after an open shard has refused entries, as it does when it has no room.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl ShardMachine {
    fn snapshot(&self) -> Snapshot<TypeConfig> {
        let last_log_id = self.log.last_released();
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
        let applied = self.replica.state.borrow().and_then(|state| last_of(state.applied));
        Ok((applied, self.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Response>, StorageError>
    where
        I: IntoIterator<Item = Entry<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut wanted = 0;
        let mut until = Index(0);
        for entry in entries {
            if let EntryPayload::Membership(members) = entry.payload {
                self.members = StoredMembers::new(Some(entry.log_id), members);
                self.log.save_members(&self.members).await?;
            }
            wanted += 1;
            until = Index(entry.log_id.index + 1);
        }
        let response = |commands| Response { commands, ..Response::default() };
        let mut responses = Vec::new();
        while responses.len() < wanted {
            match self.replica.apply(self.stream, until).await {
                Ok(answers) if answers.is_empty() => {
                    return Err(self.error("the shard has applied later entries already"));
                }
                Ok(answers) => responses.extend(answers.into_iter().map(response)),
                Err(_) if self.replica.is_current(self.stream) => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                // The shard is closed or has a different log now. openraft starts again once the shard is open.
                Err(error) => return Err(self.error(&error.to_string())),
            }
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Vec<u8>>, StorageError> {
        Err(self.error("a shard is copied while openraft does not run"))
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, CoreMember>,
        _: Box<Vec<u8>>,
    ) -> Result<(), StorageError> {
        Err(self.error("a shard is copied while openraft does not run"))
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        Ok(Some(self.snapshot()))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for ShardMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        Ok(self.snapshot())
    }
}
