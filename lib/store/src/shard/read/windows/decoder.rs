//! Decodes the entries and the head of one group after the other, and passes them to a visitor.

use std::sync::Arc;

use tributary_model::codec::DecodeError;
use tributary_model::{Delta, Layout, LayoutId, WindowEnd};
use tributary_selection::ReadCounts;
use tributary_time::Timestamp;

use super::plan::{PageGroup, ReadPlan};
use super::sink::Sink;
use super::visitor::WindowVisitor;
use crate::counter_sum::CounterSum;
use crate::delete::TimeRange;
use crate::family::Tier;
use crate::family::blocks::{Block, BlockReader, EncodedBlock, Wanted};
use crate::run::Stream;
use crate::shard::model::entries::FoundEntry;
use crate::shard::model::head::BatchCursor;
use crate::shard::model::tombstones::WriteVersion;

const CHECKED: &str = "the deltas were checked when the batch was read";
const UNKNOWN_LAYOUT: DecodeError = DecodeError::Bad("unknown layout");

pub(super) struct Decoder<'a, 'p, V> {
    plan: &'a ReadPlan<'p>,
    /// The tenant's layouts, by ascending id.
    layouts: Vec<LayoutState<'a>>,
    /// The batches of the head that do not end before the range, each with the number of entries
    /// that were applied up to it.
    head: Vec<(u64, BatchCursor<'a>)>,
    reader: BlockReader,
    /// A scratch buffer into which the deltas of the head are decoded.
    delta: Delta,
    /// A scratch buffer for the windows of a group with deletes, which are decoded in full so that
    /// the deleted ones can be hidden.
    block: Block,
    visitor: &'a mut V,
    pub(super) counts: ReadCounts,
}

struct LayoutState<'a> {
    id: LayoutId,
    layout: &'a Arc<Layout>,
    /// The opening sum of the current group.
    opening: CounterSum,
}

impl<'a, 'p, V: WindowVisitor> Decoder<'a, 'p, V> {
    pub(super) fn new(plan: &'a ReadPlan<'p>, visitor: &'a mut V) -> Self {
        let layouts = plan.view.layouts(plan.tenant).map(|(id, layout)| LayoutState {
            id,
            layout,
            opening: CounterSum::default(),
        });
        let mut head = Vec::new();
        for (entry, batch) in plan.view.head.by_entry(plan.tenant) {
            for layout_batch in &batch.layouts {
                if layout_batch.last_end.timestamp() > plan.range.decoded.from {
                    head.push((entry, layout_batch.cursor()));
                }
            }
        }
        Decoder {
            plan,
            layouts: layouts.collect(),
            head,
            reader: BlockReader::default(),
            delta: Delta::default(),
            block: Block::default(),
            visitor,
            counts: ReadCounts::default(),
        }
    }

    pub(super) fn begin(&mut self, group: &PageGroup<'_>) {
        self.visitor.begin(group.index, &group.tombstones.ranges().collect::<Vec<_>>());
    }

    pub(super) fn add_entries(
        &mut self,
        group: &PageGroup<'_>,
        entries: &[FoundEntry],
    ) -> tributary_disk::Result<()> {
        for entry in entries {
            self.add_entry(group, entry).map_err(|damage| {
                let slice = group.sources.slices[entry.slice];
                self.plan.view.damaged_entry(slice, group.id.0, damage.into())
            })?;
        }
        Ok(())
    }

    /// Ends a group: passes its windows in the head and its opening sums to the visitor.
    pub(super) fn end(&mut self, group: &PageGroup<'_>) {
        self.add_head(group);
        if self.plan.request.counters {
            for LayoutState { layout, opening, .. } in &mut self.layouts {
                if *opening != CounterSum::default() {
                    self.visitor.opening(layout, opening);
                    opening.clear();
                }
            }
        }
        self.visitor.end();
    }

    fn add_entry(&mut self, group: &PageGroup<'_>, entry: &FoundEntry) -> Result<(), DecodeError> {
        let ReadPlan { range, request, .. } = self.plan;
        let slice = group.sources.slices[entry.slice];
        if group.tombstones.have_expired(slice.run) {
            return Ok(());
        }
        let part = &group.sources.parts[entry.slice];
        let ranges = group.sources.ranges(part);
        let state = find(&mut self.layouts, part.layout)?;
        let layout: &Layout = state.layout;
        let is_values = slice.stream == Stream::Values;
        // The ends of a sum may be those of raw windows in any tier.
        let tier = if is_values { part.tier } else { Tier::Raw };
        let mut sink =
            Sink::new(self.plan, state.layout, &mut state.opening, tier, &mut *self.visitor);
        let version = WriteVersion::Run(slice.run.version);
        let passed = if is_values && group.tombstones.affect(version, slice.run.period()) {
            self.block.clear();
            self.block.add_entry(&entry.value, layout, &mut self.reader)?;
            group.tombstones.hide(version, &mut self.block);
            sink.add_block(&self.block, ranges, request.counters)
        } else {
            let EncodedBlock { visible, hidden } = EncodedBlock::from_entry(&entry.value)?;
            let values_after = range.values_after;
            let wanted = Wanted { ranges, values_after, sums: request.sums };
            if request.counters {
                self.reader.read(hidden, layout, wanted, |_, end, delta: &Delta| {
                    sink.add_hidden(end, delta);
                })?;
            }
            self.reader.read(visible, layout, wanted, sink)?
        };
        let counter = match (slice.stream, part.tier) {
            (Stream::Values, Tier::Raw) => &mut self.counts.windows,
            (Stream::Values, Tier::Minutes) => &mut self.counts.minute_rollups,
            (Stream::Values, Tier::Hours) => &mut self.counts.hour_rollups,
            (Stream::MinuteCounts, _) => &mut self.counts.minute_counts,
            (Stream::FiveMinutes, _) => &mut self.counts.five_minute_sums,
            (Stream::Hours | Stream::Days | Stream::Months, _) => &mut self.counts.hour_sums,
        };
        *counter += passed as u64;
        Ok(())
    }

    fn add_head(&mut self, group: &PageGroup<'_>) {
        let ReadPlan { range, request, .. } = self.plan;
        let decoded = range.decoded;
        let has_deletes = !group.tombstones.is_empty();
        let with_buckets = TimeRange {
            from: if request.buckets { range.values_after } else { Timestamp::MAX },
            to: Timestamp::MAX,
        };
        let with_buckets = with_buckets.intersection(decoded);
        for (entry, cursor) in &mut self.head {
            let batch = cursor.batch();
            // A deleted window counts from the start of its hour, which may be in the range.
            if batch.first_end.timestamp() > decoded.to && !has_deletes {
                continue;
            }
            let Some(deltas) = cursor.find(group.id) else { continue };
            let state = find(&mut self.layouts, batch.id);
            let state = state.expect("a view has the layouts of its head");
            let layout: &Layout = state.layout;
            let mut sink = Sink::new(
                self.plan,
                state.layout,
                &mut state.opening,
                Tier::Raw,
                &mut *self.visitor,
            );
            let mut passed = 0;
            if has_deletes {
                self.block.clear();
                self.block.add_deltas(deltas, layout, &mut self.delta);
                group.tombstones.hide(WriteVersion::Entry(*entry), &mut self.block);
                passed = sink.add_block(&self.block, &[decoded], request.counters);
            } else {
                let layout_for =
                    |end: WindowEnd| with_buckets.contains(end.timestamp()).then_some(layout);
                let read = deltas.each_with(layout_for, &mut self.delta, |end, delta| {
                    if decoded.contains(end.timestamp()) {
                        passed += 1;
                        sink.add(end, end, delta);
                    }
                });
                read.expect(CHECKED);
            }
            self.counts.windows += passed as u64;
            self.counts.head_bytes += deltas.bytes().len() as u64;
        }
    }
}

fn find<'s, 'a>(
    layouts: &'s mut [LayoutState<'a>],
    id: LayoutId,
) -> Result<&'s mut LayoutState<'a>, DecodeError> {
    let at = layouts.binary_search_by_key(&id, |state| state.id).map_err(|_| UNKNOWN_LAYOUT)?;
    Ok(&mut layouts[at])
}
