//! Prepares the journal for being trimmed. Before old records are deleted, their fingerprints are
//! copied to a log of their own, so that repeated requests are still recognized.
//!
//! The sequencer owns the journal; it appends and trims.

use std::collections::VecDeque;

use tributary_wal::{Index, LogError};

use crate::dedup::{Dedup, FingerprintLog, HistoryIndex};
use crate::disk_reserve::{DiskReserve, Purpose};

/// Number of fingerprints that are copied to their log in one append.
const COPIED_AT_ONCE: u64 = 64 << 10;

/// The usual size of a fingerprint in its log, in bytes, rounded up.
const FINGERPRINT_BYTES: usize = 32;

pub(crate) struct JournalTrimmer {
    fingerprints: FingerprintLog,
    /// The index in the dedup history up to which fingerprints have been copied to the fingerprint
    /// log.
    copied_until: HistoryIndex,
    /// The segments of the journal that this process began, each with the index of the first
    /// fingerprint that its records add.
    segments: VecDeque<(Index, HistoryIndex)>,
    /// Index of the last checkpoint that this process wrote.
    pub(crate) checkpoint_at: Option<Index>,
}

impl JournalTrimmer {
    /// Creates a trimmer. The fingerprints before `copied_until` are in their log already.
    /// `checkpoint_at` is the index of the checkpoint that this process wrote, if any.
    pub(crate) fn new(
        fingerprints: FingerprintLog,
        copied_until: HistoryIndex,
        checkpoint_at: Option<Index>,
    ) -> Self {
        JournalTrimmer { fingerprints, copied_until, segments: VecDeque::new(), checkpoint_at }
    }

    /// Records that the journal record `first` begins a new segment, and that the dedup history
    /// ended at `history_end` at that moment. Returns `false` if this segment was recorded before.
    /// After `true`, the caller has to define the groups again in the new segment.
    pub(crate) fn begin_segment(&mut self, first: Index, history_end: HistoryIndex) -> bool {
        if self.segments.back().is_some_and(|(known, _)| *known == first) {
            return false;
        }
        self.segments.push_back((first, history_end));
        true
    }

    /// Copies the fingerprints of all requests before the journal index `until` to the fingerprint
    /// log, so that their retries are still recognized. Must be called before these records are
    /// deleted.
    pub(crate) async fn save_fingerprints(
        &mut self,
        until: Index,
        dedup: &Dedup,
        reserve: &DiskReserve,
    ) -> Result<(), LogError> {
        let segment = self.segments.iter().find(|(first, _)| *first >= until);
        let until = segment.map_or_else(|| dedup.end(), |(_, history_end)| *history_end);
        while self.copied_until < until {
            let next = HistoryIndex(self.copied_until.0.saturating_add(COPIED_AT_ONCE)).min(until);
            let entries = dedup.entries(self.copied_until..next);
            let bytes = entries.len() * FINGERPRINT_BYTES;
            reserve.write(Purpose::Progress, bytes, self.fingerprints.append(&entries)).await?;
            self.copied_until = next;
        }
        reserve.write(Purpose::Recovery, 0, self.fingerprints.trim(dedup.oldest())).await
    }

    /// Notes that the journal was trimmed and now begins with the record `first`.
    pub(crate) fn trimmed(&mut self, first: Index) {
        self.segments.retain(|(segment, _)| *segment >= first);
    }
}
