//! The state that a shard publishes for its readers: its latest view, or why it has failed.

use thiserror::Error;
use tributary_disk::{DiskError, ErrorKind};
use tributary_proto::ShardId;

use crate::log_position::EntryId;
use crate::shard::model::view::View;

/// What queries get from a shard: the current view, or the reason why the shard has failed. It is
/// `None` while the node has no replica of the shard.
pub(crate) type PublishedView = Option<Result<View, ShardFailure>>;

/// Why a shard's data is unavailable.
#[derive(Clone, Debug, Error)]
#[error("shard {shard} is refused: {error}; {}", self.what_next())]
pub struct ShardFailure {
    pub shard: ShardId,
    pub error: DiskError,
    /// The log entry that the shard cannot apply, if that is why it has failed.
    pub stopped_at: Option<EntryId>,
}

impl ShardFailure {
    pub(super) fn what_next(&self) -> String {
        match (self.stopped_at, self.error.kind) {
            (Some(EntryId { index, .. }), _) => format!(
                "'tributary ctl shard skip {} {index}' discards the entry {index} on all replicas",
                self.shard
            ),
            (None, ErrorKind::Corrupt) => {
                "see 'When a shard is lost' in docs/guides/backup.md".into()
            }
            (None, _) => "it is tried again every 10 s".into(),
        }
    }
}
