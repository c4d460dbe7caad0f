//! The queue: a log on disk, whose latest entries are also in memory, so that a sender that keeps
//! up reads no file.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{Mutex, watch};
use tracing::warn;
use tributary_journal::disk::Files;
use tributary_journal::log::{self, Index, LogError, LogReader, SegmentLog};
use tributary_proto::Counter;

use crate::entry::Entry;

/// Waiting requests share one sync up to this size.
pub(crate) const APPEND_BYTES: usize = 4 << 20;
/// The memory overhead of a record, in bytes.
const RECORD_OVERHEAD_BYTES: usize = 64;

pub(crate) struct RecordLog {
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
    recent_limit_bytes: usize,
}

impl RecordLog {
    /// The caller keeps the log within `limit_bytes`. The latest `recent_limit_bytes` of it are
    /// also in memory.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: String,
        limit_bytes: u64,
        recent_limit_bytes: usize,
    ) -> Result<Arc<Self>, LogError> {
        let options = log::Options { segment_bytes: (limit_bytes / 16).min(8 << 20) };
        let (log, recovered) = SegmentLog::open(files, dir, options).await?;
        let mut extent = Extent { recent_limit_bytes, ..Extent::default() };
        let damaged = Counter::default();
        extent.follow(&log);
        for damage in &recovered.damaged {
            damaged.add(damage.to.0 - damage.from.0);
            warn!("the forwarding queue is damaged, so check the disk: {damage}");
        }
        Ok(Arc::new(RecordLog {
            log: Mutex::new(log),
            extent: watch::Sender::new(extent),
            damaged,
        }))
    }

    pub(crate) fn extent(&self) -> watch::Ref<'_, Extent> {
        self.extent.borrow()
    }

    /// The records are durable on return. Returns whether they have begun a segment.
    pub(crate) async fn append(&self, records: Vec<[Bytes; 2]>) -> Result<bool, LogError> {
        let mut log = self.log.lock().await;
        let begins_segment = log.begins_segment();
        let records = log.append_joined(&records).await?;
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
        self.first = log.first_index();
        self.next = log.next_index();
        self.bytes = log.bytes();
    }

    fn remember(&mut self, record: Bytes) {
        self.recent_bytes += record.len() + RECORD_OVERHEAD_BYTES;
        self.recent.push_back(record);
        while self.recent_bytes > self.recent_limit_bytes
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

pub(crate) fn record_bytes([head, body]: &[Bytes; 2]) -> usize {
    head.len() + body.len()
}

/// Reads the entries of a queue in order. It skips those that are damaged, or that were removed
/// meanwhile.
pub(crate) struct RecordReader {
    queue: Arc<RecordLog>,
    next: Index,
    /// A reader of one segment, and the end of what it has.
    files: Option<(LogReader, Index)>,
}

impl RecordReader {
    pub(crate) fn new(queue: Arc<RecordLog>, next: Index) -> Self {
        RecordReader { queue, next, files: None }
    }

    /// The index after all that was read or skipped.
    pub(crate) fn position(&self) -> Index {
        self.next
    }

    /// Skips the records before `index`.
    pub(crate) fn skip_to(&mut self, index: Index) {
        self.next = self.next.max(index);
        self.files.iter_mut().for_each(|(files, _)| files.skip_to(index));
    }

    pub(crate) async fn await_entry(&self) {
        let _ = self.queue.extent.subscribe().wait_for(|extent| extent.next > self.next).await;
    }

    /// Returns `None` at the end of the queue. After an error, the same entry can be read again.
    pub(crate) async fn read(&mut self) -> Result<Option<Entry>, LogError> {
        self.read_with(Entry::decode).await
    }

    /// The same for a queue whose records have another format.
    pub(crate) async fn read_with<T>(
        &mut self,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, LogError> {
        while let Some(record) = self.read_record().await? {
            match decode(record) {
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
                    self.next = extent.first;
                    self.files = None;
                }
                if self.next >= extent.next {
                    self.files = None;
                    return Ok(None);
                }
                extent.recent(self.next)
            };
            if recent.is_some() {
                self.next = self.next.next();
                self.files = None;
                return Ok(recent);
            }
            let (mut files, end) = match self.files.take() {
                Some(files) => files,
                None => self.queue.log.lock().await.read_segment_from(self.next),
            };
            match files.next().await {
                Ok(Some((index, record))) => {
                    self.next = index.next();
                    self.files = Some((files, end));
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

    pub(crate) fn report_damage(&self, reason: &str) {
        self.queue.damaged.add(1);
        warn!("a request in the forwarding queue is lost, so check the disk: {reason}");
    }
}
