//! Appends records to the journal and trims it. Each of its segments starts with the definitions
//! that its requests need.

use bytes::Bytes;
use tokio::time::Instant;
use tracing::warn;
use tributary_wal::{Index, LogError};

use super::Sequencer;
use crate::disk_reserve::Purpose;
use crate::journal::record::Record;

/// The size of the group table above which journal segments are enlarged, in bytes. Smaller
/// definitions are cheap to repeat in each segment.
const LARGE_TABLE_BYTES: u64 = 2 << 20;
/// The minimum number of segments that fit into the journal's size limit. Only whole segments can
/// be trimmed.
const MIN_SEGMENTS: u64 = 8;

impl Sequencer {
    /// Prepares the next append to the journal. If it begins a new segment, all groups must be
    /// defined again, since each segment has to be readable on its own.
    pub(super) fn enter_segment(&mut self) {
        if self.log.begins_segment() {
            // This enlarges the last segment, which may then take the append as well.
            self.enlarge_segments();
        }
        if self.log.begins_segment()
            && self.trimmer.begin_segment(self.log.next_index(), self.dedup.end())
        {
            self.restart_definitions();
        }
    }

    /// Sets the segment size so that definitions take at most a quarter of a segment, but never
    /// above the journal's limit divided by `MIN_SEGMENTS`.
    fn enlarge_segments(&mut self) {
        let defined_bytes = self.groups.bytes() as u64;
        if defined_bytes > LARGE_TABLE_BYTES {
            let max_bytes = self.journal_limit_bytes / MIN_SEGMENTS;
            self.log.hold_at_least((4 * defined_bytes).min(max_bytes));
        }
    }

    pub(super) fn restart_definitions(&mut self) {
        if let Some(definitions) = &mut self.definitions {
            definitions.begin_segment();
        }
    }

    /// Deletes the segments that neither an open window nor a flush that is not in the outbox yet
    /// needs. The last checkpoint stays.
    pub(super) async fn trim(&mut self) {
        if let Err(error) = self.try_trim().await
            && !self.reserve.is_disk_full()
        {
            warn!(%error, "the journal could not be trimmed; will retry");
        }
    }

    async fn try_trim(&mut self) -> Result<(), LogError> {
        let Some(checkpoint_at) = self.trimmer.checkpoint_at else { return Ok(()) };
        let needed = self.journal_state.first_needed(checkpoint_at);
        let until = self.log.trimmable(needed);
        if until > self.log.first_index() {
            self.trimmer.save_fingerprints(until, &self.dedup, &self.reserve).await?;
        }
        self.log.trim(needed).await?;
        // While the journal is full, requests are rejected by this value.
        self.metrics.journal_bytes.set(self.log.bytes());
        self.trimmer.trimmed(self.log.first_index());
        Ok(())
    }

    /// Appends a record that contains no request, also on a full disk. Returns its index.
    pub(super) async fn append_record(&mut self, record: &Record) -> Result<Index, LogError> {
        let encoded = Bytes::from(record.encode());
        let reserve = self.reserve.clone();
        reserve.write(Purpose::Recovery, encoded.len(), self.append(vec![encoded])).await
    }

    /// Appends records and syncs them. Returns the index of the first one.
    pub(super) async fn append(&mut self, records: Vec<Bytes>) -> Result<Index, LogError> {
        let count = records.len() as u64;
        self.enter_segment();
        let began = Instant::now();
        match self.log.append(records).await {
            Ok(written) => {
                self.metrics.journal_seconds.observe_seconds(began.elapsed());
                self.metrics.journal_records.add(count);
                self.metrics.journal_syncs.add(1);
                self.metrics.journal_bytes.set(self.log.bytes());
                Ok(written.start)
            }
            Err(error) => {
                self.metrics.journal_failures.add(1);
                self.reserve.note_failure(&error);
                Err(error)
            }
        }
    }
}
