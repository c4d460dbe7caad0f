//! Turns the head into runs: one for each tenant, content and period in which it has data.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tributary_disk::Batch;
use tributary_model::codec::Writer;
use tributary_model::{Delta, Exemplars, GroupId, Layout, SeriesId, Tenant};
use tributary_time::Timestamp;

use super::index::put_part;
use crate::definition::SeriesRef;
use crate::family::blocks::{self, Block, Window};
use crate::family::samples::{self, SampleKind, WrittenSamples};
use crate::family::{HOUR, Tier};
use crate::run::{Content, Run, RunBuilder, SeriesKind, Stream};
use crate::shard::model::error::ShardError;
use crate::shard::model::head::{Head, HeadData};
use crate::shard::model::index_part::{index_rows, pending_by_day};
use crate::shard::model::tombstones::{TombstoneSet, WriteVersion};

/// A builder of one tenant's runs in a checkpoint. Deleted data is not written.
pub(super) struct HeadRuns<'a> {
    pub(super) tenant: &'a Tenant,
    pub(super) head: &'a Head,
    pub(super) deletes: &'a TombstoneSet,
    pub(super) checkpoint: u64,
    /// The streams that the runs may get.
    pub(super) streams: &'static [Stream],
    /// The number of the next run.
    pub(super) next_number: &'a mut u64,
    pub(super) batch: &'a mut Batch,
    /// The runs so far, by their content and the start of their period.
    pub(super) runs: BTreeMap<(Content, Timestamp), RunBuilder>,
}

impl HeadRuns<'_> {
    pub(super) fn add_index(&mut self) -> Result<(), ShardError> {
        for ((kind, day), entries) in pending_by_day(self.tenant, self.head) {
            let content = Content::Index(kind);
            let mut run = self.new_run(content, day.start());
            put_part(&mut run, index_rows(&entries), self.batch)?;
            self.runs.insert((content, day.start()), RunBuilder::new(run));
        }
        Ok(())
    }

    pub(super) fn add_deltas(&mut self, layout: &Layout) {
        let id = layout.id();
        let mut block = Block::default();
        let mut single = Block::default();
        let mut delta = Delta::default();
        for parts in self.head.by_group(self.tenant, id).chunk_by(|a, b| a.id == b.id) {
            let group = parts[0].id;
            let tombstones = self.deletes.for_series(self.tenant, SeriesRef::Group(group));
            block.clear();
            for HeadData { entry, data: deltas, .. } in parts {
                if tombstones.is_empty() {
                    block.add_deltas(*deltas, layout, &mut delta);
                } else {
                    single.add_deltas(*deltas, layout, &mut delta);
                    tombstones.hide(WriteVersion::Entry(*entry), &mut single);
                    block.append(&mut single);
                }
            }
            block.merge(|end| end);
            let kind = SeriesKind::for_group(group);
            let content = Content::Deltas { kind, layout: id, tier: Some(Tier::Raw) };
            self.add_block(content, Stream::Values, group, &block, layout);
            let empty = Run::new(0, content, Timestamp::EPOCH, 0);
            // Each stream is added up from the one before, so the finest comes first.
            for stream in Stream::FROM_FINE_TO_COARSE {
                let is_needed = self.streams.contains(&stream) && empty.needs(stream, 0);
                let Some(interval) = stream.interval().filter(|_| is_needed) else { continue };
                // No sum reaches beyond the period of its run.
                block.add_up(if stream == Stream::Days { content.period() } else { interval });
                if stream == Stream::MinuteCounts {
                    self.add_block(content, stream, group, &block.counts(), layout);
                } else {
                    self.add_block(content, stream, group, &block, layout);
                }
            }
        }
    }

    /// Adds the head's samples to the runs. Returns how many samples were dropped because there is
    /// another value for the same time.
    pub(super) fn add_samples(&mut self) -> u64 {
        let mut conflicts = 0;
        let mut written = WrittenSamples::default();
        let mut entry = Vec::new();
        for parts in self.head.by_series(self.tenant).chunk_by(|a, b| a.id == b.id) {
            let series = parts[0].id;
            let tombstones = self.deletes.for_series(self.tenant, SeriesRef::Series(series));
            written.clear();
            for HeadData { entry, data: (kind, points), .. } in parts {
                let visible =
                    tombstones.visible_points(WriteVersion::Entry(*entry), points.clone());
                written.list(*kind).extend(visible);
            }
            conflicts += written.deduplicate();
            self.add_series(series, &written, &mut entry);
        }
        conflicts
    }

    /// Adds an entry for each period in which a series has samples. `entry` is a buffer.
    fn add_series(&mut self, series: SeriesId, written: &WrittenSamples, entry: &mut Vec<u8>) {
        let period = Content::Samples.period();
        let mut lists = [
            (SampleKind::Original, &written.originals[..]),
            (SampleKind::Correction, &written.corrections[..]),
        ];
        while let Some(first) = lists.iter().filter_map(|(_, rest)| Some(rest.first()?.0)).min() {
            let start = period.start(first);
            let mut last = first;
            entry.clear();
            let mut w = Writer::onto(std::mem::take(entry));
            for (kind, rest) in &mut lists {
                let len = rest.partition_point(|(time, _)| period.start(*time) == start);
                let (points, later) = rest.split_at(len);
                *rest = later;
                samples::encode(points, *kind, &mut w);
                last = points.last().map_or(last, |(time, _)| last.max(*time));
            }
            *entry = w.into_bytes();
            self.push(Content::Samples, Stream::Values, series.0, first..=last, entry);
        }
    }

    pub(super) fn add_exemplars(&mut self) {
        let mut by_group = BTreeMap::<GroupId, Exemplars>::new();
        for (entry, head_batch) in self.head.by_entry(self.tenant) {
            for (group, exemplars) in &head_batch.exemplars {
                let mut visible = exemplars.clone();
                let tombstones = self.deletes.for_series(self.tenant, SeriesRef::Group(*group));
                tombstones.hide_exemplars(WriteVersion::Entry(entry), &mut visible);
                by_group.entry(*group).or_default().merge(&visible);
            }
        }
        for (group, exemplars) in by_group {
            let by_minute: Vec<_> = exemplars.iter().collect();
            for (_, minutes) in HOUR.divide(&by_minute, |(minute, _)| *minute) {
                let mut hour_exemplars = Exemplars::default();
                for (_, exemplar) in minutes {
                    hour_exemplars.add(**exemplar);
                }
                let mut w = Writer::new();
                hour_exemplars.encode(&mut w);
                let times = minutes[0].0..=minutes[minutes.len() - 1].0;
                self.push(Content::Exemplars, Stream::Values, group.0, times, &w.into_bytes());
            }
        }
    }

    /// Writes the last chunks, and returns the runs.
    pub(super) fn finish(self) -> Vec<Run> {
        let mut runs = Vec::with_capacity(self.runs.len());
        for mut builder in self.runs.into_values() {
            builder.end_slices(self.batch);
            runs.push(builder.run);
        }
        runs
    }

    /// Adds an entry for each slice in which a block has windows. The windows must be sorted.
    fn add_block(
        &mut self,
        content: Content,
        stream: Stream,
        group: GroupId,
        block: &Block,
        layout: &Layout,
    ) {
        let slices = content.slices(stream);
        let mut lists = [block.visible.as_slice(), block.hidden.as_slice()];
        let first_end = |list: &&[Window]| list.first().map(|window| window.end.timestamp());
        while let Some(first_time) = lists.iter().filter_map(first_end).min() {
            let start = slices.start(first_time);
            let [visible, hidden] = lists.each_mut().map(|list| {
                let inside =
                    list.partition_point(|window| slices.start(window.end.timestamp()) == start);
                list.split_off(..inside).unwrap_or_default()
            });
            let last_ends =
                visible.last().into_iter().chain(hidden.last()).map(|last| last.end.timestamp());
            let times = first_time..=last_ends.fold(first_time, Timestamp::max);
            let mut w = Writer::onto(Vec::with_capacity(64 + 8 * visible.len()));
            blocks::encode(visible, hidden, layout, blocks::Encoding::Fast, &mut w);
            self.push(content, stream, group.0, times, &w.into_bytes());
        }
    }

    /// Adds an entry to the run of its period. `times` reaches from its first to its last time,
    /// which must lie in one slice.
    fn push(
        &mut self,
        content: Content,
        stream: Stream,
        id: u128,
        times: RangeInclusive<Timestamp>,
        entry: &[u8],
    ) {
        let (first_time, last_time) = times.into_inner();
        let key = (content, content.period().start(first_time));
        if !self.runs.contains_key(&key) {
            let run = self.new_run(content, key.1);
            self.runs.insert(key, RunBuilder::new(run));
        }
        let builder = self.runs.get_mut(&key).expect("it was just inserted");
        builder.run.include_times(first_time, last_time);
        builder.push(self.batch, stream, content.slices(stream).start(first_time), id, entry);
    }

    fn new_run(&mut self, content: Content, start: Timestamp) -> Run {
        *self.next_number += 1;
        Run::new(*self.next_number - 1, content, start, self.checkpoint)
    }
}
