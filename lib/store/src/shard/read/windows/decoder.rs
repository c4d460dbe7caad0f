//! Decodes the rows and the head of one group after the other, and passes them to a visitor.

use std::sync::Arc;

use tributary_journal::disk;
use tributary_model::codec::DecodeError;
use tributary_model::{Delta, Layout, LayoutId, WindowEnd};

use super::page::{BAD_KEY, Row, RowContent};
use super::plan::{PageGroup, ReadPlan};
use super::sink::Sink;
use super::visitor::WindowVisitor;
use crate::delete::TimeRange;
use crate::family::blocks::summary::{Resolution, each_sum};
use crate::family::blocks::with_sums::{each_window_or_sum, has_sums};
use crate::family::blocks::{self, Block, BlockReader, KeySuffix, Wanted};
use crate::family::totals::{CounterSum, MonthKey};
use crate::family::{DAY, Damaged, Tier, TimePartition};
use crate::shard::model::head::BatchCursor;
use crate::shard::model::read_counters::ReadCounts;
use crate::shard::model::tombstones::WriteVersion;

const CHECKED: &str = "the deltas were checked when the batch was read";
const UNKNOWN_LAYOUT: Damaged = Damaged::Content(DecodeError::Bad("unknown layout"));

pub(super) struct Decoder<'a, V> {
    plan: &'a ReadPlan<'a>,
    /// The tenant's layouts, by ascending id.
    layouts: Vec<LayoutState<'a>>,
    /// The batches of the head that do not end before the range, each with the number of entries
    /// that were applied up to it.
    head: Vec<(u64, BatchCursor<'a>)>,
    reader: BlockReader,
    /// The memory into which deltas of the head are decoded.
    delta: Delta,
    visitor: &'a mut V,
    pub(super) counts: ReadCounts,
}

struct LayoutState<'a> {
    id: LayoutId,
    layout: &'a Arc<Layout>,
    raw_partition: TimePartition,
    /// The opening sum of the current group.
    opening: CounterSum,
}

impl<'a, V: WindowVisitor> Decoder<'a, V> {
    pub(super) fn new(plan: &'a ReadPlan<'a>, visitor: &'a mut V) -> Self {
        let layouts = plan.view.layouts(plan.tenant).map(|(id, layout)| LayoutState {
            id,
            layout,
            raw_partition: TimePartition::of(layout),
            opening: CounterSum::default(),
        });
        let mut head = Vec::new();
        for (entry, batch) in plan.view.head.by_entry(plan.tenant) {
            let later =
                batch.layouts.iter().filter(|of| of.last_end.0 > plan.range.decoded.from_ms);
            head.extend(later.map(|of_layout| (entry, of_layout.cursor())));
        }
        Decoder {
            plan,
            layouts: layouts.collect(),
            head,
            reader: BlockReader::default(),
            delta: Delta::default(),
            visitor,
            counts: ReadCounts::default(),
        }
    }

    pub(super) fn begin(&mut self, group: &PageGroup<'_>) {
        self.visitor.begin(group.index, &Vec::from_iter(group.tombstones.ranges()));
    }

    pub(super) fn add_rows(&mut self, group: &PageGroup<'_>, rows: &[Row]) -> disk::Result<()> {
        for (content, (key, value)) in rows {
            let added = self.add_row(group, *content, key, value);
            added.map_err(|damage| self.plan.view.damaged(content.family(), key, damage))?;
        }
        Ok(())
    }

    /// Passes the group's windows in the head and its opening sums.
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

    fn add_row(
        &mut self,
        group: &PageGroup<'_>,
        content: RowContent,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Damaged> {
        let ReadPlan { range, request, resolutions, .. } = self.plan;
        let decoded = [range.decoded];
        let (tier, ranges) = match content {
            RowContent::MonthSum | RowContent::PartitionSum => {
                return self.add_total(content, key, value);
            }
            RowContent::Summary(resolution) => (Tier::Raw, resolutions.sums(resolution)),
            RowContent::SummarizedBlock => (Tier::Raw, &resolutions.windows[..]),
            RowContent::Block(tier) => (tier, &decoded[..]),
            RowContent::Recent(_) => (Tier::Raw, &decoded[..]),
        };
        let state = if let RowContent::Recent(id) = content {
            find(&mut self.layouts, id)?
        } else {
            let suffix = KeySuffix::of(key).ok_or(BAD_KEY)?;
            let state = find(&mut self.layouts, suffix.layout)?;
            if state.partition(tier).end(suffix.partition_ms) <= range.totals_to_ms {
                return Ok(());
            }
            state
        };
        let layout: &Layout = state.layout;
        let width_ms = tier.width_ms(layout);
        let wanted = Wanted { ranges, values_after_ms: range.values_after_ms, sums: request.sums };
        let mut sink =
            Sink::new(self.plan, state.layout, &mut state.opening, tier, &mut *self.visitor);
        let passed = if let RowContent::Summary(_) = content {
            each_sum(&mut self.reader, value, layout, wanted, |first, last, delta| {
                sink.add(first, last, delta);
            })?
        } else if group.tombstones.is_empty() && has_sums(value) {
            let may_add_up = |first, last| self.plan.may_add_up(first, last);
            let take = |first, last, delta: &Delta| sink.add(first, last, delta);
            let passed =
                each_window_or_sum(&mut self.reader, value, layout, wanted, may_add_up, take)?;
            self.counts.hour_sums += passed.sums as u64;
            passed.windows
        } else if group.tombstones.is_empty() && blocks::is_plain(value) {
            self.reader.each_window(value, (layout, width_ms), wanted, |end, delta| {
                sink.add(end, end, delta);
            })?
        } else {
            let mut block = Block::decode(value, layout, width_ms)?;
            group.tombstones.hide(WriteVersion::in_row(key), &mut block, layout);
            sink.add_block(&block, ranges, request.counters)
        };
        let counter = match (content, tier) {
            (RowContent::Summary(Resolution::Hour), _) => &mut self.counts.hour_sums,
            (RowContent::Summary(Resolution::FiveMinutes), _) => &mut self.counts.five_minute_sums,
            (_, Tier::Raw) => &mut self.counts.windows,
            (_, Tier::Minutes) => &mut self.counts.minute_rollups,
            (_, Tier::Hours) => &mut self.counts.hour_rollups,
        };
        *counter += passed as u64;
        Ok(())
    }

    /// Adds the sum of a month or of a partition to the opening sum.
    fn add_total(&mut self, content: RowContent, key: &[u8], value: &[u8]) -> Result<(), Damaged> {
        let state = if content == RowContent::MonthSum {
            find(&mut self.layouts, MonthKey::decode(key).ok_or(BAD_KEY)?.layout)?
        } else {
            let (partition_ms, id) = KeySuffix::of_prefix(key).ok_or(BAD_KEY)?;
            let state = find(&mut self.layouts, id)?;
            if state.raw_partition.end(partition_ms) > self.plan.range.totals_to_ms {
                return Ok(());
            }
            state
        };
        let buckets = self.plan.request.buckets.then(|| state.layout.buckets());
        state.opening.add_value(value, buckets)
    }

    fn add_head(&mut self, group: &PageGroup<'_>) {
        let ReadPlan { range, request, .. } = self.plan;
        let decoded = range.decoded;
        let has_deletes = !group.tombstones.is_empty();
        let with_buckets = TimeRange {
            from_ms: if request.buckets { range.values_after_ms } else { i64::MAX },
            to_ms: i64::MAX,
        };
        let with_buckets = with_buckets.intersection(decoded);
        for (entry, cursor) in &mut self.head {
            let batch = cursor.batch();
            // A deleted window counts from the start of its hour, which may be in the range.
            if batch.first_end.0 > decoded.to_ms && !has_deletes {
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
                let mut block = Block::default();
                block.add_deltas(deltas, layout);
                group.tombstones.hide(WriteVersion::Entry(*entry), &mut block, layout);
                passed = sink.add_block(&block, &[decoded], request.counters);
            } else {
                let layout_for = |end: WindowEnd| with_buckets.contains(end.0).then_some(layout);
                let read = deltas.each_with(layout_for, &mut self.delta, |end, delta| {
                    if decoded.contains(end.0) {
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

impl LayoutState<'_> {
    fn partition(&self, tier: Tier) -> TimePartition {
        match tier {
            Tier::Raw => self.raw_partition,
            Tier::Minutes => DAY,
            Tier::Hours => TimePartition::Month,
        }
    }
}

fn find<'s, 'a>(
    layouts: &'s mut [LayoutState<'a>],
    id: LayoutId,
) -> Result<&'s mut LayoutState<'a>, Damaged> {
    let at = layouts.binary_search_by_key(&id, |state| state.id).map_err(|_| UNKNOWN_LAYOUT)?;
    Ok(&mut layouts[at])
}
