//! Scans a segment that may be torn or damaged.

use std::sync::Arc;

use super::Index;
use super::read_ahead::ReadAhead;
use super::record::{self, HEAD_BYTES, Head, Record};
use super::segment::{HEADER_BYTES, Hole, SparseIndex};
use tributary_disk::{File, Result};

/// The result of scanning a segment file during recovery. Whether a hole between its valid records
/// is damage or the torn tail is decided later.
pub(super) struct Scan {
    /// The index after the last valid record.
    pub(super) next: Index,
    pub(super) end: u64,
    /// The highest index below which everything had been synced, according to the records and the
    /// segment's first index.
    pub(super) synced_below: Index,
    /// The offset of the last batch. Nothing proves that it, or what follows, was synced.
    pub(super) unconfirmed_from: u64,
    pub(super) sparse_index: SparseIndex,
    pub(super) holes: Vec<Hole>,
}

pub(super) async fn scan(file: &Arc<dyn File>, first: Index) -> Result<Scan> {
    let mut scan = Scan {
        next: first,
        end: (HEADER_BYTES as u64).min(file.len()),
        synced_below: first,
        unconfirmed_from: 0,
        sparse_index: SparseIndex::default(),
        holes: Vec::new(),
    };
    let mut input = ReadAhead::new(Arc::clone(file), scan.end, file.len());
    while input.left() > 0 {
        let at = input.at();
        let found = match record::read(&mut input).await? {
            Some(record) if record.index >= scan.next => Some(record),
            _ => find_next(&mut input, scan.next).await?,
        };
        let Some(record) = found else { break };
        if record.index > scan.next || input.at() > at {
            let from = scan.next;
            let to = record.index;
            scan.holes.push(Hole { from, to, at, until: input.at() });
        }
        scan.accept(&record, input.at());
        input.seek(scan.end);
    }
    Ok(scan)
}

impl Scan {
    fn accept(&mut self, record: &Record, at: u64) {
        if record.index == record.synced_below {
            // The first batch of a segment was written together with the header.
            self.unconfirmed_from = if at == HEADER_BYTES as u64 { 0 } else { at };
        }
        self.synced_below = self.synced_below.max(record.synced_below);
        self.sparse_index.add(record.index, at);
        self.next = record.index.next();
        self.end = at + record.size();
    }

    /// Truncates the scan of a log's last segment where its torn tail begins.
    ///
    /// The tail begins at the first hole with records that may not have been synced. If the hole
    /// also covers synced records, these are damage.
    pub(super) fn cut_torn_tail(&mut self) {
        let Some(torn) = self.holes.iter().position(|hole| hole.to > self.synced_below) else {
            return;
        };
        let hole = self.holes[torn].clone();
        self.holes.truncate(torn);
        self.next = hole.from;
        self.end = hole.at;
        if hole.from < self.synced_below {
            self.next = self.synced_below;
            self.holes.push(Hole { to: self.synced_below, until: hole.at, ..hole });
        }
        self.sparse_index.truncate(self.end);
        self.unconfirmed_from = self.unconfirmed_from.min(self.end);
    }
}

/// Moves past a bad record to the next valid one with an index of at least `min_index`.
async fn find_next(input: &mut ReadAhead, min_index: Index) -> Result<Option<Record>> {
    // Try the length of the bad record first. Usually only its payload is damaged, and a payload
    // may contain bytes that look like a record.
    let at = input.at();
    if let Some(head) = Head::parse(&input.peek(HEAD_BYTES).await?)
        && ((HEAD_BYTES + head.len) as u64) < input.left()
    {
        input.seek(at + (HEAD_BYTES + head.len) as u64);
        match record::read(input).await? {
            Some(record) if record.index == min_index.next() => return Ok(Some(record)),
            _ => input.seek(at),
        }
    }
    find(input, min_index).await
}

/// Moves, byte by byte, to the next valid record. Its index must be possible there: each lost
/// record took at least the size of a header. What follows the record does not matter, so that
/// truncating the tail never changes the result.
async fn find(input: &mut ReadAhead, min_index: Index) -> Result<Option<Record>> {
    let begin = input.at();
    while input.left() >= HEAD_BYTES as u64 {
        let bytes = input.peek(search_bytes(input)).await?;
        let skipped = input.at() - begin;
        let plausible = bytes.windows(HEAD_BYTES).enumerate().position(|(at, bytes)| {
            let max_index = min_index.0 + (skipped + at as u64) / HEAD_BYTES as u64;
            Head::parse(bytes).is_some_and(|head| {
                (min_index.0..=max_index).contains(&head.index.0) && head.is_plausible()
            })
        });
        match plausible {
            Some(skip) => {
                input.seek(input.at() + skip as u64);
                if let Some(record) = record::read(input).await? {
                    return Ok(Some(record));
                }
                input.seek(input.at() + 1);
            }
            None => {
                // The last bytes may be the beginning of a record's header.
                let seen = bytes.len().saturating_sub(HEAD_BYTES - 1).max(1);
                input.seek(input.at() + seen as u64);
            }
        }
    }
    Ok(None)
}

fn search_bytes(input: &ReadAhead) -> usize {
    usize::try_from(input.left()).unwrap_or(usize::MAX).min(64 << 10)
}
