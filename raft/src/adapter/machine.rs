//! A local replica as openraft's state machine.
//!
//! A snapshot has no data: a member that needs it copies the leader's replica. The snapshot only
//! names the members and the last entry that openraft may purge. That entry is usually earlier than
//! the last checkpoint, on purpose: openraft waits until a member has all entries of the snapshot,
//! and a copy of a busy shard is always older than the latest checkpoint.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftSnapshotBuilder};
use tributary_runtime::Shutdown;
use tributary_store::Replica;
use tributary_wal::Index;

use crate::adapter::activity::Activity;
use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log::RaftLog;
use crate::adapter::types::{
    Entry, LogId, Response, Snapshot, SnapshotMeta, StoredMembers, TypeConfig, last_log_id_before,
};

pub(crate) type Raft = openraft::Raft<TypeConfig, Machine>;

#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) replica: LocalReplica,
    pub(crate) log: RaftLog,
    pub(crate) members: StoredMembers,
    pub(crate) activity: Arc<Activity>,
    /// Ends the work of the state machine, which openraft leaves running after its own end.
    pub(crate) shutdown: Shutdown,
}

/// The backoff before `apply` retries after an open shard has rejected entries, as it does when it
/// has no free space.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

impl Machine {
    fn snapshot(&self) -> Snapshot {
        let last_log_id = self.log.index().last_released();
        let last_membership = self.members.clone();
        let meta = SnapshotMeta { last_log_id, last_membership };
        Snapshot { meta, snapshot: () }
    }

    /// Makes a shard apply `count` entries, which it reads from the log itself.
    async fn apply_to_shard(
        &self,
        shard: &Replica,
        count: usize,
        until: Index,
    ) -> io::Result<Vec<Response>> {
        let mut responses = Vec::new();
        while responses.len() < count {
            if self.shutdown.is_requested() {
                return Err(self.error("openraft has ended"));
            }
            match shard.apply(self.log.stream, until).await {
                Ok(answers) if answers.is_empty() => {
                    return Err(self.error("the shard has applied later entries already"));
                }
                Ok(answers) => {
                    self.activity.applying.record();
                    responses.extend(answers);
                }
                Err(_) if shard.is_current(self.log.stream) => {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                // The shard is closed or has a different log now. openraft starts again once the
                // shard is open.
                Err(error) => return Err(self.error(&error.to_string())),
            }
        }
        Ok(responses)
    }

    fn error(&self, reason: &str) -> io::Error {
        io::Error::other(format!("{}: {reason}", self.replica.id()))
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembers)> {
        let state = self.replica.state().ok_or_else(|| self.error("the replica has failed"))?;
        Ok((last_log_id_before(state.applied), self.members.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let (entries, responders): (Vec<Entry>, Vec<_>) = entries.try_collect().await?;
        for entry in &entries {
            // After a restart, entries come again that are older than the saved members.
            if let EntryPayload::Membership(members) = &entry.payload
                && Some(entry.log_id) > *self.members.log_id()
            {
                self.members = StoredMembers::new(Some(entry.log_id), members.clone());
                self.log.save_members(&self.members).await?;
            }
        }
        let until = Index(entries.last().map_or(0, |last| last.log_id.index + 1));
        self.activity.applying.record();
        let responses = match &self.replica {
            LocalReplica::Shard(shard) => self.apply_to_shard(shard, entries.len(), until).await,
            LocalReplica::Meta(meta) => meta
                .apply(&entries)
                .await
                .map(|()| vec![Vec::new(); entries.len()])
                .map_err(|reason| self.error(reason)),
        };
        self.activity.applying.clear();
        for (responder, response) in responders.into_iter().zip(responses?) {
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta, _: ()) -> io::Result<()> {
        Err(self.error("a replica is copied while openraft does not run"))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshot = self.snapshot();
        // A replica that lacks purged entries has no snapshot of them. openraft then refuses to
        // start, and reports that cause.
        let entries = snapshot.meta.last_log_id.next_index();
        let is_behind = self.replica.state().is_some_and(|state| state.applied.entries < entries);
        Ok((!is_behind).then_some(snapshot))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.snapshot())
    }
}
