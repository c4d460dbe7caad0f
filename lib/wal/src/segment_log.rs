//! The writing side of a log: appends, trims, and handles failed writes.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;

use super::record::{self, HEAD_BYTES, MAX_RECORD_BYTES, Payload};
use super::recover::{Recovered, recover};
use super::segment::{self, HEADER_BYTES, Segment};
use super::{Index, LogError, LogReader, Options, Result};
use tributary_disk::{File, Files};
use tributary_runtime::injected_bugs::{self, InjectedBug};

pub struct SegmentLog {
    files: Arc<dyn Files>,
    dir: String,
    options: Options,
    segments: VecDeque<Segment>,
    next: Index,
    /// Whether the last segment may get further batches.
    is_open: bool,
    unconfirmed: Option<UnconfirmedWrite>,
    /// Whether the last batch has failed. Only the first of a series of failures is logged.
    is_failing: bool,
}

/// A write that was not confirmed as durable: all bytes of `file` from `len` on must be truncated.
/// It is set before the write begins, so it is also there if the writing future is dropped half
/// way.
struct UnconfirmedWrite {
    file: Arc<dyn File>,
    len: u64,
}

struct Target {
    path: String,
    file: Arc<dyn File>,
    len: u64,
    is_new: bool,
}

impl SegmentLog {
    /// Opens the log in `dir`, and creates the folder if it is missing. This reads every record
    /// once.
    pub async fn open(
        files: Arc<dyn Files>,
        dir: impl Into<String>,
        options: Options,
    ) -> Result<(Self, Recovered)> {
        let dir = dir.into();
        let opened = recover(&files, &dir).await?;
        let mut log = SegmentLog {
            files,
            dir,
            options,
            segments: opened.segments,
            next: opened.recovered.next,
            is_open: opened.is_contiguous,
            unconfirmed: None,
            is_failing: false,
        };
        if !opened.is_contiguous {
            // Begin a new segment. Its first index records that the lost records existed, and
            // proves that the remaining ones were synced.
            match log.write::<Bytes>(&[], true).await {
                Ok(_) => {}
                // Without damage, only the header of that segment is missing. The next append
                // writes it.
                Err(error) if error.is_disk_full() && opened.recovered.damaged.is_empty() => {}
                Err(error) => return Err(error),
            }
        }
        Ok((log, opened.recovered))
    }

    /// The lowest index that the log still has, or the next one if it is empty.
    pub fn first_index(&self) -> Index {
        self.segments.front().map_or(self.next, |segment| segment.first)
    }

    pub fn next_index(&self) -> Index {
        self.next
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.len).sum()
    }

    /// The size of the log from the record `index` on, in bytes. It may include some earlier
    /// records.
    pub fn bytes_from(&self, index: Index) -> u64 {
        let later = self.segments.iter().filter(|segment| segment.next > index);
        later.map(|segment| segment.len.saturating_sub(segment.start_for(index))).sum()
    }

    /// The index after the last record of the segment that contains `index`.
    pub fn end_of_segment(&self, index: Index) -> Index {
        self.segments
            .iter()
            .find(|segment| segment.next > index)
            .map_or(self.next, |segment| segment.next)
    }

    /// Appends a batch. All records are durable on return. After an error none of them counts; they
    /// can be appended again, and then get the same indexes.
    pub async fn append(&mut self, records: Vec<Bytes>) -> Result<Range<Index>> {
        self.append_all(&records, false).await
    }

    /// Appends a batch and returns its indexes. If `new_segment` is true, it begins a new segment
    /// even if the last one is not full, unless that one has no records.
    pub(super) async fn append_all(
        &mut self,
        records: &[impl Payload],
        new_segment: bool,
    ) -> Result<Range<Index>> {
        let first = self.next;
        self.write_batch(records, new_segment).await?;
        Ok(first..self.next)
    }

    /// Appends records that have two parts each. Returns them as they were written, which saves
    /// their owner a copy.
    pub async fn append_joined(&mut self, records: &[[Bytes; 2]]) -> Result<Vec<Bytes>> {
        let mut written = self.write_batch(records, false).await?;
        Ok(records
            .iter()
            .map(|record| written.split_to(HEAD_BYTES + record.size()).slice(HEAD_BYTES..))
            .collect())
    }

    async fn write_batch(&mut self, records: &[impl Payload], new_segment: bool) -> Result<Bytes> {
        if let Some(record) = records.iter().find(|record| record.size() > MAX_RECORD_BYTES) {
            return Err(LogError::TooLarge { bytes: record.size() });
        }
        if records.is_empty() {
            return Ok(Bytes::new());
        }
        let has_records = self.segments.back().is_some_and(|last| last.first < last.next);
        self.write(records, new_segment && has_records || self.is_full()).await
    }

    pub(super) fn segments(&self) -> impl DoubleEndedIterator<Item = &Segment> {
        self.segments.iter()
    }

    /// Changes the size above which a segment is full, so that the next batch begins a new one.
    pub fn set_segment_bytes(&mut self, segment_bytes: u64) {
        self.options.segment_bytes = segment_bytes;
    }

    /// Raises the segment size to `segment_bytes`, if it is smaller.
    pub fn hold_at_least(&mut self, segment_bytes: u64) {
        self.options.segment_bytes = self.options.segment_bytes.max(segment_bytes);
    }

    /// Whether the next append begins a new segment. The owner may want to begin each segment with
    /// certain records.
    pub fn begins_segment(&self) -> bool {
        let last_is_empty = self.segments.back().is_none_or(|last| last.first == last.next);
        // A failed batch that still has to be truncated closes its segment.
        !self.is_open || self.unconfirmed.is_some() || last_is_empty || self.is_full()
    }

    fn is_full(&self) -> bool {
        self.segments
            .back()
            .is_some_and(|last| last.first < last.next && last.len > self.options.segment_bytes)
    }

    /// The first index that would be left after `trim(before)`.
    pub fn trimmable(&self, before: Index) -> Index {
        let removable = self.segments.iter().take_while(|segment| segment.next <= before);
        let first_left = removable.last().map_or(self.first_index(), |segment| segment.next);
        match self.segments.back() {
            // The last segment can be removed only after a new one was begun.
            Some(last) if first_left == last.next && !self.may_close(before) => last.first,
            _ => first_left,
        }
    }

    /// Whether the last segment should be closed so that it can be removed: all its records are
    /// below `before`, and it is more than half full.
    fn may_close(&self, before: Index) -> bool {
        let half = self.options.segment_bytes / 2;
        self.segments
            .back()
            .is_some_and(|last| last.first < last.next && last.next <= before && last.len > half)
    }

    /// Removes all segments that have only records below `before`. Other records below it stay.
    pub async fn trim(&mut self, before: Index) -> Result<()> {
        // On a full disk no segment can be begun, and the others still have to go.
        let closed = if self.may_close(before) {
            self.write::<Bytes>(&[], true).await.map(drop)
        } else {
            Ok(())
        };
        while self.segments.len() > 1 && self.segments[0].next <= before {
            self.files.remove(&self.segments[0].path).await?;
            // Sync after each removal, so that a crash cannot bring back an older segment without
            // the next one.
            self.files.sync_dir(&self.dir).await?;
            self.segments.pop_front();
        }
        closed
    }

    /// A reader for the records from `index` up to the last durable one.
    pub fn read_from(&self, index: Index) -> LogReader {
        let from = self.segments.iter().filter(|segment| segment.next > index);
        LogReader::new(from.cloned().collect(), index.max(self.first_index()))
    }

    /// A reader for the records from `index` up to the end of their segment, and the index of that
    /// end. It keeps no other file from being deleted.
    pub fn read_segment_from(&self, index: Index) -> (LogReader, Index) {
        let segment = self.segments.iter().find(|segment| segment.next > index);
        let reader =
            LogReader::new(segment.into_iter().cloned().collect(), index.max(self.first_index()));
        (reader, segment.map_or(self.next, |segment| segment.next))
    }

    /// Writes one batch, with the header if it begins a segment, and syncs it. Returns the encoded
    /// records.
    async fn write<P: Payload>(&mut self, records: &[P], roll: bool) -> Result<Bytes> {
        self.truncate_unconfirmed().await?;
        let target = self.target(roll).await?;
        let bytes = encode(target.is_new, self.next, records);
        let end = target.len + bytes.len() as u64;
        let encoded = bytes.slice(if target.is_new { HEADER_BYTES } else { 0 }..);

        let file = Arc::clone(&target.file);
        self.unconfirmed = Some(UnconfirmedWrite { file: Arc::clone(&file), len: target.len });
        let mut written = file.append_sync(bytes).await;
        if injected_bugs::is(InjectedBug::FailedSyncRetried)
            && file.len() == end
            && written.is_err()
        {
            written = file.sync().await;
        }
        if target.is_new && written.is_ok() {
            written = self.files.sync_dir(&self.dir).await;
        }
        if let Err(error) = written {
            // A batch without records is that of `trim`, whose caller reports the error.
            if !records.is_empty() && !self.is_failing {
                self.is_failing = true;
                warn!(path = target.path, %error, records = records.len(), "could not write a batch");
            }
            // If this fails, it is repeated before the next write. The error returned here is that
            // of the batch.
            if let Err(error) = self.truncate_unconfirmed().await {
                warn!(path = target.path, %error, "could not truncate the failed batch yet");
            }
            return Err(error.into());
        }
        self.unconfirmed = None;
        self.is_failing = false;
        self.note_durable(target, records, end);
        Ok(encoded)
    }

    /// Returns the segment file for the next batch. It opens a new one if `roll` is true or the
    /// last one is closed.
    async fn target(&mut self, roll: bool) -> Result<Target> {
        if let Some(last) = self.segments.back()
            && self.is_open
            && !roll
        {
            let path = last.path.clone();
            let file = Arc::clone(&last.file);
            return Ok(Target { path, file, len: last.len, is_new: false });
        }
        // From here on the file of the new segment may exist. Then the old segment must get no
        // further records.
        self.is_open = false;
        let path = segment::path(&self.dir, self.next);
        let file = self.files.open(&path).await?;
        if !file.is_empty() {
            self.unconfirmed = Some(UnconfirmedWrite { file: Arc::clone(&file), len: 0 });
            self.truncate_unconfirmed().await?;
        }
        Ok(Target { path, file, len: 0, is_new: true })
    }

    /// Updates the state after a batch became durable.
    fn note_durable(&mut self, target: Target, records: &[impl Payload], end: u64) {
        let mut at = target.len;
        if target.is_new {
            at += HEADER_BYTES as u64;
            self.segments.push_back(Segment::new(target.path, target.file, self.next));
            self.is_open = true;
        }
        let segment = self.segments.back_mut().expect("the target is the last segment");
        for record in records {
            segment.sparse_index.add(self.next, at);
            at += (HEAD_BYTES + record.size()) as u64;
            self.next = self.next.next();
        }
        segment.next = self.next;
        segment.len = end;
    }

    /// Truncates a batch that failed. Nothing else can be written before this succeeds.
    pub(super) async fn truncate_unconfirmed(&mut self) -> Result<()> {
        let Some(unconfirmed) = &self.unconfirmed else {
            return Ok(());
        };
        unconfirmed.file.truncate(unconfirmed.len).await?;
        unconfirmed.file.sync().await?;
        self.unconfirmed = None;
        // If the segment has no records, a new one would get the same name. So it is used again.
        self.is_open = self.segments.back().is_some_and(|last| last.first == last.next);
        Ok(())
    }
}

fn encode(with_header: bool, first: Index, records: &[impl Payload]) -> Bytes {
    let payloads: usize = records.iter().map(Payload::size).sum();
    let mut out = Vec::with_capacity(HEADER_BYTES + records.len() * HEAD_BYTES + payloads);
    if with_header {
        segment::encode_header(&mut out, first);
    }
    for (index, payload) in (first.0..).map(Index).zip(records) {
        record::encode(&mut out, index, first, payload.parts());
    }
    out.into()
}
