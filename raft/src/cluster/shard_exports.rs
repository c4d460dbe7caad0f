//! The exports from which other members copy the shards of this core.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use tributary_proto::ShardId;
use tributary_proto::link::{ExportAnswer, ReadFile};
use tributary_store::StoreHandle;

use crate::adapter::types::{StoredMembers, encode_members};
use crate::cluster::raft_group::RaftGroup;

/// The beginning of the names of exports for other members. The shard and the member follow.
const PREFIX: &str = "replica-";
/// An export is deleted when no member has read it for this long.
const UNUSED: Duration = Duration::from_secs(600);

/// Exports the shards of this node for other members.
pub(crate) struct ShardExports {
    store: StoreHandle,
    exports: Exports,
    /// Held while a shard is exported. A member that gave up meanwhile gets that export when it asks again.
    exporting: Arc<tokio::sync::Mutex<()>>,
}

/// The exports by their names.
type Exports = Arc<Mutex<HashMap<String, Export>>>;

struct Export {
    last_read: Instant,
    /// The answer to the member's request, until it reads a file. Another request then gets a new export.
    unread: Option<ExportAnswer>,
}

impl ShardExports {
    pub(crate) fn new(store: StoreHandle) -> Self {
        ShardExports { store, exports: Arc::default(), exporting: Arc::default() }
    }

    /// Exports a shard for a member. An earlier export is used again if the member has read nothing of it, and is deleted
    /// otherwise.
    pub(crate) async fn export(
        &self,
        shard: ShardId,
        node: u64,
        raft_group: &RaftGroup,
    ) -> Result<ExportAnswer, String> {
        let raft = raft_group.raft()?;
        // From now on, the log keeps the entries that the member needs behind its copy.
        raft_group.activity.copy.record();
        let members = raft.with_raft_state(|state| {
            let committed = state.membership_state.committed();
            StoredMembers::new(*committed.log_id(), committed.membership().clone())
        });
        let members = encode_members(&members.await.map_err(|error| error.to_string())?);
        let name = format!("{PREFIX}{:05}-{node:016x}", shard.0);
        let (store, exports) = (self.store.clone(), self.exports.clone());
        let exporting = self.exporting.clone();
        // The task goes on if the member gives up, so that no half of an export is left.
        let exported = tokio::spawn(async move {
            let _turn = exporting.lock().await;
            if let Some(export) = lock(&exports).get_mut(&name)
                && let Some(exported) = export.unread.clone()
            {
                export.last_read = Instant::now();
                return Ok(exported);
            }
            let earlier = lock(&exports).remove(&name);
            if earlier.is_some() {
                release(&store, &name).await;
            }
            let manifest = store.export(&name, &[shard]).await;
            let manifest = manifest.map_err(|error| error.to_string())?.text().into();
            let exported = ExportAnswer { name: name.clone(), manifest, members };
            let export = Export { last_read: Instant::now(), unread: Some(exported.clone()) };
            lock(&exports).insert(name.clone(), export);
            tokio::spawn(release_unused(store, exports, name));
            Ok::<_, String>(exported)
        });
        exported.await.map_err(|error| error.to_string())?
    }

    pub(crate) async fn read(
        &self,
        shard: ShardId,
        ReadFile { export, file, .. }: ReadFile,
    ) -> Result<Bytes, String> {
        if let Some(known) = lock(&self.exports).get_mut(&export) {
            *known = Export { last_read: Instant::now(), unread: None };
        }
        let read = self.store.read_exported(&export, shard, file).await;
        let content = read.map_err(|error| error.to_string())?;
        content.ok_or_else(|| "the export has no such file".into())
    }

    /// Deletes an export soon.
    pub(crate) fn release(&self, name: String) {
        let known = lock(&self.exports).remove(&name);
        if known.is_some() {
            let store = self.store.clone();
            tokio::spawn(async move { release(&store, &name).await });
        }
    }
}

/// Deletes the exports that an earlier process has made for other members.
pub(crate) async fn release_leftovers(store: &StoreHandle) {
    for (name, _) in store.exports().await.unwrap_or_default() {
        if is_of_member(&name) {
            release(store, &name).await;
        }
    }
}

/// Whether an export was made for a member.
fn is_of_member(name: &str) -> bool {
    let parts = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('-'));
    let are_digits = |text: &str, count| {
        text.len() == count && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    parts.is_some_and(|(shard, node)| are_digits(shard, 5) && are_digits(node, 16))
}

async fn release(store: &StoreHandle, name: &str) {
    if let Err(error) = store.release(name).await {
        warn!(name, %error, "an export for another core cannot be deleted; the next start tries again");
    }
}

fn lock(exports: &Exports) -> MutexGuard<'_, HashMap<String, Export>> {
    exports.lock().expect("nothing panics while it is held")
}

async fn release_unused(store: StoreHandle, exports: Exports, name: String) {
    loop {
        let Some(last) = lock(&exports).get(&name).map(|export| export.last_read) else { return };
        if last.elapsed() >= UNUSED {
            lock(&exports).remove(&name);
            return release(&store, &name).await;
        }
        sleep_until(last + UNUSED).await;
    }
}
