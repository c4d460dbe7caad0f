//! Reads records in order.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::read_ahead::ReadAhead;
use super::record::{self, HEAD_BYTES, Head};
use super::segment::Segment;
use super::{Index, LogError, Result};

/// Reads from an index up to the last record that was durable when the reader was created. It keeps
/// the segment files open, so trimming the log does not disturb it. In memory it holds one record
/// and the read-ahead.
pub struct LogReader {
    segments: VecDeque<Segment>,
    input: Option<ReadAhead>,
    next: Index,
}

impl LogReader {
    pub(super) fn new(segments: VecDeque<Segment>, from: Index) -> Self {
        LogReader { segments, input: None, next: from }
    }

    /// The next record. Indexes are contiguous, except for the damage that was reported when the
    /// log was opened.
    pub async fn next(&mut self) -> Result<Option<(Index, Bytes)>> {
        self.next_up_to(usize::MAX).await
    }

    /// The next record, unless it has more than `max_bytes`. A larger one is not loaded into
    /// memory. The result is then [`LogError::LargerThanAllowed`], and a later call can read it.
    pub async fn next_up_to(&mut self, max_bytes: usize) -> Result<Option<(Index, Bytes)>> {
        Ok(self.next_with_offset(max_bytes).await?.map(|(index, _, payload)| (index, payload)))
    }

    /// Skips the records before `index`, most of them without reading them.
    pub fn skip_to(&mut self, index: Index) {
        self.next = self.next.max(index);
        if let Some((input, segment)) = self.input.as_mut().zip(self.segments.front()) {
            input.seek(segment.start_for(self.next).max(input.at()));
        }
    }

    /// The next record, with its offset in the segment file.
    pub(super) async fn next_with_offset(
        &mut self,
        max_bytes: usize,
    ) -> Result<Option<(Index, u64, Bytes)>> {
        while let Some(segment) = self.segments.front() {
            let input = self.input.get_or_insert_with(|| {
                let start = segment.start_for(self.next);
                ReadAhead::new(Arc::clone(&segment.file), start, segment.len)
            });
            let hole = segment.holes.iter().find(|hole| hole.at == input.at());
            if let Some(hole) = hole
                && hole.until > hole.at
            {
                input.seek(hole.until);
            }
            if input.left() == 0 || self.next >= segment.next {
                self.segments.pop_front();
                self.input = None;
                continue;
            }
            if let Some(head) = Head::parse(&input.peek(HEAD_BYTES).await?)
                && head.index >= self.next
                && head.len > max_bytes
            {
                return Err(LogError::LargerThanAllowed { bytes: head.len });
            }
            let Some(record) = record::read(input).await? else {
                let path = segment.path.clone();
                let index = self.next;
                return Err(LogError::Unreadable { path, index });
            };
            let at = input.at();
            input.seek(at + record.size());
            // Skip records before the start, and records after a damaged end: the next segment
            // contains those indexes again.
            if (self.next..segment.next).contains(&record.index) {
                self.next = record.index.next();
                return Ok(Some((record.index, at, record.payload)));
            }
        }
        Ok(None)
    }
}
