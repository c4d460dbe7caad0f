//! A log on disk that one task writes and others read. Its latest records are also in memory, so
//! that a reader that keeps up reads no file.

mod reader;
mod tail;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tracing::warn;
use tributary_disk::Files;
use tributary_runtime::{Counter, Gauge};
use tributary_wal::{Index, LogError, SegmentLog};

pub(crate) use reader::RecordReader;
use tail::Tail;
pub(crate) use tail::TailMemory;

/// The size at which a group commit stops taking further waiting requests, in bytes.
pub(crate) const APPEND_BYTES: usize = 4 << 20;
/// The maximum size of a segment, in bytes. Disk space is freed by whole segments.
pub(crate) const MAX_SEGMENT_BYTES: u64 = 8 << 20;

pub(crate) struct RecordLog {
    segments: tokio::sync::Mutex<SegmentLog>,
    extent: Mutex<Extent>,
    tail: Mutex<Tail>,
    pub(crate) totals: Arc<LogTotals>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    pub(crate) first: Index,
    pub(crate) next: Index,
    pub(crate) bytes: u64,
}

/// The disk usage, the damage count and the memory budget that several logs share, such as all
/// forwarding queues.
#[derive(Default)]
pub(crate) struct LogTotals {
    pub(crate) disk_bytes: Gauge,
    /// Records that could not be read.
    pub(crate) damaged: Counter,
    pub(crate) tails: Arc<TailMemory>,
}

impl RecordLog {
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: String,
        segment_bytes: u64,
        totals: Arc<LogTotals>,
    ) -> Result<Arc<Self>, LogError> {
        let options = tributary_wal::Options { segment_bytes };
        let (segments, recovered) = SegmentLog::open(files, dir, options).await?;
        for damage in &recovered.damaged {
            totals.damaged.add(damage.to.0 - damage.from.0);
            warn!("the forwarding queue is damaged, so check the disk: {damage}");
        }
        let extent = Extent::from_log(&segments);
        totals.disk_bytes.add(extent.bytes);
        Ok(Arc::new(RecordLog {
            segments: segments.into(),
            extent: extent.into(),
            tail: Tail::new(totals.tails.clone()).into(),
            totals,
        }))
    }

    pub(crate) fn extent(&self) -> Extent {
        *self.extent.lock()
    }

    /// Appends records and syncs them. Returns the index of the first one.
    pub(crate) async fn append(&self, records: &[[Bytes; 2]]) -> Result<Index, LogError> {
        let mut segments = self.segments.lock().await;
        let first = segments.next_index();
        let written = segments.append_joined(records).await?;
        self.tail.lock().add(first, written);
        self.follow(&segments);
        Ok(first)
    }

    /// Deletes the segments whose records all have an index below `before`. The log's last segment
    /// is deleted only once it has reached half of the segment size.
    pub(crate) async fn trim(&self, before: Index) -> Result<(), LogError> {
        let mut segments = self.segments.lock().await;
        let trimmed = segments.trim(before).await;
        self.follow(&segments);
        trimmed
    }

    pub(crate) async fn set_segment_bytes(&self, segment_bytes: u64) {
        self.segments.lock().await.set_segment_bytes(segment_bytes);
    }

    /// Drops the in-memory copies of records that are more than a second old. A reader that keeps
    /// up has read them by then.
    pub(crate) fn expire_tail(&self) {
        self.tail.lock().expire();
    }

    /// The index after the segment that has this record.
    pub(crate) async fn end_of_segment(&self, index: Index) -> Index {
        self.segments.lock().await.end_of_segment(index)
    }

    /// The approximate size of the records from this index on, in bytes.
    pub(crate) async fn bytes_from(&self, index: Index) -> u64 {
        self.segments.lock().await.bytes_from(index)
    }

    fn follow(&self, segments: &SegmentLog) {
        let latest = Extent::from_log(segments);
        let earlier = std::mem::replace(&mut *self.extent.lock(), latest);
        self.totals.disk_bytes.add(latest.bytes.wrapping_sub(earlier.bytes));
    }
}

impl Drop for RecordLog {
    fn drop(&mut self) {
        self.totals.disk_bytes.sub(self.extent().bytes);
    }
}

impl Extent {
    fn from_log(segments: &SegmentLog) -> Self {
        Extent {
            first: segments.first_index(),
            next: segments.next_index(),
            bytes: segments.bytes(),
        }
    }
}

pub(crate) fn record_bytes([head, body]: &[Bytes; 2]) -> usize {
    head.len() + body.len()
}
