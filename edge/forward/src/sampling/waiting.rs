//! The in-memory index of a waiting log: which traces are kept, and which requests have spans of a
//! trace.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;
use tributary_model::Threshold;
use tributary_wal::Index;

use super::record::{Decision, Summary, hash};
use crate::message::span::{Span, TraceId};

/// Records stay this much longer than the tenant's `wait`. So a decision need not be repeated
/// within this time, and it has time to travel.
pub(super) const MARGIN_MS: i64 = 15_000;
/// The memory of a record besides its lists, in bytes.
const RECORD_BYTES: usize = 160;
/// The memory of a kept trace in the table, in bytes. It has only one entry there, however many
/// decisions keep it.
const KEPT_TRACE_BYTES: u64 = 76;

#[derive(Default)]
pub(super) struct Waiting {
    records: VecDeque<Arc<WaitingRecord>>,
    kept: BTreeMap<TraceId, KeptTrace>,
    /// The queue has all spans that the records before this one keep.
    pub(super) released: Index,
    /// The relay has the own decisions before this position.
    pub(super) published: DecisionPosition,
    /// Earlier relays have got the own decisions before this position.
    published_earlier: DecisionPosition,
    /// The id of the relay that has answered last, and its position up to which the log has the
    /// decisions of others.
    pub(super) relay: u64,
    pub(super) relay_position: u64,
    pub(super) memory_bytes: u64,
    pub(super) disk_bytes: u64,
}

pub(super) struct WaitingRecord {
    pub(super) index: Index,
    pub(super) summary: Summary,
    pub(super) spans: u32,
    pub(super) disk_bytes: u64,
    /// When a relay first had all its decisions, since the start of this process.
    pub(super) first_published: OnceLock<Instant>,
}

struct KeptTrace {
    /// The lowest of its decisions.
    threshold: Threshold,
    /// The records of its first and its last decision, and the time of the last.
    first: Index,
    last: Index,
    last_ms: i64,
}

/// A record, and a number of its decisions.
pub(super) type DecisionPosition = (Index, usize);

/// One step of the release. It is a copy, so that requests need not wait while it is searched.
pub(super) struct Round {
    /// The records that are new since the last round.
    pub(super) new: Range<Index>,
    records: Vec<Arc<WaitingRecord>>,
    /// The hashes of the traces that the new records are the first to keep.
    decided: Vec<u32>,
}

impl Waiting {
    /// Whether a decision of this time adds nothing to one that was written a moment before it, or
    /// later.
    pub(super) fn knows(&self, decision: &Decision, time_ms: i64) -> bool {
        let known = self.kept.get(&decision.trace);
        known.is_some_and(|known| {
            known.threshold <= decision.threshold && time_ms < known.last_ms + MARGIN_MS
        })
    }

    pub(super) fn add(&mut self, mut record: WaitingRecord) {
        let last = record.index;
        let last_ms = record.summary.time_ms;
        for &Decision { trace, threshold } in &record.summary.decisions {
            let known = self.kept.entry(trace).or_insert_with(|| {
                self.memory_bytes += KEPT_TRACE_BYTES;
                KeptTrace { threshold, first: last, last, last_ms }
            });
            *known = KeptTrace {
                threshold: threshold.min(known.threshold),
                first: known.first,
                last,
                last_ms,
            };
        }
        record.summary.decisions.shrink_to_fit();
        record.summary.traces.shrink_to_fit();
        self.memory_bytes += record.memory_bytes();
        self.disk_bytes += record.disk_bytes;
        self.records.push_back(Arc::new(record));
    }

    /// Removes the oldest record, if it is released and `is_due`.
    pub(super) fn remove_oldest_if(
        &mut self,
        is_due: impl FnOnce(&Self, &Summary) -> bool,
    ) -> Option<Arc<WaitingRecord>> {
        self.records
            .front()
            .filter(|oldest| oldest.index < self.released && is_due(self, &oldest.summary))?;
        let record = self.records.pop_front()?;
        for Decision { trace, .. } in &record.summary.decisions {
            if self.kept.get(trace).is_some_and(|known| known.last == record.index) {
                self.kept.remove(trace);
                self.memory_bytes -= KEPT_TRACE_BYTES;
            }
        }
        self.memory_bytes -= record.memory_bytes();
        self.disk_bytes -= record.disk_bytes;
        Some(record)
    }

    /// The records that the log has to keep.
    pub(super) fn needed(&self) -> Range<Index> {
        let first = self.records.front().map_or(self.released, |oldest| oldest.index);
        first..self.records.back().map_or(first, |newest| newest.index.next()).max(self.released)
    }

    /// Whether the edge has spans or decisions of its own, and so needs the relay.
    pub(super) fn is_active(&self) -> bool {
        self.records.iter().rev().any(|record| record.summary.is_own)
    }

    /// Up to `most` own decisions that are not published, each with its age in seconds, and the
    /// position after them. The age counts from the first publication, because a decision that has
    /// waited for an outage to end is new to the other edges.
    pub(super) fn unpublished(&self, most: usize) -> (Vec<(Decision, u32)>, DecisionPosition) {
        let mut decisions = Vec::new();
        let mut end = self.published;
        for record in self.records_from(self.published.0) {
            let left = record.own_decisions_from(self.published);
            let (taken, rest) = left.split_at(left.len().min(most - decisions.len()));
            let age = record.first_published.get().map_or(0, |first| first.elapsed().as_secs());
            decisions.extend(taken.iter().map(|decision| (*decision, age as u32)));
            end = (record.index, record.summary.decisions.len() - rest.len());
            if !rest.is_empty() {
                break;
            }
        }
        (decisions, end)
    }

    /// Notes that the relay has the own decisions before this position.
    pub(super) fn set_published(&mut self, end: DecisionPosition) {
        let records = self.records_from(self.published.0);
        for record in records.take_while(|record| record.own_decisions_from(end).is_empty()) {
            record.first_published.get_or_init(Instant::now);
        }
        self.published = end;
    }

    /// Begins to publish all own decisions again, and to read all of the others.
    pub(super) fn change_relay(&mut self, relay: u64) {
        self.published_earlier = self.published_earlier.max(self.published);
        self.published = DecisionPosition::default();
        self.relay = relay;
        self.relay_position = 0;
    }

    /// The number of own decisions of a record that no relay has ever got.
    pub(super) fn never_published(&self, record: &WaitingRecord) -> usize {
        record.own_decisions_from(self.published.max(self.published_earlier)).len()
    }

    pub(super) fn next_round(&self) -> Round {
        let decisions =
            self.records_from(self.released).flat_map(|record| &record.summary.decisions);
        let firsts = decisions.filter(|decision| self.kept[&decision.trace].first >= self.released);
        let decided = Vec::from_iter(firsts.map(|decision| hash(decision.trace)));
        let searched = self.records_from(if decided.is_empty() { self.released } else { Index(0) });
        Round {
            new: self.released..self.needed().end,
            records: searched.cloned().collect(),
            decided,
        }
    }

    /// The threshold of a span of `record`, if it is released in the round of the `new` records.
    /// That holds for exactly one round if the span is kept.
    pub(super) fn releases(
        &self,
        new: &Range<Index>,
        record: &WaitingRecord,
        span: &Span,
    ) -> Option<Threshold> {
        let baseline = record.summary.baseline;
        let decided = || self.kept.get(&span.trace);
        if baseline.keeps(span.randomness()) {
            let lowest = || decided().map_or(baseline, |decided| decided.threshold.min(baseline));
            return new.contains(&record.index).then(lowest);
        }
        let decided = decided()?;
        new.contains(&decided.first.max(record.index)).then_some(decided.threshold)
    }

    fn records_from(&self, index: Index) -> impl Iterator<Item = &Arc<WaitingRecord>> {
        self.records.range(self.records.partition_point(|record| record.index < index)..)
    }
}

impl WaitingRecord {
    fn own_decisions_from(&self, (index, count): DecisionPosition) -> &[Decision] {
        if !self.summary.is_own || self.index < index {
            return &[];
        }
        let first = if self.index == index { count } else { 0 };
        self.summary.decisions.get(first..).unwrap_or_default()
    }

    fn memory_bytes(&self) -> u64 {
        let Summary { decisions, traces, .. } = &self.summary;
        (RECORD_BYTES + size_of_val(&decisions[..]) + size_of_val(&traces[..])) as u64
    }
}

impl Round {
    /// The requests that may have spans to release, in the order of the log.
    pub(super) fn into_requests(self) -> Vec<Arc<WaitingRecord>> {
        let Round { new, mut records, mut decided } = self;
        decided.sort_unstable();
        // Millions of hashes are looked up, and this bitmap of their first 18 bits answers for
        // nearly all.
        let mut bitmap = Box::new([0u64; 4096]);
        let place = |hash: u32| ((hash >> 20) as usize, 1 << (hash >> 14 & 63));
        decided.iter().map(|hash| place(*hash)).for_each(|(word, bit)| bitmap[word] |= bit);
        let is_decided = |hash: &u32| {
            let (word, bit) = place(*hash);
            bitmap[word] & bit != 0 && decided.binary_search(hash).is_ok()
        };
        records.retain(|record| {
            record.spans > 0
                && (new.contains(&record.index) || record.summary.traces.iter().any(is_decided))
        });
        records
    }
}
