//! Repairs a MANIFEST whose end was torn by a power failure, before RocksDB reads it.
//!
//! RocksDB appends records to its MANIFEST, and syncs it before a flush is reported as done. A
//! power failure before that sync may leave the start of a record, and zeros for the sectors that
//! were not written. RocksDB then rejects the whole database as damaged, though no durable data is
//! lost. Several records may have waited for one sync, and a later one may be valid: all of them
//! are cut off. Any other damage is left for RocksDB to reject.
//!
//! The format is that of RocksDB's logs: blocks of 32 KiB that hold fragments, each with a header
//! (masked CRC32C, length, kind) and a payload. No fragment crosses the end of a block, and the
//! last bytes of a block stay unused if no header fits into them. A record is one fragment, or a
//! first, some middle ones and a last.

use std::fs;
use std::io;
use std::path::Path;

use tracing::warn;

use crate::{DiskError, Result};

const BLOCK_BYTES: usize = 32 << 10;
const HEAD_BYTES: usize = 7;
/// The size of a disk sector in bytes. A sector is written whole or not at all.
const SECTOR_BYTES: usize = 512;
/// The number of trailing zero bytes from which a record counts as torn. No valid record ends with
/// that many.
const ZEROS: usize = 8;

/// Cuts off the torn end of the MANIFEST. `full` is the folder of the database, which may be new;
/// `dir` is its name in messages.
pub(super) fn cut_torn_end(dir: &str, full: &Path) -> Result<()> {
    try_cut(dir, full)
        .map_err(|error| DiskError::io(dir, "cut off the torn end of MANIFEST", &error))
}

fn try_cut(dir: &str, full: &Path) -> io::Result<()> {
    let current = match fs::read_to_string(full.join("CURRENT")) {
        // A new database, or one that RocksDB will reject.
        Err(error)
            if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::InvalidData) =>
        {
            return Ok(());
        }
        current => current?,
    };
    let path = full.join(current.trim_end());
    let log = match fs::read(&path) {
        Ok(log) if path.parent() == Some(full) => log,
        // RocksDB will report what is wrong.
        _ => return Ok(()),
    };
    let Some(from) = torn_from(&log) else { return Ok(()) };
    warn!(
        dir,
        from,
        bytes = log.len() - from,
        "cut off the end of MANIFEST, which a power cut left half written"
    );
    let file = fs::OpenOptions::new().write(true).open(path)?;
    file.set_len(from as u64)?;
    file.sync_all()
}

/// The offset of the first record in the RocksDB MANIFEST `log` that a power failure has left
/// partly written. It is `None` if there is none, or if the damage is of another kind.
fn torn_from(log: &[u8]) -> Option<usize> {
    let mut at = 0;
    let mut record = 0;
    loop {
        at = skip_block_end(at);
        let kind = *log.get(at + HEAD_BYTES - 1)?;
        let continues_record = matches!(kind, 3 | 4);
        record = if continues_record { record } else { at };
        match valid_end(log, at) {
            Some(end) => at = end,
            None => {
                let next = (at + 1..log.len()).find(|at| begins_record(log, *at));
                let until_next = &log[..next.unwrap_or(log.len())];
                // The first record is never torn: it was synced before CURRENT named the file.
                return (record > 0 && has_gap(until_next, record)).then_some(record);
            }
        }
    }
}

fn begins_record(log: &[u8], at: usize) -> bool {
    log.get(at + HEAD_BYTES - 1).is_some_and(|kind| matches!(kind, 1 | 2))
        && valid_end(log, at).is_some()
}

/// Whether some sectors of the record, which is the last one in `log`, were not written.
fn has_gap(log: &[u8], record: usize) -> bool {
    let zeros = log[record..].iter().rev().take_while(|byte| **byte == 0).count();
    let first = record.next_multiple_of(SECTOR_BYTES).min(log.len());
    let (sectors, _) = log[first..].as_chunks::<SECTOR_BYTES>();
    zeros >= ZEROS || sectors.iter().any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// The offset at which the MANIFEST fragment (a record or a part of one) that begins at `at` ends,
/// or `None` unless it is valid.
fn valid_end(log: &[u8], at: usize) -> Option<usize> {
    let head = log.get(at..at + HEAD_BYTES)?;
    let end = at + HEAD_BYTES + usize::from(u16::from_le_bytes([head[4], head[5]]));
    let checked = log.get(at + HEAD_BYTES - 1..end)?;
    let is_in_block = (end - 1) / BLOCK_BYTES == at / BLOCK_BYTES;
    let stored = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
    (is_in_block && masked(crc32c(checked)) == stored).then_some(end)
}

fn skip_block_end(at: usize) -> usize {
    let left = BLOCK_BYTES - at % BLOCK_BYTES;
    if left < HEAD_BYTES { at + left } else { at }
}

/// The form in which RocksDB stores a checksum.
fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xa282_ead8)
}

fn crc32c(bytes: &[u8]) -> u32 {
    let mut crc: u32 = !0;
    for byte in bytes {
        crc = TABLE[usize::from(crc as u8 ^ byte)] ^ (crc >> 8);
    }
    !crc
}

const TABLE: [u32; 256] = table();

const fn table() -> [u32; 256] {
    let mut table = [0; 256];
    let mut at = 0;
    while at < 256 {
        let mut crc = at as u32;
        let mut bit = 0;
        while bit < 8 {
            crc = if crc & 1 == 1 { (crc >> 1) ^ 0x82f6_3b78 } else { crc >> 1 };
            bit += 1;
        }
        table[at] = crc;
        at += 1;
    }
    table
}

#[cfg(test)]
#[path = "manifest_test.rs"]
mod tests;
