//! Why a replica cannot be exported by its leader, or copied by another core.

use thiserror::Error;
use tributary_link::LinkError;
use tributary_store::export::ExportError;
use tributary_wal::streams::StreamError;

use crate::error::ReplicationError;

#[derive(Debug, Error)]
pub(crate) enum CopyError {
    #[error(transparent)]
    Replication(#[from] ReplicationError),
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error(transparent)]
    Log(#[from] StreamError),
    #[error(transparent)]
    Store(#[from] ExportError),

    #[error("the core does not lead any more")]
    Deposed,
    #[error("the leader or the members have changed during the export")]
    MembersChanged,
    #[error("the export is gone")]
    ExportGone,
    #[error("the export has no such file")]
    UnknownFile,

    #[error("the export is damaged")]
    DamagedCheckpoint,
    #[error("the manifest of the export is damaged: {0}")]
    DamagedManifest(String),
    #[error("the export has another shard")]
    OtherShard,
    #[error("the export is from before a rebuild")]
    EarlierTimeline,
    #[error("the export has fewer entries than this replica")]
    FewerEntries,
}
