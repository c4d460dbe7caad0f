//! The queue: a log on disk, whose latest entries are also in memory, so that a sender that keeps up reads no file.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tracing::warn;
use tributary_journal::log::{Index, LogError, LogReader, SegmentLog};
use tributary_proto::Counter;

use crate::entry::Entry;

/// Memory for the latest records. Beyond it, the oldest are only on disk.
const RECENT_BYTES: usize = 8 << 20;
/// What a record in memory takes besides its bytes.
const RECORD_OVERHEAD_BYTES: usize = 64;

pub(crate) struct Queue {
    log: Mutex<SegmentLog>,
    extent: watch::Sender<Extent>,
    /// Records that could not be read.
    pub(crate) damaged: Counter,
}

#[derive(Default)]
pub(crate) struct Extent {
    pub(crate) first: Index,
    pub(crate) next: Index,
    pub(crate) bytes: u64,
    /// The records before `next`.
    recent: VecDeque<Bytes>,
    recent_bytes: usize,
}

impl Queue {
    pub(crate) fn new(log: SegmentLog) -> Self {
        let mut extent = Extent::default();
        extent.follow(&log);
        Queue {
            log: Mutex::new(log),
            extent: watch::Sender::new(extent),
            damaged: Counter::default(),
        }
    }

    pub(crate) fn extent(&self) -> watch::Ref<'_, Extent> {
        self.extent.borrow()
    }

    /// The records are durable on return. Returns whether they have begun a segment.
    pub(crate) async fn append(&self, records: Vec<Bytes>) -> Result<bool, LogError> {
        let mut log = self.log.lock().await;
        let begins_segment = log.begins_segment();
        log.append(records.clone()).await?;
        self.extent.send_modify(|extent| {
            extent.follow(&log);
            records.into_iter().for_each(|record| extent.remember(record));
        });
        Ok(begins_segment)
    }

    /// Removes the segments that have only records below `before`.
    pub(crate) async fn trim(&self, before: Index) -> Result<(), LogError> {
        let mut log = self.log.lock().await;
        let trimmed = log.trim(before).await;
        self.extent.send_modify(|extent| extent.follow(&log));
        trimmed
    }

    /// The index at which the second segment begins, or else the next index.
    pub(crate) async fn end_of_first_segment(&self) -> Index {
        self.log.lock().await.end_of_first_segment()
    }

    /// About how many bytes of the log begin at this index.
    pub(crate) async fn bytes_from(&self, index: Index) -> u64 {
        self.log.lock().await.bytes_from(index)
    }
}

impl Extent {
    fn follow(&mut self, log: &SegmentLog) {
        (self.first, self.next, self.bytes) = (log.first_index(), log.next_index(), log.bytes());
    }

    fn remember(&mut self, record: Bytes) {
        self.recent_bytes += record.len() + RECORD_OVERHEAD_BYTES;
        self.recent.push_back(record);
        while self.recent_bytes > RECENT_BYTES
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.len() + RECORD_OVERHEAD_BYTES;
        }
    }

    fn recent(&self, index: Index) -> Option<Bytes> {
        let behind = usize::try_from(self.next.0 - index.0).ok()?;
        self.recent.get(self.recent.len().checked_sub(behind)?).cloned()
    }
}

/// Reads the entries of a queue in order. It skips those that are damaged, or that were removed meanwhile.
pub(crate) struct QueueReader {
    queue: Arc<Queue>,
    next: Index,
    /// A reader of one segment, and the end of what it has.
    files: Option<(LogReader, Index)>,
}

impl QueueReader {
    pub(crate) fn new(queue: Arc<Queue>, next: Index) -> Self {
        QueueReader { queue, next, files: None }
    }

    /// The index after all that was read or skipped.
    pub(crate) fn position(&self) -> Index {
        self.next
    }

    pub(crate) async fn await_entry(&self) {
        let _ = self.queue.extent.subscribe().wait_for(|extent| extent.next > self.next).await;
    }

    /// Returns `None` at the end of the queue. After an error, the same entry can be read again.
    pub(crate) async fn read(&mut self) -> Result<Option<Entry>, LogError> {
        while let Some(record) = self.read_record().await? {
            match Entry::decode(record) {
                Some(entry) => return Ok(Some(entry)),
                None => self.report_damage("it has an unknown format"),
            }
        }
        Ok(None)
    }

    async fn read_record(&mut self) -> Result<Option<Bytes>, LogError> {
        loop {
            let recent = {
                let extent = self.queue.extent();
                if self.next < extent.first {
                    (self.next, self.files) = (extent.first, None);
                }
                if self.next >= extent.next {
                    self.files = None;
                    return Ok(None);
                }
                extent.recent(self.next)
            };
            if recent.is_some() {
                (self.next, self.files) = (self.next.next(), None);
                return Ok(recent);
            }
            let (mut files, end) = match self.files.take() {
                Some(files) => files,
                None => self.queue.log.lock().await.read_segment_from(self.next),
            };
            match files.next().await {
                Ok(Some((index, record))) => {
                    (self.next, self.files) = (index.next(), Some((files, end)));
                    return Ok(Some(record));
                }
                // This skips records only if they were damaged when the log was opened.
                Ok(None) => self.next = self.next.max(end),
                Err(error @ LogError::Unreadable { .. }) => {
                    self.next = self.next.next();
                    self.report_damage(&error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn report_damage(&self, reason: &str) {
        self.queue.damaged.add(1);
        warn!("a request in the forwarding queue is lost, so check the disk: {reason}");
    }
}
