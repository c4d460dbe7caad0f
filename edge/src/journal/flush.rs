//! A flush whose record is in the journal, and the batches that follow from it.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;
use tributary_model::DeltaSet;
use tributary_otlp::GroupTable;
use tributary_proto::{DeltaBatch, Digest, ProducerId, Seq, ShardId};
use tributary_time::Timestamp;
use tributary_wal::Index;
use xxhash_rust::xxh3::xxh3_128;

use crate::journal::record::FlushRecord;
use crate::journal::windows::OpenWindows;

/// The batches of one flush. Shards without a batch only receive the flush's watermark.
pub(crate) type FlushedBatches = Vec<DeltaBatch>;

/// A flush whose record is in the journal, but whose batches are not encoded yet. It owns its
/// windows, so it can be encoded while later requests are counted. No group may be retired until
/// then.
pub(crate) struct Flush {
    /// The index of the flush's record in the journal.
    pub(super) at: Index,
    pub(super) record: FlushRecord,
    pub(super) windows: OpenWindows,
    pub(super) groups: Arc<GroupTable>,
}

impl Flush {
    /// The memory of the flushed windows and samples, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.windows.bytes()
    }

    /// Encodes the flush's batches, exactly as many for each shard as its record states.
    pub(crate) fn encode(self) -> FlushedBatches {
        let Flush { at, record, windows, groups } = self;
        let FlushRecord { producer, watermark, last_seqs, known_series, batches, .. } = record;
        let mut series = windows.series();
        // If damaged requests are missing, the bits belong to other series. All keep their labels.
        let has_grown = !known_series.is_empty() && known_series.len() != series.len();
        // The labels would push content into later batches, which a shard that has the first batch
        // would count again.
        let max_batches = |shard| match batches.get(&ShardId(shard)) {
            Some(count) if !has_grown => *count as usize,
            _ => 1,
        };
        if !has_grown {
            for (row, is_known) in series.iter_mut().zip(known_series) {
                row.is_known = is_known;
            }
        }
        let shards = last_seqs.len() as u16;
        let mut payloads = windows.deltas().batches(&series, shards, max_batches, &groups);
        let mut flushed = Vec::new();
        for (shard, count) in batches {
            let last_seq = last_seqs[usize::from(shard.0)];
            let mut shard_payloads = payloads.remove(&shard.0).unwrap_or_default();
            // The count is an upper bound. Empty batches keep the numbers without a gap.
            shard_payloads.resize_with(count as usize, || DeltaSet::default().encode());
            for (number, payload) in (1..=count).zip(shard_payloads) {
                let seq = Seq(last_seq.0 + u64::from(number));
                // The windows are complete once the last batch is there.
                let watermark = if number == count { watermark } else { Timestamp::MIN };
                flushed.push(batch(producer, shard, seq, watermark, payload));
            }
        }
        if !payloads.is_empty() {
            let shards = payloads.len();
            warn!(%at, shards, "after journal damage, a flush has data for shards that had no batch in it; the data is dropped");
        }
        flushed
    }
}

pub(crate) fn batch(
    producer: ProducerId,
    shard: ShardId,
    seq: Seq,
    watermark: Timestamp,
    payload: Vec<u8>,
) -> DeltaBatch {
    let digest = Digest(xxh3_128(&payload));
    let watermark_ms = watermark.as_ms();
    DeltaBatch { producer, shard, seq, digest, watermark_ms, payload: Bytes::from(payload) }
}
