//! The read access that the backup has to a running replica.

use std::ops::Range;

use bytes::Bytes;
use tributary_proto::{ShardId, Timeline};
use tributary_wal::Index;
use tributary_wal::streams::{StreamError, StreamId, StreamReader};

use crate::replication::exports::PREFIX;
use crate::replication::raft_groups::RaftGroups;

/// The entries of a shard that a caught-up replica had applied at one moment, as far as they were
/// not purged. They are committed, so all replicas of the timeline agree on them.
pub struct AppliedLog {
    pub timeline: Timeline,
    pub entries: Range<u64>,
    /// Whether this core leads the shard.
    pub leads: bool,
    reader: StreamReader,
    stream: StreamId,
}

impl RaftGroups {
    /// The applied entries of a shard's local replica. It is `None` unless this core has a
    /// caught-up replica of the shard.
    pub fn applied_log(&self, shard: ShardId) -> Option<AppliedLog> {
        let group = self.for_shard(shard);
        let leads = group.leadership().is_some_and(|leadership| leadership.applied.is_some());
        let instance = group.running()?;
        if !group.is_current() {
            return None;
        }
        let state = instance.replica.state().filter(|state| state.stream == instance.log.stream)?;
        let reader = instance.replica.streams().reader().clone();
        let entries = reader.bounds(state.stream)?.start.0..state.applied.entries;
        Some(AppliedLog {
            timeline: instance.timeline,
            entries,
            leads,
            reader,
            stream: state.stream,
        })
    }
}

impl AppliedLog {
    /// Reads the records from `first` on, up to about `most_bytes` but at least one.
    pub async fn read(&self, first: u64, most_bytes: usize) -> Result<Vec<Bytes>, StreamError> {
        let records = self
            .reader
            .read(self.stream, Index(first)..Index(self.entries.end), most_bytes)
            .await?;
        Ok(records.into_iter().map(|(_, record)| record).collect())
    }

    /// A name for an export of the store, which the next start deletes if it is left over.
    pub fn export_name(purpose: &str) -> String {
        format!("{PREFIX}{purpose}")
    }
}
