//! A log of fingerprints on disk. It keeps them after their journal records were deleted.
//!
//! ```text
//!   trim the journal:  entries(range) ─▶ append, synced ─▶ journal.trim
//!   later:             oldest() ─▶ trim
//!   at a start:        open ─▶ remember … , then the fingerprints in the journal ─▶ remember …
//! ```
//!
//! A crash between the append and the trim leaves entries in both logs, and a failed append that is
//! repeated may leave some entries twice. So `remember` must ignore duplicates.
//!
//! A trim deletes whole segments, so expired entries may be loaded again at a start.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use thiserror::Error;
use tracing::warn;
use tributary_disk::Files;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_wal::{Index, LogError, SegmentLog};

use super::{CompletedRequest, Dedup, Fingerprint, Uptime};
use crate::input::answer::TraceResponse;

const PRODUCTION_SEGMENT_BYTES: u64 = 4 << 20;
/// The size of a segment of the fingerprint log, in bytes. It is small in the simulator, so that
/// segments are deleted during a simulation.
const SEGMENT_BYTES: u64 = if cfg!(madsim) { 512 } else { PRODUCTION_SEGMENT_BYTES };
const RECORD_BYTES: usize = 64 << 10;
/// The maximum number of records that are appended to the fingerprint log with one sync. That many
/// fit into a segment, so segments stay small.
const BATCH_RECORDS: usize = 32;

/// The smallest encoded size of an entry, in bytes: a fingerprint and four varints.
const MIN_ENTRY_BYTES: u64 = 16 + 4;
const MAX_ENTRY_BYTES: usize = 16 + 4 * 10;
const RECORD_ENTRIES: usize = 1024;
const _: () = assert!(RECORD_ENTRIES * MAX_ENTRY_BYTES < RECORD_BYTES);
const _: () = assert!((BATCH_RECORDS * RECORD_BYTES) as u64 <= PRODUCTION_SEGMENT_BYTES);

const RECORD_V1: u8 = 1;

#[derive(Debug, Error)]
pub(crate) enum FingerprintLogError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(
        "{dir}: record {at}: format {found} is unknown, this version knows {RECORD_V1}; start the \
         version of tributary that wrote it"
    )]
    UnknownVersion { dir: String, at: Index, found: u8 },
}

/// A summary of the entries that were loaded at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LoadSummary {
    pub(crate) entries: u64,
    /// The number of lost records, each with up to [`RECORD_ENTRIES`] entries. Retries of their
    /// requests are counted again.
    pub(crate) damaged_records: u64,
    pub(crate) damaged_bytes: u64,
}

pub(crate) struct FingerprintLog {
    log: SegmentLog,
    /// For each record of the log that is not trimmed, its index and the latest uptime among its
    /// entries. This tells when the record can be trimmed.
    newest: VecDeque<(Index, Uptime)>,
}

impl FingerprintLog {
    /// Opens the log in `dir`, which must contain nothing else, and passes its entries to `dedup`
    /// in order. Damaged records are skipped and reported.
    pub(crate) async fn open(
        files: Arc<dyn Files>,
        dir: &str,
        dedup: &Dedup,
    ) -> Result<(Self, LoadSummary), FingerprintLogError> {
        let (mut log, damaged) = Self::recover(files, dir, SEGMENT_BYTES).await?;
        dedup.reserve(log.bytes() / MIN_ENTRY_BYTES);
        let loaded = log.load(dir, damaged, |entries| dedup.remember(&entries)).await?;
        Ok((log, loaded))
    }

    async fn recover(
        files: Arc<dyn Files>,
        dir: &str,
        segment_bytes: u64,
    ) -> Result<(Self, LoadSummary), LogError> {
        let (log, recovered) =
            SegmentLog::open(files, dir, tributary_wal::Options { segment_bytes }).await?;
        let mut damaged = LoadSummary::default();
        for damage in &recovered.damaged {
            damaged.damaged_records += damage.to.0 - damage.from.0;
            damaged.damaged_bytes += damage.bytes;
        }
        Ok((FingerprintLog { log, newest: VecDeque::new() }, damaged))
    }

    async fn load(
        &mut self,
        dir: &str,
        mut loaded: LoadSummary,
        mut take: impl FnMut(Vec<CompletedRequest>) + Send,
    ) -> Result<LoadSummary, FingerprintLogError> {
        let mut reader = self.log.read_from(self.log.first_index());
        while let Some((at, bytes)) = reader.next().await? {
            match decode(&bytes) {
                Ok(entries) => {
                    self.newest.push_back((at, newest_uptime(&entries)));
                    loaded.entries += entries.len() as u64;
                    take(entries);
                }
                Err(DecodeError::UnknownVersion(found)) => {
                    let dir = dir.to_owned();
                    return Err(FingerprintLogError::UnknownVersion { dir, at, found });
                }
                Err(error) => {
                    warn!(dir, at = at.0, %error, "a record of fingerprints cannot be decoded; repeats of its requests will count again");
                    loaded.damaged_records += 1;
                    loaded.damaged_bytes += bytes.len() as u64;
                }
            }
        }
        Ok(loaded)
    }

    /// Appends entries and syncs them. After an error some may be on disk; the same entries can be
    /// appended again.
    pub(crate) async fn append(&mut self, entries: &[CompletedRequest]) -> Result<(), LogError> {
        for batch in entries.chunks(BATCH_RECORDS * RECORD_ENTRIES) {
            let records = batch.chunks(RECORD_ENTRIES);
            let written = self.log.append(records.clone().map(encode).collect()).await?;
            let indexes = (written.start.0..).map(Index);
            self.newest.extend(indexes.zip(records.map(newest_uptime)));
        }
        Ok(())
    }

    /// Deletes the segments whose entries are all older than `oldest`. After an error, the next
    /// call deletes them.
    pub(crate) async fn trim(&mut self, oldest: Uptime) -> Result<(), LogError> {
        while self.newest.front().is_some_and(|(_, newest)| *newest < oldest) {
            self.newest.pop_front();
        }
        let before = self.newest.front().map_or(self.log.next_index(), |(at, _)| *at);
        self.log.trim(before).await
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.log.bytes()
    }
}

fn newest_uptime(entries: &[CompletedRequest]) -> Uptime {
    entries.iter().map(|entry| entry.uptime).max().unwrap_or_default()
}

/// Encodes entries. Each uptime is stored as the difference from the one before.
fn encode(entries: &[CompletedRequest]) -> Bytes {
    let mut w = Writer::new();
    w.u8(RECORD_V1);
    let mut before = Uptime::default();
    for CompletedRequest { fingerprint, uptime, answer } in entries {
        w.fixed(fingerprint.0.to_le_bytes());
        w.signed(uptime.0.wrapping_sub(before.0) as i64);
        w.varint(answer.accepted);
        w.varint(answer.late);
        w.varint(answer.future);
        before = *uptime;
    }
    w.into_bytes().into()
}

fn decode(bytes: &[u8]) -> Result<Vec<CompletedRequest>, DecodeError> {
    let mut r = Reader::new(bytes);
    match r.u8()? {
        RECORD_V1 => {}
        other => return Err(DecodeError::UnknownVersion(other)),
    }
    let mut entries = Vec::new();
    let mut before = Uptime::default();
    while !r.is_empty() {
        let fingerprint = Fingerprint(u128::from_le_bytes(r.fixed()?));
        let uptime = Uptime(before.0.wrapping_add(r.signed()? as u64));
        let answer =
            TraceResponse { accepted: r.varint()?, late: r.varint()?, future: r.varint()? };
        entries.push(CompletedRequest { fingerprint, uptime, answer });
        before = uptime;
    }
    Ok(entries)
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
