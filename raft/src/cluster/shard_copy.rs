//! Copies a whole shard to a member that lacks entries which the leader has purged.
//!
//! ```text
//! leader ── CatchUp ─────────────▶ member: stops openraft
//! leader ◀── Export, ReadFile … ── member: writes the files to a new folder, switches to it, starts openraft
//! leader ── CatchUp ─────────────▶ member: "caught up"; then entries follow again
//! ```
//!
//! openraft could install a snapshot by itself, but the member would answer nothing meanwhile. To openraft, the copy looks like
//! a restart of the member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::Vote;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};
use tributary_journal::disk::{DiskError, ErrorKind};
use tributary_link::Link;
use tributary_proto::Shutdown;
use tributary_proto::link::{Export, ExportAnswer, ReadFile, ReleaseExport};
use tributary_store::export::{Manifest, ReadExported};
use tributary_store::{LogPosition, Replica};

use crate::adapter::log::{MEMBERS, RaftLog, VOTE};
use crate::adapter::types::{encode_vote, last_of};
use crate::cluster::metrics::ReplicationMetrics;
use crate::cluster::raft_node::RaftNode;

/// How long a file is asked for again while the other core does not answer.
const FILE_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Replaces a local replica by a copy of another core's replica. openraft must not run on the local one.
pub(crate) struct ShardCopy<'a> {
    pub(crate) replica: &'a Replica,
    pub(crate) log: &'a RaftLog,
    pub(crate) node: &'a RaftNode,
    /// The id of the other core.
    pub(crate) from: u64,
    pub(crate) metrics: &'a Arc<ReplicationMetrics>,
    pub(crate) shutdown: &'a Shutdown,
}

impl ShardCopy<'_> {
    pub(crate) async fn run(&self) -> Result<(), String> {
        let request = Export { shard: self.replica.shard.0.into(), node: self.node.id };
        let export = self.node.ask(self.from, request, Bytes::new()).await?;
        let release = ReleaseExport { export: export.name.clone() };
        let imported = self.import(export).await;
        // If the other core does not answer, it deletes the export later.
        let _ = self.node.quick_link(self.from)?.ask(release, Bytes::new()).await;
        imported
    }

    async fn import(&self, export: ExportAnswer) -> Result<(), String> {
        let began = Instant::now();
        let shard = self.replica.shard;
        let manifest = Manifest::parse(&export.manifest)?;
        let part = manifest.parts.into_iter().find(|part| part.shard == shard);
        let part = part.ok_or("the export has another shard")?;
        let (entries, bytes) = (part.entries, part.bytes());
        if last_of(LogPosition { entries, leader: part.leader }) < self.log.last() {
            // Another leader has sent entries meanwhile, which this member has acknowledged.
            return Err("the export has fewer entries than this replica".into());
        }
        let own_vote = self.log.vote().map_err(|error| error.to_string())?;
        let own_vote = own_vote.ok_or("this replica has no vote")?;
        // A member's vote must never be older than the last entry of its log.
        let leaders_vote = Vote::new_committed(part.leader.term, part.leader.node);
        let vote = if leaders_vote > own_vote { leaders_vote } else { own_vote };
        let from = &self.node.cores[&self.from].name;
        info!(shard = shard.0, from, bytes, "copying the shard, since this core was away for long");
        self.metrics.bytes_to_copy.set(bytes);
        let metadata = vec![(VOTE, encode_vote(&vote)), (MEMBERS, export.members)];
        let replaced = self.replica.replace(part, self.file_reader(export.name)?, metadata).await;
        replaced.map_err(|error| error.to_string())?;
        self.metrics.copies.add(1);
        let seconds = began.elapsed().as_secs_f64();
        info!(shard = shard.0, entries, bytes, seconds, "the shard was copied");
        Ok(())
    }

    /// Returns the function by which the store reads the files of an export.
    fn file_reader(&self, export: String) -> Result<ReadExported, String> {
        let shard = self.replica.shard.0.into();
        let link = self.node.bulk_link(self.from)?;
        let metrics = self.metrics.clone();
        let shutdown = self.shutdown.clone();
        Ok(Arc::new(move |file: String| {
            let request = ReadFile { shard, export: export.clone(), file: file.clone() };
            let read = read_file(link.clone(), request, shutdown.clone());
            let metrics = metrics.clone();
            Box::pin(async move {
                let failed = |reason| DiskError::new(ErrorKind::Io, file, "copy", reason);
                let content = read.await.map_err(failed)?;
                metrics.copied_bytes.add(content.len() as u64);
                metrics.bytes_to_copy.sub(content.len() as u64);
                Ok(Some(content))
            })
        }))
    }
}

/// Reads a file of an export. A link that breaks for a while does no harm.
async fn read_file(
    link: Arc<Link>,
    request: ReadFile,
    shutdown: Shutdown,
) -> Result<Bytes, String> {
    let began = Instant::now();
    loop {
        let answer = tokio::select! {
            answer = link.ask(request.clone(), Bytes::new()) => answer,
            () = shutdown.requested() => return Err("the core is stopping".into()),
        };
        match answer {
            Ok(content) => return Ok(content),
            Err(error) if began.elapsed() >= FILE_TIMEOUT => return Err(error.to_string()),
            Err(error) => debug!(%error, "a file of an export cannot be read yet"),
        }
        sleep(RETRY_PAUSE).await;
    }
}
