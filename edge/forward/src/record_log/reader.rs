//! Reads a [`RecordLog`] while it is written and trimmed.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;
use tributary_wal::{Index, LogError, LogReader};

use super::RecordLog;

/// Reads the records of a log in order. It skips those that are damaged, or that were removed
/// meanwhile.
pub(crate) struct RecordReader {
    log: Arc<RecordLog>,
    next: Index,
    /// The reader of the current segment file, and the index at which its records end. `None` while
    /// no file is being read.
    files: Option<(LogReader, Index)>,
}

impl RecordReader {
    pub(crate) fn new(log: Arc<RecordLog>, next: Index) -> Self {
        RecordReader { log, next, files: None }
    }

    /// The index after the last record that was read or skipped.
    pub(crate) fn position(&self) -> Index {
        self.next
    }

    /// Whether the reader has read ahead in a file, which takes memory.
    pub(crate) fn is_in_file(&self) -> bool {
        self.files.is_some()
    }

    /// Skips the records before `index`.
    pub(crate) fn skip_to(&mut self, index: Index) {
        self.next = self.next.max(index);
        if let Some((files, _)) = &mut self.files {
            files.skip_to(index);
        }
    }

    /// Reads and decodes the next record. Returns `None` at the end of the log. After an error, the
    /// same record can be read again.
    pub(crate) async fn read_with<T>(
        &mut self,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<Option<T>, LogError> {
        Ok(self.read_up_to(usize::MAX, decode).await?.map(|(_, decoded)| decoded))
    }

    /// Reads the next record, and returns it with its index. A record of more than `max_bytes`
    /// stays unread, and the result is [`LogError::LargerThanAllowed`].
    pub(crate) async fn read_up_to<T>(
        &mut self,
        max_bytes: usize,
        decode: fn(Bytes) -> Option<T>,
    ) -> Result<Option<(Index, T)>, LogError> {
        while let Some(record) = self.read_record(max_bytes).await? {
            match decode(record) {
                Some(decoded) => return Ok(Some((Index(self.next.0 - 1), decoded))),
                None => self.report_damage("it has an unknown format"),
            }
        }
        Ok(None)
    }

    /// Counts a record as lost.
    pub(crate) fn report_damage(&self, reason: &str) {
        self.log.totals.damaged.add(1);
        warn!("a request in the forwarding queue is lost, so check the disk: {reason}");
    }

    async fn read_record(&mut self, max_bytes: usize) -> Result<Option<Bytes>, LogError> {
        loop {
            let extent = self.log.extent();
            if self.next < extent.first {
                self.next = extent.first;
                self.files = None;
            }
            if self.next >= extent.next {
                self.files = None;
                return Ok(None);
            }
            let in_memory = self.log.tail.lock().get(self.next);
            if let Some(record) = in_memory {
                if record.len() > max_bytes {
                    return Err(LogError::LargerThanAllowed { bytes: record.len() });
                }
                self.next = self.next.next();
                self.files = None;
                return Ok(Some(record));
            }
            let (mut files, end) = match self.files.take() {
                Some(files) => files,
                None => self.log.segments.lock().await.read_segment_from(self.next),
            };
            match files.next_up_to(max_bytes).await {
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
                Err(error @ LogError::LargerThanAllowed { .. }) => {
                    self.files = Some((files, end));
                    return Err(error);
                }
                Err(error) => return Err(error),
            }
        }
    }
}
