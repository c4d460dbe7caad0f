//! Copies of whole shards, for members that lack entries which the others have purged.
//!
//! ```text
//! leader ── CatchUp ──▶ member: its group stops
//! leader ◀── Export, ReadFile … ── member: files ▸ next folder ▸ switch ▸ its group starts behind the copy
//!        ── CatchUp ──▶ "caught up"; then entries follow again
//! ```
//!
//! openraft could install a snapshot by itself, but answers nothing for the group meanwhile. To it, the copy looks like a
//! restart of the member.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use openraft::{LogId, Vote};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info, warn};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_journal::log::streams::StreamId;
use tributary_proto::link::{Exported, RaftAnswerKind, RaftRequestKind, ReadFile};
use tributary_proto::{ShardId, Shutdown};
use tributary_store::export::{Manifest, ReadExported};
use tributary_store::{LogPosition, Replica, StoreHandle};

use crate::adapter::log::{MEMBERS, VOTE};
use crate::adapter::network::CoreLinks;
use crate::adapter::types::{
    Peer, StoredMembers, decode_vote, encode_members, encode_vote, last_of,
};
use crate::cluster::metrics::ReplicationMetrics;

/// The beginning of the names of exports for other members. The shard and the member follow.
const PREFIX: &str = "replica-";
/// An export is deleted when no member has read it for this long.
const UNUSED: Duration = Duration::from_secs(600);
/// How long a file is asked for while the other member does not answer.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Exports the shards of this node for other members.
pub(crate) struct ShardExports {
    store: StoreHandle,
    exports: Exports,
    /// Held while a shard is exported. A member that gave up meanwhile gets that export when it asks again.
    exporting: Arc<tokio::sync::Mutex<()>>,
}

/// By name.
type Exports = Arc<Mutex<HashMap<String, Export>>>;

struct Export {
    last_read: Instant,
    /// The answer to the member's request, until it reads a file. Another request then gets a new export.
    unread: Option<Exported>,
}

impl ShardExports {
    /// Also deletes the exports of an earlier process.
    pub(crate) async fn open(store: StoreHandle) -> Self {
        for (name, _) in store.exports().await.unwrap_or_default() {
            if is_of_member(&name) {
                release(&store, &name).await;
            }
        }
        ShardExports { store, exports: Arc::default(), exporting: Arc::default() }
    }

    pub(crate) fn store(&self) -> &StoreHandle {
        &self.store
    }

    /// Exports a shard for a member. An earlier export is used again if the member has read nothing of it, and is deleted
    /// otherwise.
    pub(crate) async fn export(
        &self,
        shard: ShardId,
        node: u64,
        members: &StoredMembers,
    ) -> Result<RaftAnswerKind, String> {
        let name = format!("{PREFIX}{:05}-{node:016x}", shard.0);
        let (store, exports) = (self.store.clone(), self.exports.clone());
        let exporting = self.exporting.clone();
        let members = encode_members(members);
        // It goes on if the member gives up, so that no half of an export is left.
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
            let exported = Exported { name: name.clone(), manifest, members };
            let export = Export { last_read: Instant::now(), unread: Some(exported.clone()) };
            lock(&exports).insert(name.clone(), export);
            tokio::spawn(release_unused(store, exports, name));
            Ok::<_, String>(exported)
        });
        let exported = exported.await.map_err(|error| error.to_string())??;
        Ok(RaftAnswerKind::Exported(exported))
    }

    pub(crate) async fn read(
        &self,
        shard: ShardId,
        ReadFile { export, file }: ReadFile,
    ) -> Result<RaftAnswerKind, String> {
        if let Some(known) = lock(&self.exports).get_mut(&export) {
            *known = Export { last_read: Instant::now(), unread: None };
        }
        let read = self.store.read_exported(&export, shard, file).await;
        let content = read.map_err(|error| error.to_string())?;
        Ok(RaftAnswerKind::File(content.ok_or("the export has no such file")?))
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

/// A replica of this node that lacks entries. Its group must not run.
pub(crate) struct Member<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) stream: StreamId,
    /// The last entry of its log.
    pub(crate) last: Option<LogId<u64>>,
    pub(crate) node: u64,
}

impl Member<'_> {
    /// Replaces the replica by a copy of another member's.
    pub(crate) async fn copy(
        &self,
        (links, from): (&Arc<CoreLinks>, &Peer),
        metrics: &ReplicationMetrics,
        shutdown: &Shutdown,
    ) -> Result<(), String> {
        let Member { replica, stream, last, node } = *self;
        let (shard, group, began) = (replica.shard, u32::from(replica.shard.0), Instant::now());
        let vote =
            replica.log.reader().metadata(stream, VOTE).map_err(|error| error.to_string())?;
        let vote = vote.ok_or("the member has no vote")?;
        let vote = decode_vote(&vote).ok_or("the member's vote is damaged")?;
        let export = links.ask_patiently(from, group, RaftRequestKind::Export(node), Bytes::new());
        let RaftAnswerKind::Exported(Exported { name, manifest, members }) = export.await? else {
            return Err("it sent an answer to another question".into());
        };
        let manifest = Manifest::parse(&manifest)?;
        let part = manifest.parts.into_iter().find(|part| part.shard == shard);
        let part = part.ok_or("the export has another shard")?;
        let (entries, bytes) = (part.entries, part.bytes());
        // If the other member does not answer, it deletes the export later.
        let release =
            links.ask_group(from, group, RaftRequestKind::Release(name.clone()), Bytes::new());
        if last_of(LogPosition { entries, leader: part.leader }) < last {
            let _ = release.await;
            // Another leader has sent entries meanwhile, which this member has acknowledged.
            return Err("it has fewer entries than this member".into());
        }
        // A vote is never older than the last entry of its log.
        let of_last = Vote::new_committed(part.leader.term, part.leader.node);
        let vote = encode_vote(if of_last > vote { &of_last } else { &vote });
        info!(
            shard = shard.0,
            from = from.name,
            bytes,
            "copying the shard, since this core was away for long"
        );
        metrics.bytes_to_copy.set(bytes);
        let (progress, mut came) = mpsc::unbounded_channel();
        let read: ReadExported = {
            let (links, from, name) = (links.clone(), from.clone(), name.clone());
            let shutdown = shutdown.clone();
            Arc::new(move |file: String| {
                let (links, from, shutdown) = (links.clone(), from.clone(), shutdown.clone());
                let request = ReadFile { export: name.clone(), file: file.clone() };
                let progress = progress.clone();
                Box::pin(async move {
                    let read = tokio::select! {
                        read = read_file(&links, &from, group, request) => read,
                        () = shutdown.requested() => Err("the node is stopping".into()),
                    };
                    // Only the metrics need it.
                    let _ = progress.send(read.as_ref().map_or(0, |content| content.len() as u64));
                    read.map(Some)
                        .map_err(|reason| DiskError::new(ErrorKind::Io, file, "copy", reason))
                })
            })
        };
        let count = async {
            while let Some(bytes) = came.recv().await {
                metrics.copied_bytes.add(bytes);
                metrics.bytes_to_copy.sub(bytes);
            }
        };
        // The count ends when the replica drops `read`.
        let replace = replica.replace(part, read, vec![(VOTE, vote), (MEMBERS, members)]);
        let (replaced, ()) = tokio::join!(replace, count);
        let _ = release.await;
        replaced.map_err(|error| error.to_string())?;
        metrics.copies.add(1);
        let seconds = began.elapsed().as_secs_f64();
        info!(shard = shard.0, entries, bytes, seconds, "the shard was copied");
        Ok(())
    }
}

/// Reads a file of an export. A link that breaks for a while does no harm.
async fn read_file(
    links: &CoreLinks,
    from: &Peer,
    group: u32,
    file: ReadFile,
) -> Result<Bytes, String> {
    let began = Instant::now();
    loop {
        match links
            .ask_patiently(from, group, RaftRequestKind::ReadFile(file.clone()), Bytes::new())
            .await
        {
            Ok(RaftAnswerKind::File(content)) => return Ok(content),
            Ok(_) => return Err("it sent an answer to another question".into()),
            Err(error) if began.elapsed() >= PATIENCE => return Err(error),
            Err(error) => debug!(from = from.name, error, "a file cannot be read yet"),
        }
        sleep(RETRY_PAUSE).await;
    }
}
