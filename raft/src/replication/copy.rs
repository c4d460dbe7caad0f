//! Snapshot transfer: the one way to get a replica, whether the core is new, was down for a long
//! time, or has damaged data.
//!
//! ```text
//! leader ── Heartbeat or CatchUp ──▶ core: stops openraft, if it runs
//! leader ◀── Export, ReadFile … ──── core: writes the files to a new folder, switches to it, starts openraft
//! leader ── AppendEntries ─────────▶ core: gets the entries after the copy
//! ```
//!
//! openraft could install a snapshot by itself, but the member would not respond meanwhile. To
//! openraft, the copy looks like a restart of the member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use tracing::{debug, info};
use tributary_access::stored::Stored;
use tributary_disk::{DiskError, ErrorKind};
use tributary_link::LinkError;
use tributary_metadata::Checkpoint;
use tributary_proto::Timeline;
use tributary_proto::link::{Export, ExportResponse, ReadFile, ReleaseExport};
use tributary_runtime::{Gauge, Shutdown};
use tributary_store::export::{Import, Manifest, Part, ReadExported};
use tributary_store::{LogPosition, Replica};
use tributary_wal::streams::MetadataKey;

use crate::adapter::local_replica::LocalReplica;
use crate::adapter::log::RaftLog;
use crate::adapter::metadata_replica::checkpoint_position;
use crate::adapter::network::required_vote;
use crate::adapter::types::{MEMBERS, VOTE, encode_vote, last_log_id_before};
use crate::error::ReplicationError;
use crate::node::peer::{Peer, Traffic};
use crate::node::raft_node::RaftNode;
use crate::replication::copy_error::CopyError;
use crate::replication::copy_limits::CopyLimits;
use crate::replication::metrics::ReplicationMetrics;

/// How long the read of a file is retried while the other core does not respond. The copies of
/// other shards may wait meanwhile.
const FILE_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Replaces a local replica by a copy of the leader's. openraft must not run on the local one.
pub(crate) struct ReplicaCopy<'a> {
    pub(crate) replica: &'a LocalReplica,
    /// The log of the local replica, or `None` if the replica is absent or damaged.
    pub(crate) log: Option<RaftLog>,
    pub(crate) node: &'a Arc<RaftNode>,
    pub(crate) from: Arc<Peer>,
    pub(crate) metrics: &'a Arc<ReplicationMetrics>,
    pub(crate) limits: &'a Arc<CopyLimits>,
    pub(crate) bytes_to_copy: &'a Arc<Gauge>,
    pub(crate) shutdown: &'a Shutdown,
}

impl ReplicaCopy<'_> {
    pub(crate) async fn run(&self) -> Result<(), CopyError> {
        let request = Export {
            raft_group: self.replica.id().0,
            node: self.node.id,
            has_no_log: self.log.is_none(),
        };
        let export = self.node.ask(self.from.id, Traffic::Bulk, request, Bytes::new()).await?;
        match self.replica {
            LocalReplica::Meta(meta) => {
                let checkpoint =
                    Checkpoint::decode(&export.content).ok_or(CopyError::DamagedCheckpoint)?;
                let metadata = self.metadata(&export, checkpoint_position(&checkpoint))?;
                Ok(meta.replace(checkpoint, metadata).await?)
            }
            LocalReplica::Shard(shard) => {
                let imported = self.import(shard, &export).await;

                // If the other core does not respond, it deletes the export later.
                let _ = self
                    .from
                    .ask(Traffic::Bulk, ReleaseExport { export: export.name }, Bytes::new())
                    .await;
                imported
            }
        }
    }

    /// Returns the vote and the members to store in the log of the copied replica. A replica must
    /// never go back, so this keeps the local vote if that is higher, and fails if the local log is
    /// ahead of the export.
    fn metadata(
        &self,
        export: &ExportResponse,
        position: LogPosition,
    ) -> Result<Vec<(MetadataKey, Bytes)>, CopyError> {
        let mut vote = required_vote(export.vote)?;
        if Timeline::from_term(vote.leader_id.term)
            < self.node.membership().timeline_of(self.replica.id().number())
        {
            return Err(CopyError::EarlierTimeline);
        }
        if let Some(log) = &self.log {
            if last_log_id_before(position) < log.last() {
                return Err(CopyError::FewerEntries);
            }
            if let Some(own) = log.vote()?
                && own > vote
            {
                vote = own;
            }
        }
        Ok(vec![(VOTE, encode_vote(&vote)), (MEMBERS, export.members.clone())])
    }

    async fn import(&self, replica: &Replica, export: &ExportResponse) -> Result<(), CopyError> {
        let began = Instant::now();
        let manifest = Manifest::parse(&export.content).map_err(CopyError::DamagedManifest)?;
        let part = manifest.parts.into_iter().find(|part| part.shard == replica.shard);
        let part = part.ok_or(CopyError::OtherShard)?;
        let entries = part.entries;
        let bytes = part.bytes();
        let metadata = self.metadata(export, LogPosition { entries, leader: part.leader })?;
        self.bytes_to_copy.set(bytes);
        let import = Import { read: self.file_reader(export.name.clone(), &part), part };
        let replaced = replica.replace(Some(import), metadata).await;
        self.bytes_to_copy.set(0);
        replaced?;
        self.metrics.copies.add(1);
        let from = self.node.membership().name(self.from.id);
        let seconds = began.elapsed().as_secs_f64();
        info!(shard = replica.shard.0, from, entries, bytes, seconds, "the shard was copied");
        Ok(())
    }

    /// Returns the function by which the store reads the files of an export.
    fn file_reader(&self, export: String, part: &Part) -> ReadExported {
        let sizes: BTreeMap<_, _> =
            part.files.iter().map(|file| (file.name.clone(), file.bytes)).collect();
        let limits = self.limits.clone();
        let shard = self.replica.id().0;
        let from = self.from.clone();
        let node = self.node.clone();
        let metrics = self.metrics.clone();
        let bytes_to_copy = self.bytes_to_copy.clone();
        let shutdown = self.shutdown.clone();
        Arc::new(move |file: String| {
            let request = ReadFile { shard, export: export.clone(), file: file.clone() };
            let read = read_file(from.clone(), request, sizes[&file], limits.clone());
            let shutdown = shutdown.clone();
            let metrics = metrics.clone();
            let bytes_to_copy = bytes_to_copy.clone();
            let is_low_on_space = node.is_low_on_space(node.id);
            Box::pin(async move {
                let failed = |kind, reason| DiskError::new(kind, file, "copy", reason);
                if is_low_on_space {
                    return Err(failed(ErrorKind::Full, "the disk is nearly full".to_owned()));
                }
                let read = tokio::select! {
                    read = read => read,
                    () = shutdown.requested() => Err(ReplicationError::Stopping.into()),
                };
                let content = read.map_err(|error| failed(ErrorKind::Io, error.to_string()))?;
                metrics.copied_bytes.add(content.len() as u64);
                bytes_to_copy.sub(content.len() as u64);
                Ok(Some(content))
            })
        })
    }
}

/// Reads a file of an export from another core. It retries for `FILE_TIMEOUT` if the link breaks.
async fn read_file(
    from: Arc<Peer>,
    request: ReadFile,
    bytes: u64,
    limits: Arc<CopyLimits>,
) -> Result<Bytes, CopyError> {
    limits.admit_file(bytes).await;
    let began = Instant::now();
    loop {
        match from.ask(Traffic::Bulk, request.clone(), Bytes::new()).await {
            Ok(content) => return Ok(content),
            Err(error @ LinkError::Rejected(_)) => return Err(error.into()),
            Err(error) if began.elapsed() >= FILE_TIMEOUT => return Err(error.into()),
            Err(error) => debug!(%error, "a file of an export cannot be read yet"),
        }
        sleep(RETRY_BACKOFF).await;
    }
}
