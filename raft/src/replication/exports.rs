//! The exports from which other members copy the replicas of this core.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::LogIdOptionExt;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::warn;
use tributary_proto::ShardId;
use tributary_proto::link::{Export, ExportResponse, ForwardOutcome, ReadFile};
use tributary_store::StoreHandle;
use tributary_store::export::ExportError;

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::network::vote_to_wire;
use crate::adapter::types::encode_members;
use crate::error::ReplicationError;
use crate::replication::copy_error::CopyError;
use crate::replication::proposals::PROPOSE_TIMEOUT;
use crate::replication::raft_group::RaftGroup;

/// The beginning of the names of the exports that a process needs only while it runs.
pub(super) const PREFIX: &str = "replica-";
/// How long an export is kept while no member reads it.
const UNUSED: Duration = Duration::from_secs(600);
/// The backoff after an unused export could not be deleted.
const RETRY_BACKOFF: Duration = Duration::from_secs(60);

/// Exports the replicas of this core for other members.
pub(crate) struct ReplicaExports {
    store: StoreHandle,
    exports: Exports,
    /// Held while a shard is exported, which reads all its files.
    exporting: Arc<tokio::sync::Mutex<()>>,
}

/// When each export that has not been deleted was last read, by its name.
type Exports = Arc<Mutex<HashMap<String, Instant>>>;

impl ReplicaExports {
    pub(crate) fn new(store: StoreHandle) -> Self {
        ReplicaExports { store, exports: Arc::default(), exporting: Arc::default() }
    }

    /// Exports the replica of a Raft group that this core leads.
    pub(crate) async fn export(
        &self,
        group: &RaftGroup,
        request: Export,
    ) -> Result<ExportResponse, CopyError> {
        let instance = group.instance()?;
        let vote = instance.leading_vote().ok_or(CopyError::Deposed)?;
        // From now on, the log keeps the entries that the member needs after its copy.
        group.activity.copy.record();
        if request.has_no_log {
            // A quorum commits this entry without the member. So the export has all that the
            // member can have acknowledged, and no candidate for which it may have voted can still
            // win.
            let written = timeout(PROPOSE_TIMEOUT, group.write(Bytes::new()))
                .await
                .map_err(|_| ReplicationError::NoLeader)??;
            if !matches!(written, ForwardOutcome::Applied(_)) {
                return Err(CopyError::Deposed);
            }
        }
        let members = instance.log.members()?;
        let name = format!("{PREFIX}{:05}-{:016x}", group.id.0, request.node);
        let (entries, content) = match &instance.replica {
            LocalReplica::Meta(meta) => meta.export().await,
            LocalReplica::Shard(replica) => self.export_shard(replica.shard, name.clone()).await?,
        };
        if instance.vote() != vote
            || instance.log.members()? != members
            || members.log_id().next_index() > entries
        {
            self.release(&name).await;
            return Err(CopyError::MembersChanged);
        }
        Ok(ExportResponse {
            name,
            content,
            members: encode_members(&members),
            vote: Some(vote_to_wire(&vote)),
        })
    }

    /// Returns the number of entries in the export, and its manifest. An earlier export of this
    /// name is deleted.
    async fn export_shard(&self, shard: ShardId, name: String) -> Result<(u64, Bytes), CopyError> {
        let store = self.store.clone();
        let exports = self.exports.clone();
        let turn = self.exporting.clone().lock_owned().await;
        // The task continues if the member gives up, so that no partial export is left.
        let exported = tokio::spawn(async move {
            let _turn = turn;
            delete(&store, &exports, &name).await?;
            let manifest = store.export(&name, &[shard]).await?;
            exports.lock().insert(name.clone(), Instant::now());
            tokio::spawn(release_unused(store, exports, name));
            Ok((manifest.parts[0].entries, manifest.text().into()))
        });
        exported.await.map_err(ReplicationError::Task)?
    }

    pub(crate) async fn read(
        &self,
        shard: ShardId,
        ReadFile { export, file, .. }: ReadFile,
    ) -> Result<Bytes, CopyError> {
        *self.exports.lock().get_mut(&export).ok_or(CopyError::ExportGone)? = Instant::now();
        let read = self.store.read_export(&export, shard).await?;
        let content = read(file).await.map_err(ExportError::Disk)?;
        content.ok_or(CopyError::UnknownFile)
    }

    pub(crate) async fn release(&self, name: &str) {
        if self.exports.lock().contains_key(name) {
            let store = self.store.clone();
            let exports = self.exports.clone();
            let name = name.to_owned();
            // The task continues if the member gives up.
            let _ = tokio::spawn(async move { release(&store, &exports, &name).await }).await;
        }
    }
}

/// Deletes the exports that an earlier process has made, for other members or for the backup.
pub(crate) async fn release_leftovers(store: &StoreHandle) {
    for (name, _) in store.exports().await.unwrap_or_default() {
        if name.starts_with(PREFIX)
            && let Err(error) = store.release(&name).await
        {
            warn!(name, %error, "a leftover export cannot be deleted; the next start tries again");
        }
    }
}

/// Deletes an export if it exists. It stays in `exports` after an error, so that `release_unused`
/// tries again.
async fn delete(store: &StoreHandle, exports: &Exports, name: &str) -> Result<(), ExportError> {
    match store.release(name).await {
        Ok(()) | Err(ExportError::Unknown { .. }) => {
            exports.lock().remove(name);
            Ok(())
        }
        Err(error) => Err(error),
    }
}

async fn release(store: &StoreHandle, exports: &Exports, name: &str) {
    if let Err(error) = delete(store, exports, name).await {
        warn!(name, %error, "an export for another core cannot be deleted; will retry");
    }
}

/// Deletes an export once it is unused. Returns when the export is gone.
async fn release_unused(store: StoreHandle, exports: Exports, name: String) {
    loop {
        let Some(last) = exports.lock().get(&name).copied() else { return };
        if last.elapsed() < UNUSED {
            sleep_until(last + UNUSED).await;
        } else {
            release(&store, &exports, &name).await;
            sleep(RETRY_BACKOFF).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_disk::memory::{Fault, MemoryDisk, Operation};
    use tributary_runtime::Shutdown;
    use tributary_store::{Options, Store};

    use super::*;
    use crate::adapter::test_member::node;
    use crate::replication::raft_groups::RaftGroups;

    const SHARD: ShardId = ShardId(0);
    const NAME: &str = "replica-00000-0000000000000002";

    /// Returns the exports of a store that has one export, and a disk that cannot delete it.
    async fn with_an_export_that_cannot_be_deleted() -> (ReplicaExports, MemoryDisk) {
        let disk = MemoryDisk::new();
        let options = Options { shards: 1, ..Options::default() };
        let groups = RaftGroups::new(&options, node(1));
        let (store, handle, log, replicas) =
            Store::open(Arc::new(disk.clone()), options, groups, &[SHARD]).await.unwrap();
        let (keep, shutdown) = Shutdown::channel();
        tokio::spawn(async move {
            store.run(shutdown).await;
            drop((keep, log, replicas));
        });
        let exports = ReplicaExports::new(handle);
        exports.export_shard(SHARD, NAME.into()).await.unwrap();
        disk.fail(Fault::always(Operation::Name).under("exports"));
        (exports, disk)
    }

    async fn count(exports: &ReplicaExports) -> usize {
        exports.store.exports().await.unwrap().len()
    }

    #[tokio::test(start_paused = true)]
    async fn member_gets_a_new_export_after_its_last_one_could_not_be_deleted() {
        let (exports, disk) = with_an_export_that_cannot_be_deleted().await;
        exports.export_shard(SHARD, NAME.into()).await.unwrap_err();
        disk.clear_faults();
        exports.export_shard(SHARD, NAME.into()).await.unwrap();
        assert_eq!(count(&exports).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn failed_deletion_is_retried_until_the_export_is_gone() {
        let (exports, disk) = with_an_export_that_cannot_be_deleted().await;
        exports.release(NAME).await;
        sleep(UNUSED + RETRY_BACKOFF / 2).await;
        assert_eq!(count(&exports).await, 1);
        disk.clear_faults();
        sleep(RETRY_BACKOFF).await;
        assert_eq!(count(&exports).await, 0);
        assert!(exports.exports.lock().is_empty());
    }
}
