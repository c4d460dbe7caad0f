//! The state that an edge derives from its journal: open windows, flushes whose batches are not in
//! the outbox yet, and each producer's last batch numbers.
//!
//! Records are applied by the same code live and at replay, so a restarted edge derives the same
//! batches with the same numbers. No IO and no clock.
//!
//! A damaged record may have been a flush. The windows that it took must not be sent with a later
//! batch number, or a shard could count them twice. So the windows that were open at the damaged
//! record stay in doubt until a later record states the producer's last batch numbers. If those
//! have changed, a flush was lost: the windows are dropped, and counted as dropped (decision 0009).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Layout, LayoutId, RequestSamples, SampleRow, WindowEnd};
use tributary_otlp::{GroupIndex, GroupNumber, GroupTable, RequestDeltas, Totals, WindowDeltas};
use tributary_proto::{ProducerId, Seq, ShardId};
use tributary_receivers::SourceOffsets;
use tributary_time::{Millis, Timestamp};
use tributary_wal::Index;

use crate::journal::flush::{Flush, FlushedBatches};
use crate::journal::last_flushes::LastFlushes;
use crate::journal::record::{
    DefinitionsRecord, FlushRecord, FlushScope, GroupDefinition, JournalCheckpoint, LastSeqs,
    ProducerCheckpoint, Record, RequestRecord,
};
use crate::journal::windows::OpenWindows;

#[derive(Debug)]
pub(crate) struct JournalState {
    groups: Arc<GroupTable>,
    layouts: BTreeMap<LayoutId, Layout>,
    producers: BTreeMap<ProducerId, ProducerState>,
    /// During a replay: the group that each number in a producer's requests stands for.
    defined: HashMap<(ProducerId, GroupNumber), GroupIndex>,
    /// The flushes whose batches are not in the outbox yet. The key is the flush's index in the
    /// journal, and the value is the first record that is needed to derive it again.
    unstored: BTreeMap<Index, Index>,
    running: Millis,
    /// Whether the replay has passed damaged records.
    is_damaged: bool,
    /// Deltas that were dropped because a damaged record may have been the flush that sent them.
    dropped_deltas: u64,
    /// Whether flushed windows are added to the cumulative totals that Prometheus can scrape from
    /// the edge. True from the first scrape on.
    keeps_totals: bool,
    pub(crate) offsets: SourceOffsets,
}

/// The number of deltas in open windows, and their memory.
pub(crate) struct OpenSize {
    pub(crate) deltas: usize,
    pub(crate) bytes: usize,
}

#[derive(Debug, Default)]
struct ProducerState {
    open: OpenWindows,
    /// Windows that were open when the replay met a damaged record. They are set aside until it is
    /// known whether that record was a flush, which would have sent them already.
    in_doubt: OpenWindows,
    /// The last batch number given to each shard.
    last_seqs: LastSeqs,
    /// The watermark of the producer's last flush, or `None` if it had none.
    watermark: Option<Timestamp>,
    last_flushes: LastFlushes,
    totals: Totals,
    /// True if journal records from this producer's lifetime are damaged, so that its batches may
    /// have gaps.
    is_damaged: bool,
}

impl JournalState {
    pub(crate) fn new(groups: Arc<GroupTable>) -> Self {
        JournalState {
            groups,
            layouts: BTreeMap::new(),
            producers: BTreeMap::new(),
            defined: HashMap::new(),
            unstored: BTreeMap::new(),
            running: Millis::ZERO,
            is_damaged: false,
            dropped_deltas: 0,
            keeps_totals: false,
            offsets: SourceOffsets::default(),
        }
    }

    /// Applies the record at index `at`, and returns the batches if it is a flush. Fails if a
    /// request refers to a group or a layout that no earlier record defines.
    pub(crate) fn apply(
        &mut self,
        at: Index,
        record: Record,
    ) -> Result<Option<FlushedBatches>, DecodeError> {
        match record {
            Record::Boot { producer } => self.producer(producer).is_damaged = false,
            Record::Definitions(define) => self.define(define),
            Record::Request(request) => {
                let deltas = self.decode_deltas(&request)?;
                self.merge(at, request.header.producer, &deltas);
                self.offsets.extend(request.header.offset);
            }
            Record::Samples { producer, content } => self.merge_samples(at, producer, content),
            Record::Flush(flush) => return Ok(Some(self.flush(at, flush).encode())),
            Record::Checkpoint(checkpoint) => self.apply_checkpoint(checkpoint),
            Record::Closed { producer } => {
                self.producers.remove(&producer);
            }
        }
        Ok(None)
    }

    /// Notes that records at this point of the replay are damaged.
    pub(crate) fn skip_damage(&mut self) {
        self.is_damaged = true;
        for state in self.producers.values_mut() {
            state.is_damaged = true;
            state.restore_in_doubt();
            state.in_doubt = std::mem::take(&mut state.open);
        }
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    pub(crate) fn dropped_deltas(&self) -> u64 {
        self.dropped_deltas
    }

    pub(crate) fn damaged_producers(&self) -> BTreeSet<ProducerId> {
        let damaged = self.producers.iter().filter(|(_, state)| state.is_damaged);
        damaged.map(|(producer, _)| *producer).collect()
    }

    /// Ends the replay of the journal: from here on, requests refer to groups by their index in the
    /// group table. Windows for which it is still unknown whether a damaged record has flushed them
    /// are sent with their producer's next batch numbers. If a flush was lost, the shards already
    /// have these numbers, and reject the batches.
    pub(crate) fn end_replay(&mut self) {
        self.defined = HashMap::new();
        for state in self.producers.values_mut() {
            state.restore_in_doubt();
        }
    }

    /// Registers a layout, which defines the window width and the histogram buckets of deltas. That
    /// must happen before the first request that uses it.
    pub(crate) fn add_layout(&mut self, layout: &Layout) {
        self.layouts.entry(layout.id()).or_insert_with(|| layout.clone());
    }

    /// Decides whether a producer's windows up to `until` are flushed in parts, which is so if they
    /// take more than `bytes`. Returns the watermark of the first part, or `None` if one flush
    /// takes them all.
    ///
    /// A producer with damaged journal records is never flushed in parts: a shard that already has
    /// the number of the first part may have counted the contents of the other parts with it.
    pub(crate) fn first_part_end(
        &self,
        producer: ProducerId,
        bytes: usize,
        until: Timestamp,
    ) -> Option<Timestamp> {
        let state = self.producers.get(&producer).filter(|state| !state.is_damaged)?;
        let watermark = state.watermark.unwrap_or(Timestamp::MIN);
        let part = state.open.deltas().part(bytes, WindowEnd::at(watermark), WindowEnd::at(until));
        part.map(WindowEnd::timestamp)
    }

    /// The end of a producer's first open window.
    pub(crate) fn first_open(&self, producer: ProducerId) -> Option<Timestamp> {
        let state = self.producers.get(&producer)?;
        state.open.deltas().window_ends().next().map(WindowEnd::timestamp)
    }

    /// Builds the journal record for a flush of a producer's windows to this number of shards, or
    /// returns `None` if there is nothing to flush. `is_known` tells for each series whether its
    /// shard has the labels. The record stores these results, so that a replay derives the same
    /// batches. It has to be the next record that is applied.
    pub(crate) fn prepare_flush(
        &self,
        producer: ProducerId,
        scope: FlushScope,
        watermark: Timestamp,
        shards: u16,
        mut is_known: impl FnMut(&SampleRow<'_>) -> bool,
    ) -> Option<FlushRecord> {
        let state = self.producers.get(&producer);
        let state = state.filter(|state| state.open.would_take(scope, watermark))?;
        let mut series = state.open.series();
        for row in &mut series {
            row.is_known = is_known(row);
        }
        let mut known_series: Vec<_> = series.iter().map(|row| row.is_known).collect();
        if !known_series.contains(&true) {
            known_series.clear();
        }
        let counts = state.open.batch_counts(scope, watermark, &series, shards, &self.groups);
        // A shard that has the number of a damaged producer's first batch may have counted the
        // others with it.
        let batches = counts
            .into_iter()
            .map(|(shard, count)| (ShardId(shard), if state.is_damaged { 1 } else { count }))
            .collect();
        Some(FlushRecord {
            producer,
            scope,
            watermark,
            last_seqs: padded(&state.last_seqs, shards.into()),
            known_series,
            batches,
        })
    }

    /// Builds a checkpoint record of the current state. The flush `stored` is left out of its list,
    /// because its batches are in the outbox now.
    pub(crate) fn checkpoint(&self, stored: Option<Index>) -> Record {
        let producers = self.producers.iter().map(|(producer, state)| ProducerCheckpoint {
            producer: *producer,
            is_damaged: state.is_damaged,
            last_seqs: state.last_seqs.clone(),
        });
        let unstored = self.unstored.keys().copied().filter(|at| Some(*at) != stored);
        Record::Checkpoint(JournalCheckpoint {
            producers: producers.collect(),
            unstored: unstored.collect(),
            offsets: self.offsets.iter().collect(),
        })
    }

    pub(crate) fn is_unstored(&self, flush: Index) -> bool {
        self.unstored.contains_key(&flush)
    }

    /// The index of the first journal record that is still needed. The last checkpoint always is:
    /// without it, and without a later flush, a restarted edge would number its batches from one
    /// again.
    pub(crate) fn first_needed(&self, checkpoint_at: Index) -> Index {
        let open = self.producers.values().filter_map(|producer| producer.open.first_needed());
        open.chain(self.unstored.values().copied()).fold(checkpoint_at, Index::min)
    }

    /// All producers other than `current`.
    pub(crate) fn producers_except(&self, current: Option<ProducerId>) -> Vec<ProducerId> {
        self.producers.keys().copied().filter(|producer| Some(*producer) != current).collect()
    }

    /// The last batch number given to a shard.
    pub(crate) fn last_seq(&self, producer: ProducerId, shard: ShardId) -> Seq {
        let last_seqs = self.producers.get(&producer).map(|state| &state.last_seqs);
        last_seqs
            .and_then(|last_seqs| last_seqs.get(usize::from(shard.0)))
            .copied()
            .unwrap_or_default()
    }

    pub(crate) fn merge(&mut self, at: Index, producer: ProducerId, deltas: &RequestDeltas) {
        self.producer(producer);
        let layout =
            self.layouts.get(&deltas.layout).expect("a layout is added before its first request");
        let state = self.producers.get_mut(&producer).expect("created above");
        state.open.merge(at, layout, deltas);
    }

    pub(crate) fn merge_samples(
        &mut self,
        at: Index,
        producer: ProducerId,
        samples: RequestSamples,
    ) {
        self.producer(producer).open.merge_samples(at, samples);
    }

    /// Starts adding each flush to the cumulative totals that Prometheus can scrape from the edge.
    /// Until this call, the totals take no memory.
    pub(crate) fn keep_totals(&mut self) {
        self.keeps_totals = true;
    }

    /// A producer's totals: the windows flushed since [`Self::keep_totals`], and the open windows.
    pub(crate) fn totals(&self, producer: ProducerId) -> Option<(&Totals, &WindowDeltas)> {
        self.producers.get(&producer).map(|state| (&state.totals, state.open.deltas()))
    }

    pub(crate) fn layouts(&self) -> &BTreeMap<LayoutId, Layout> {
        &self.layouts
    }

    /// The size of all producers' open windows.
    pub(crate) fn open_size(&self) -> OpenSize {
        let mut size = OpenSize { deltas: 0, bytes: 0 };
        for state in self.producers.values() {
            size.deltas += state.open.deltas().len();
            size.bytes += state.open.deltas().bytes();
        }
        size
    }

    /// The memory of a producer's open windows and samples.
    pub(crate) fn open_bytes(&self, producer: ProducerId) -> usize {
        self.producers.get(&producer).map_or(0, |state| state.open.bytes())
    }

    /// The memory of a producer's open windows that end at or before `until`.
    pub(crate) fn open_bytes_until(&self, producer: ProducerId, until: Timestamp) -> usize {
        let state = self.producers.get(&producer);
        state.map_or(0, |state| state.open.deltas().bytes_until(WindowEnd::at(until)))
    }

    pub(crate) fn totals_bytes(&self) -> usize {
        self.producers.values().map(|state| state.totals.bytes()).sum()
    }

    /// The memory that groups take besides the group table and the open windows.
    pub(crate) fn flushed_groups_bytes(&self) -> usize {
        let last_flushes = self.producers.values().map(|state| state.last_flushes.bytes());
        self.totals_bytes() + last_flushes.sum::<usize>()
    }

    /// Sets how long the edge has run. Idle times of groups are measured by it, since the clock may
    /// step.
    pub(crate) fn set_running_time(&mut self, running: Duration) {
        self.running = Millis::from_duration(running);
    }

    /// Removes the groups that received nothing for `idle`, and returns how many.
    pub(crate) fn retire(&mut self, idle: Duration) -> usize {
        let since = self.running.saturating_sub(Millis::from_duration(idle));
        let mut used = BTreeSet::new();
        for state in self.producers.values_mut() {
            used.extend(state.open.deltas().slots());
            state
                .totals
                .retain(|slot| used.contains(&slot) || state.last_flushes.has_since(slot, since));
        }
        let producers = &self.producers;
        self.groups.retire(|slot| {
            used.contains(&slot)
                || producers.values().any(|state| state.last_flushes.has_since(slot, since))
        })
    }

    fn define(&mut self, define: DefinitionsRecord) {
        let DefinitionsRecord { producer, layouts, groups } = define;
        for layout in &layouts {
            self.add_layout(layout);
        }
        for GroupDefinition { number, tenant, group } in groups {
            let mut w = Writer::new();
            group.encode(&mut w);
            let encoded = w.into_bytes();
            let wanted = [(group.id(&tenant), &encoded[..])];
            let defined = &mut self.defined;
            self.groups.intern_all(&tenant, wanted.into_iter(), |_, interned| {
                defined.insert((producer, number), interned.slot);
            });
        }
    }

    fn decode_deltas(&self, request: &RequestRecord) -> Result<RequestDeltas, DecodeError> {
        let mut r = Reader::new(&request.deltas);
        let buckets = |layout| self.layouts.get(&layout).map(Layout::buckets);
        let producer = request.header.producer;
        let deltas = RequestDeltas::decode(&mut r, buckets, |number| {
            self.defined.get(&(producer, number)).copied()
        })?;
        r.finish()?;
        Ok(deltas)
    }

    /// Applies the flush whose record has the index `at`.
    pub(crate) fn flush(&mut self, at: Index, record: FlushRecord) -> Flush {
        self.set_last_seqs(record.producer, &record.last_seqs);
        let running = self.running;
        let keeps_totals = self.keeps_totals;
        let state = self.producer(record.producer);
        state.last_seqs = last_seqs_after(&record);
        state.watermark = Some(record.watermark);
        let windows = state.open.take(record.scope, record.watermark);
        state.last_flushes.record(windows.deltas(), running);
        if keeps_totals {
            state.totals.add(windows.deltas());
        }
        if !record.batches.is_empty() {
            self.unstored.insert(at, windows.first_needed().unwrap_or(at));
        }
        Flush { at, record, windows, groups: self.groups.clone() }
    }

    /// Applies a checkpoint: producers that it does not name are closed, and flushes that it does
    /// not name are in the outbox.
    fn apply_checkpoint(&mut self, checkpoint: JournalCheckpoint) {
        let named: BTreeSet<_> = checkpoint.producers.iter().map(|entry| entry.producer).collect();
        self.producers.retain(|producer, _| named.contains(producer));
        for ProducerCheckpoint { producer, is_damaged, last_seqs } in checkpoint.producers {
            self.set_last_seqs(producer, &last_seqs);
            self.producer(producer).is_damaged |= is_damaged;
        }
        self.unstored.retain(|at, _| checkpoint.unstored.contains(at));
        self.offsets.extend(checkpoint.offsets);
    }

    /// Sets a producer's last batch numbers to those that a flush or checkpoint record states. If
    /// they differ from the numbers that the replay has derived, a damaged record was a flush, and
    /// the windows that were open at it are dropped.
    fn set_last_seqs(&mut self, producer: ProducerId, last_seqs: &LastSeqs) {
        let state = self.producer(producer);
        let shards = state.last_seqs.len().max(last_seqs.len());
        if padded(&state.last_seqs, shards) == padded(last_seqs, shards) {
            return state.restore_in_doubt();
        }
        state.last_seqs.clone_from(last_seqs);
        let dropped = std::mem::take(&mut state.in_doubt);
        if !dropped.is_empty() {
            let deltas = dropped.deltas().len() as u64;
            self.dropped_deltas += deltas;
            warn!(%producer, deltas, "a flush record was damaged; the windows that were open at that point are dropped");
        }
    }

    fn producer(&mut self, producer: ProducerId) -> &mut ProducerState {
        let is_damaged = self.is_damaged;
        self.producers
            .entry(producer)
            .or_insert_with(|| ProducerState { is_damaged, ..ProducerState::default() })
    }
}

impl ProducerState {
    fn restore_in_doubt(&mut self) {
        self.open.absorb(std::mem::take(&mut self.in_doubt));
    }
}

/// Returns the last batch numbers, padded with zeros to one for each shard. A producer that was
/// never flushed has none yet.
fn padded(last_seqs: &LastSeqs, shards: usize) -> LastSeqs {
    let mut last_seqs = last_seqs.clone();
    last_seqs.resize(shards, Seq::default());
    last_seqs
}

/// The last batch number given to each shard, including the batches of this flush.
fn last_seqs_after(flush: &FlushRecord) -> LastSeqs {
    let mut last_seqs = flush.last_seqs.clone();
    for (shard, count) in &flush.batches {
        if let Some(seq) = last_seqs.get_mut(usize::from(shard.0)) {
            *seq = Seq(seq.0 + u64::from(*count));
        }
    }
    last_seqs
}

#[cfg(test)]
#[path = "journal_state_test.rs"]
mod tests;
