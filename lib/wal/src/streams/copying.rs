//! Log cleaning: decides which records are copied forward, and when.
//!
//! Only the oldest segment that has live records is copied, because only the oldest segment can be
//! removed. It is copied in any of these cases:
//!
//! - *Few*: at most a quarter of it is live. Each byte that is written frees four.
//! - *Wasteful*: half of the log is dead, and that is 32 segments or more.
//! - *Near*: the log has reached three quarters of the limit for appends, and a quarter of the log
//!   is dead.
//! - *Full*: appends may be rejected, and a sixteenth of the limit is dead. Space is freed although
//!   it costs more.
//! - *Reserve*: other operations fill the space that is reserved for them, and two segments are
//!   dead.
//!
//! A batch includes about [`BATCH_COPY_BYTES`] of copies at most, so that appends are not delayed
//! for long. Records that were copied while the log is idle are not copied again until there are
//! new operations, so copying ends.

use std::ops::Range;

use super::reader::RecordRead;
use super::state::StreamsState;
use super::{Index, Options, Position, StreamId};

/// The most bytes of live records that one batch copies forward, so that appends are not delayed
/// for long. The last record may exceed it.
const BATCH_COPY_BYTES: u64 = 512 << 10;
/// The maximum number of record indexes that one batch checks in search of live records to copy
/// forward. Most of them may be dead.
const BATCH_SCAN_INDEXES: u64 = 16 << 10;
/// The number of record indexes that the search for live records takes from a segment at a time.
const SCAN_INDEXES: u64 = 256;

/// Records to be copied in one batch. If the batch fails, `give_back` returns them to their
/// segment.
#[derive(Default)]
pub(super) struct CopyBatch {
    pub(super) reads: Vec<RecordRead>,
    segment: Position,
    ranges: Vec<(StreamId, Range<Index>)>,
}

/// The first position of the segment whose live records should be copied forward now, if there is
/// such a segment before `until`. `bytes` is the size of the log.
pub(super) fn due(
    state: &StreamsState,
    options: &Options,
    bytes: u64,
    until: Position,
) -> Option<Position> {
    let oldest = state.segments.oldest_live().filter(|oldest| oldest.first < until)?;
    let limit = options.append_limit();
    let segment_bytes = options.segment_bytes;
    let dead = bytes.saturating_sub(state.segments.live_bytes());
    let few = oldest.live_bytes <= oldest.bytes / 4;
    let wasteful = dead >= (bytes / 2).max(32 * segment_bytes);
    let near = bytes >= limit / 4 * 3 && dead >= bytes / 4;
    let full = bytes + segment_bytes > limit && dead >= (limit / 16).max(2 * segment_bytes);
    let kept_back = bytes > limit && dead >= 2 * segment_bytes;
    (few || wasteful || near || full || kept_back).then_some(oldest.first)
}

impl CopyBatch {
    pub(super) fn take(state: &mut StreamsState, segment: Position) -> CopyBatch {
        let mut batch = CopyBatch { segment, ..CopyBatch::default() };
        let mut bytes = 0;
        let mut looked = 0;
        while bytes < BATCH_COPY_BYTES && looked < BATCH_SCAN_INDEXES {
            let Some(from) = state.segments.segment_mut(segment) else { break };
            let ranges = from.take_ranges(SCAN_INDEXES);
            // The ranges may be missing because an earlier copy was cancelled half way. Then look
            // for them again.
            if ranges.is_empty() && (looked > 0 || !state.note_ranges(segment)) {
                break;
            }
            for (stream, indexes) in ranges {
                looked += indexes.end.0 - indexes.start.0;
                bytes += batch.add(state, stream, indexes.clone());
                batch.ranges.push((stream, indexes));
            }
        }
        // Read in the order on disk, and each record only once.
        batch.reads.sort_unstable_by_key(|read| read.location.position);
        batch.reads.dedup_by_key(|read| read.location.position);
        batch
    }

    fn add(&mut self, state: &StreamsState, id: StreamId, indexes: Range<Index>) -> u64 {
        let Some(stream) = state.streams.get(&id) else { return 0 };
        let from = indexes.start.max(stream.first());
        let to = indexes.end.min(stream.next());
        let mut bytes = 0;
        for index in (from.0..to.0).map(Index) {
            let Some(location) = stream.get(index) else { continue };
            let is_here = state
                .segments
                .containing(location.position)
                .is_some_and(|segment| !location.is_lost() && segment.first == self.segment);
            if is_here {
                bytes += location.size();
                self.reads.extend(RecordRead::new(state, id, index, location));
            }
        }
        bytes
    }

    pub(super) fn give_back(self, state: &mut StreamsState) {
        if let Some(segment) = state.segments.segment_mut(self.segment) {
            for (stream, indexes) in self.ranges {
                segment.note_range(stream, indexes);
            }
        }
    }
}
