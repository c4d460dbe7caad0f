//! The in-memory index of a waiting log: which traces are kept, and which requests have spans of a
//! trace.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use tokio::time::Instant;
use tributary_model::Threshold;
use tributary_time::{Millis, Timestamp};
use tributary_wal::Index;

use super::record::{Decision, Summary, hash};
use crate::message::span::{Span, TraceId};

/// How much longer than the tenant's `wait` a record stays in the waiting log. This gives a
/// decision time to reach the other edges, and a decision for the same trace need not be repeated
/// within this time.
pub(super) const MARGIN: Millis = Millis::from_secs(15);
/// The estimated memory of one record in the waiting log's index, without its lists of decisions
/// and trace hashes, in bytes.
const RECORD_BYTES: usize = 160;
/// The memory of a kept trace in the table, in bytes. It has only one entry there, however many
/// decisions keep it.
const KEPT_TRACE_BYTES: u64 = 76;

#[derive(Default)]
pub(super) struct Waiting {
    records: VecDeque<Arc<WaitingRecord>>,
    kept: BTreeMap<TraceId, KeptTrace>,
    /// The index of the first record that no release round has processed yet. All spans that are
    /// kept because of earlier records are in the forwarding queue.
    pub(super) released: Index,
    /// The position up to which the current relay has this edge's decisions.
    pub(super) published: DecisionPosition,
    /// The position up to which earlier relays have received this edge's decisions.
    published_earlier: DecisionPosition,
    /// The id of the relay that has responded last, or 0 if none has.
    pub(super) relay: u64,
    /// The position in the current relay's list of decisions up to which those of other edges have
    /// been written to the waiting log.
    pub(super) relay_position: u64,
    pub(super) memory_bytes: u64,
    pub(super) disk_bytes: u64,
}

pub(super) struct WaitingRecord {
    pub(super) index: Index,
    pub(super) summary: Summary,
    pub(super) spans: u32,
    pub(super) disk_bytes: u64,
    /// The time at which a relay first had all of the record's decisions. It is not kept across
    /// restarts.
    pub(super) first_published: OnceLock<Instant>,
}

struct KeptTrace {
    /// The lowest threshold among the decisions that keep the trace.
    threshold: Threshold,
    /// The record with the first decision for the trace.
    first: Index,
    /// The record with the last decision for the trace.
    last: Index,
    /// The time of the last decision for the trace.
    last_at: Timestamp,
}

/// A position among the decisions of a waiting log: the index of a record, and the number of that
/// record's decisions before the position.
pub(super) type DecisionPosition = (Index, usize);

/// A snapshot of the waiting log's index for one release round, which forwards the spans of kept
/// traces. It is a copy, so that incoming requests need not wait while it is searched.
pub(super) struct Round {
    /// The records that are new since the last round.
    pub(super) new: Range<Index>,
    records: Vec<Arc<WaitingRecord>>,
    /// The hashes of the traces whose first decision is in the `new` records. Older requests are
    /// searched for spans of these traces.
    decided: Vec<u32>,
}

impl Waiting {
    /// Whether a decision made at `time` is redundant: the trace is already kept with the same
    /// or a lower threshold, by a decision that is less than [`MARGIN`] older.
    pub(super) fn knows(&self, decision: &Decision, time: Timestamp) -> bool {
        let known = self.kept.get(&decision.trace);
        known.is_some_and(|known| {
            known.threshold <= decision.threshold && time < known.last_at + MARGIN
        })
    }

    pub(super) fn add(&mut self, mut record: WaitingRecord) {
        let last = record.index;
        let last_at = record.summary.time;
        for &Decision { trace, threshold } in &record.summary.decisions {
            let known = self.kept.entry(trace).or_insert_with(|| {
                self.memory_bytes += KEPT_TRACE_BYTES;
                KeptTrace { threshold, first: last, last, last_at }
            });
            *known = KeptTrace {
                threshold: threshold.min(known.threshold),
                first: known.first,
                last,
                last_at,
            };
        }
        record.summary.decisions.shrink_to_fit();
        record.summary.traces.shrink_to_fit();
        self.memory_bytes += record.memory_bytes();
        self.disk_bytes += record.disk_bytes;
        self.records.push_back(Arc::new(record));
    }

    /// Removes the oldest record from the index, if a release round has processed it and `is_due`
    /// returns true for it.
    pub(super) fn remove_oldest_if(
        &mut self,
        is_due: impl FnOnce(&Self, &Summary) -> bool,
    ) -> Option<Arc<WaitingRecord>> {
        let oldest = self.records.front()?;
        if oldest.index >= self.released || !is_due(self, &oldest.summary) {
            return None;
        }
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

    /// The range of record indexes that the waiting log must keep on disk. Earlier records can be
    /// trimmed.
    pub(super) fn needed(&self) -> Range<Index> {
        let first = self.records.front().map_or(self.released, |oldest| oldest.index);
        first..self.records.back().map_or(first, |newest| newest.index.next()).max(self.released)
    }

    /// Whether the edge has spans or decisions of its own, and so needs the relay.
    pub(super) fn is_active(&self) -> bool {
        self.records.iter().rev().any(|record| record.summary.is_own)
    }

    /// Returns up to `limit` of this edge's unpublished decisions, each with its age in seconds,
    /// and the position after them. The age counts from the first publication, because a decision
    /// that has waited for an outage to end is new to the other edges.
    pub(super) fn unpublished(&self, limit: usize) -> (Vec<(Decision, u32)>, DecisionPosition) {
        let mut decisions = Vec::new();
        let mut end = self.published;
        for record in self.records_from(self.published.0) {
            let left = record.own_decisions_from(self.published);
            let (taken, rest) = left.split_at(left.len().min(limit - decisions.len()));
            let age = record.first_published.get().map_or(0, |first| first.elapsed().as_secs());
            decisions.extend(taken.iter().map(|decision| (*decision, age as u32)));
            end = (record.index, record.summary.decisions.len() - rest.len());
            if !rest.is_empty() {
                break;
            }
        }
        (decisions, end)
    }

    /// Records that the relay has received this edge's sampling decisions up to the position `end`.
    pub(super) fn set_published(&mut self, end: DecisionPosition) {
        let records = self.records_from(self.published.0);
        for record in records.take_while(|record| record.own_decisions_from(end).is_empty()) {
            record.first_published.get_or_init(Instant::now);
        }
        self.published = end;
    }

    /// Switches to another relay, which gets all of this edge's decisions again, and whose
    /// decisions are read from the beginning.
    pub(super) fn change_relay(&mut self, relay: u64) {
        self.published_earlier = self.published_earlier.max(self.published);
        self.published = DecisionPosition::default();
        self.relay = relay;
        self.relay_position = 0;
    }

    /// The number of this edge's sampling decisions in `record` that were never published to any
    /// relay.
    pub(super) fn never_published(&self, record: &WaitingRecord) -> usize {
        record.own_decisions_from(self.published.max(self.published_earlier)).len()
    }

    pub(super) fn next_round(&self) -> Round {
        let decisions =
            self.records_from(self.released).flat_map(|record| &record.summary.decisions);
        let firsts = decisions.filter(|decision| self.kept[&decision.trace].first >= self.released);
        let decided: Vec<_> = firsts.map(|decision| hash(decision.trace)).collect();
        let searched = self.records_from(if decided.is_empty() { self.released } else { Index(0) });
        Round {
            new: self.released..self.needed().end,
            records: searched.cloned().collect(),
            decided,
        }
    }

    /// Decides whether the release round that processes the `new` records forwards a span of
    /// `record`. Returns the span's sampling threshold if so, and otherwise `None`. A span that is
    /// kept is released in exactly one round.
    pub(super) fn releases(
        &self,
        new: &Range<Index>,
        record: &WaitingRecord,
        span: &Span,
    ) -> Option<Threshold> {
        let baseline = record.summary.baseline;
        if baseline.keeps(span.randomness()) {
            if !new.contains(&record.index) {
                return None;
            }
            let decided = self.kept.get(&span.trace);
            return Some(decided.map_or(baseline, |decided| decided.threshold.min(baseline)));
        }
        let decided = self.kept.get(&span.trace)?;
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
        let word_and_bit = |hash: u32| ((hash >> 20) as usize, 1 << (hash >> 14 & 63));
        for hash in &decided {
            let (word, bit) = word_and_bit(*hash);
            bitmap[word] |= bit;
        }
        let is_decided = |hash: &u32| {
            let (word, bit) = word_and_bit(*hash);
            bitmap[word] & bit != 0 && decided.binary_search(hash).is_ok()
        };
        records.retain(|record| {
            record.spans > 0
                && (new.contains(&record.index) || record.summary.traces.iter().any(is_decided))
        });
        records
    }
}
