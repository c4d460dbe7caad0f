//! Reads ranges of keys with one RocksDB iterator.
//!
//! A seek searches every table of level 0 and one of each other level, so it costs as much as
//! tens of steps to the next row. Most reads ask for neighbouring ranges in ascending order, and
//! these need no seek.

use bytes::BytesMut;
use rocksdb::{DBRawIterator, ErrorKind, ReadOptions, ReadTier};

use super::CheckRead;
use crate::{KeyRange, KeyValue, numbers_after};

/// The most rows that the iterator steps over before it seeks instead.
const MAX_SKIPPED_ROWS: usize = 16;
/// The most bytes of values that the iterator steps over before it seeks instead.
const MAX_SKIPPED_BYTES: usize = 4 << 10;
/// The work that a read may do on its caller's thread, counted as bytes that are copied. It takes
/// about a millisecond.
const MAX_INLINE_BYTES: usize = 1 << 20;
/// The work of a seek, as the number of bytes that take as long to copy.
const SEEK_BYTES: usize = 8 << 10;
/// The work of a step to the next row, as the number of bytes that take as long to copy.
const STEP_BYTES: usize = 256;
/// The number of consecutive deleted rows at which a read on the caller's thread gives up.
const MAX_INLINE_DELETED_ROWS: u64 = 1024;
/// The maximum size in bytes of a buffer into which rows are copied. Many rows share one buffer,
/// and later buffers are larger, up to this size. A larger row gets a buffer of its own size.
const MAX_BUFFER_BYTES: usize = 128 << 10;

/// How far a read may go for its rows: only to memory, or to the disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// The read uses only the memtables and the block cache, and only for a short time.
    Memory,
    Disk,
}

/// Why the read of a key range has stopped without its rows.
pub(super) enum Stop {
    OutOfReach,
    OverBudget(String),
    Failed(rocksdb::Error),
}

pub(super) struct RangeReader<'a> {
    iterator: DBRawIterator<'a>,
    reach: Reach,
    check: CheckRead,
    /// A key for which a seek would leave the iterator where it is, if one is known.
    sought: Option<&'a [u8]>,
    /// The unused part of the buffer into which rows are being copied.
    buffer: BytesMut,
    copied_bytes: usize,
    work_bytes: usize,
}

impl Reach {
    /// The options of an iterator for these ranges.
    pub(super) fn options(self, ranges: &[KeyRange]) -> ReadOptions {
        let mut options = ReadOptions::default();
        if let Some(lowest) = ranges.iter().map(|(from, _)| from).min() {
            options.set_iterate_lower_bound(lowest.clone());
        }
        if let Some(highest) = ranges.iter().map(|(_, to)| to).max() {
            options.set_iterate_upper_bound(highest.clone());
        }
        if self == Reach::Memory {
            options.set_read_tier(ReadTier::BlockCache);
            options.set_max_skippable_internal_keys(MAX_INLINE_DELETED_ROWS);
        }
        options
    }
}

impl<'a> RangeReader<'a> {
    pub(super) fn new(iterator: DBRawIterator<'a>, reach: Reach, check: CheckRead) -> Self {
        let buffer = BytesMut::new();
        RangeReader { iterator, reach, check, sought: None, buffer, copied_bytes: 0, work_bytes: 0 }
    }

    /// Returns the first `limit` rows of a range. After an error, the reader is of no further use.
    pub(super) fn rows(
        &mut self,
        (from, to): &'a KeyRange,
        limit: usize,
    ) -> Result<Vec<KeyValue>, Stop> {
        let mut rows = Vec::new();
        if from >= to || limit == 0 {
            return Ok(rows);
        }
        self.move_to(from)?;
        while self.iterator.key().is_some_and(|key| key < to.as_slice()) {
            rows.push(self.copy_row()?);
            if rows.len() == limit {
                self.sought = None;
                return Ok(rows);
            }
            self.iterator.next();
        }
        self.sought = Some(to);
        self.status().map(|()| rows)
    }

    /// Returns the first row at or after each of the ascending `numbers`, each row once. The range
    /// begins with the prefix that the rows' keys have in front of their numbers.
    pub(super) fn covering(
        &mut self,
        (prefix, to): &KeyRange,
        mut numbers: &[u128],
    ) -> Result<Vec<KeyValue>, Stop> {
        self.sought = None;
        let mut rows = Vec::new();
        let mut sought = prefix.clone();
        let mut is_dense = false;
        while let Some(number) = numbers.first() {
            sought.truncate(prefix.len());
            sought.extend_from_slice(&number.to_be_bytes());
            // If the last number of a row was asked for, the next row probably covers the next one.
            if is_dense {
                self.iterator.next();
            }
            if !is_dense || self.iterator.key().is_some_and(|key| key < sought.as_slice()) {
                self.add_work(SEEK_BYTES)?;
                self.iterator.seek(&sought);
            }
            let Some(key) = self.iterator.key().filter(|key| *key < to.as_slice()) else { break };
            let later = numbers_after(key, numbers);
            is_dense = key.ends_with(&numbers[numbers.len() - later.len() - 1].to_be_bytes());
            numbers = later;
            rows.push(self.copy_row()?);
        }
        self.status().map(|()| rows)
    }

    /// The work of all reads so far, as the number of seeks that take as long.
    pub(super) fn work_in_seeks(&self) -> usize {
        self.work_bytes / SEEK_BYTES
    }

    fn status(&self) -> Result<(), Stop> {
        match self.iterator.status() {
            Ok(()) => Ok(()),
            Err(error) if self.reach == Reach::Memory && error.kind() == ErrorKind::Incomplete => {
                Err(Stop::OutOfReach)
            }
            Err(error) => Err(Stop::Failed(error)),
        }
    }

    /// Moves to the first row at or after a key.
    fn move_to(&mut self, from: &[u8]) -> Result<(), Stop> {
        if self.sought.is_some_and(|sought| sought <= from) {
            let mut skipped_bytes = 0;
            for _ in 0..MAX_SKIPPED_ROWS {
                let Some((_, value)) = self.iterator.item().filter(|(key, _)| *key < from) else {
                    return Ok(());
                };
                skipped_bytes += value.len();
                if skipped_bytes > MAX_SKIPPED_BYTES {
                    break;
                }
                self.add_work(STEP_BYTES)?;
                self.iterator.next();
            }
        }
        self.add_work(SEEK_BYTES)?;
        self.iterator.seek(from);
        Ok(())
    }

    fn copy_row(&mut self) -> Result<KeyValue, Stop> {
        let bytes = self.iterator.item().map_or(0, |(key, value)| key.len() + value.len());
        self.add_work(STEP_BYTES + bytes)?;
        if self.buffer.capacity() < bytes {
            let capacity = self.copied_bytes.min(MAX_BUFFER_BYTES).max(bytes);
            (self.check)(capacity).map_err(Stop::OverBudget)?;
            self.buffer = BytesMut::with_capacity(capacity);
        }
        self.copied_bytes += bytes;
        let (key, value) = self.iterator.item().expect("the iterator is at a row");
        let mut copy = |part: &[u8]| {
            self.buffer.extend_from_slice(part);
            self.buffer.split().freeze()
        };
        Ok((copy(key), copy(value)))
    }

    fn add_work(&mut self, bytes: usize) -> Result<(), Stop> {
        self.work_bytes += bytes;
        if self.reach == Reach::Memory && self.work_bytes > MAX_INLINE_BYTES {
            return Err(Stop::OutOfReach);
        }
        Ok(())
    }
}
