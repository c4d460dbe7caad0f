//! Decodes the scanned rows and the head into the history of one group after the other.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_journal::disk::{self, DiskError, ErrorKind};
use tributary_model::codec::DecodeError;
use tributary_model::{Delta, Deltas, Layout, LayoutId};

use super::{HistoryRange, HistoryReader, RowContent};
use crate::family::blocks::{self, Block, BlockKey, Wanted};
use crate::family::recent::{Kind, RecentRows};
use crate::family::totals::MonthKey;
use crate::family::{self, Damaged, Tier, TimePartition};
use crate::shard::model::tombstones::{SeriesTombstones, WriteVersion};
use crate::shard::read::history_builder::{
    GroupHistory, HistoryBuilder, HistoryVisitor, Projection,
};
use crate::shard::read::precision::Precision;

const CHECKED: &str = "the deltas were checked when the batch was read";
const BAD_KEY: Damaged = Damaged::Content(DecodeError::Bad("key"));
const UNKNOWN_LAYOUT: Damaged = Damaged::Content(DecodeError::Bad("unknown layout"));

pub(super) struct Decoder<'a, V> {
    range: HistoryRange,
    projection: &'a Projection,
    precision: Option<&'a Precision>,
    wanted: Wanted,
    /// The tenant's layouts. Once one is used, it has the classic bucket of each fine one.
    layouts: BTreeMap<LayoutId, (&'a Arc<Layout>, Option<Vec<u16>>)>,
    visitor: &'a mut V,
    /// The index of the group, and its history so far.
    group: usize,
    history: GroupHistory,
    is_thinned: bool,
    /// The memory into which deltas are decoded.
    delta: Delta,
}

impl<'a, V: HistoryVisitor> Decoder<'a, V> {
    pub(super) fn new(
        reader: &HistoryReader<'a>,
        projection: &'a Projection,
        precision: Option<&'a Precision>,
        visitor: &'a mut V,
    ) -> Self {
        let range = reader.range;
        let buckets_after_ms = match projection.fine_after_ms {
            _ if projection.bounds_ns.is_some() => i64::MIN,
            // A window moves by less than a day when it is merged into a wider one.
            Some(after_ms) if after_ms <= range.cutoffs.raw_ms => {
                after_ms.saturating_sub(family::DAY_MS)
            }
            after_ms => after_ms.unwrap_or(i64::MAX),
        };
        Decoder {
            range,
            projection,
            precision,
            wanted: Wanted {
                after_ms: range.skipped_to_ms(projection),
                until_ms: range.to_ms.max(range.from_ms),
                buckets_after_ms,
                sums: projection.sums,
            },
            layouts: reader
                .view
                .layouts(reader.tenant)
                .map(|(id, layout)| (id, (layout, None)))
                .collect(),
            visitor,
            group: 0,
            history: GroupHistory::default(),
            is_thinned: false,
            delta: Delta::default(),
        }
    }

    pub(super) fn begin(&mut self, group: usize, tombstones: &SeriesTombstones<'_>) {
        self.history.reset();
        self.history.deleted.extend(tombstones.ranges());
        self.group = group;
        self.is_thinned = tombstones.is_empty();
    }

    /// Passes the group's history to the visitor.
    pub(super) fn finish(&mut self) {
        if self.projection.skips_opening {
            self.history.layouts.values_mut().for_each(|of_layout| of_layout.opening.clear());
        }
        self.history.finish();
        self.visitor.history(self.group, &mut self.history);
    }

    pub(super) fn check_size(&self, dir: &str) -> disk::Result<()> {
        match self.projection.max_values {
            Some(max) if self.history.values() > max => {
                let reason = format!(
                    "a label set has more than {max} points in this range, which depend on query.memory"
                );
                Err(DiskError::new(ErrorKind::OverBudget, dir, "reading", reason))
            }
            _ => Ok(()),
        }
    }

    fn builder(
        &mut self,
        id: LayoutId,
    ) -> Result<(HistoryBuilder<'_, V>, &'a Layout, &mut Delta), Damaged> {
        let (layout, classic) = self.layouts.get_mut(&id).ok_or(UNKNOWN_LAYOUT)?;
        let bounds_ns = self.projection.bounds_ns.as_ref();
        let history = self.history.layout(id, layout);
        let from_ms = history.windows.ends().last().map_or(i64::MIN, |end| end.0);
        let builder = HistoryBuilder {
            history,
            range_ms: (self.range.from_ms, self.range.to_ms),
            cutoffs: self.range.cutoffs,
            classic: bounds_ns.map(|bounds_ns| {
                &classic.get_or_insert_with(|| layout.classic_buckets(bounds_ns))[..]
            }),
            thinning: self
                .precision
                .filter(|_| self.is_thinned)
                .map(|precision| precision.thinning(from_ms)),
            fine_after_ms: self.projection.fine_after_ms.unwrap_or(i64::MAX),
            group: self.group,
            visitor: self.visitor,
        };
        Ok((builder, *layout, &mut self.delta))
    }

    pub(super) fn add_row(
        &mut self,
        content: RowContent,
        (key, value): (&[u8], &[u8]),
        tombstones: &SeriesTombstones<'_>,
    ) -> Result<(), Damaged> {
        let totals_to_ms = self.range.totals_to_ms;
        let layout_of = |id| self.layouts.get(&id).map(|(layout, _)| *layout).ok_or(UNKNOWN_LAYOUT);
        match content {
            RowContent::MonthSums => {
                self.add_totals(MonthKey::decode(key).ok_or(BAD_KEY)?.layout, value)
            }
            RowContent::PartitionSums => {
                let key = BlockKey::decode_prefix(key).ok_or(BAD_KEY)?;
                let end_ms = TimePartition::of(layout_of(key.layout)?).end(key.partition_ms);
                if end_ms <= totals_to_ms { self.add_totals(key.layout, value) } else { Ok(()) }
            }
            RowContent::Windows(tier) => {
                let (key, version) = BlockKey::decode(key).ok_or(BAD_KEY)?;
                // The opening sum contains earlier partitions already.
                if tier.partition(layout_of(key.layout)?).end(key.partition_ms) <= totals_to_ms {
                    return Ok(());
                }
                self.add_block(key.layout, value, tier, WriteVersion::Row(version), tombstones)
            }
            RowContent::RecentWindows => {
                let (recent, _, version) = RecentRows::decode(key).ok_or(BAD_KEY)?;
                let Kind::Deltas(layout) = recent.kind else { return Err(BAD_KEY) };
                self.add_block(layout, value, Tier::Raw, WriteVersion::Row(version), tombstones)
            }
        }
    }

    fn add_totals(&mut self, id: LayoutId, value: &[u8]) -> Result<(), Damaged> {
        let (builder, ..) = self.builder(id)?;
        builder.history.opening.add_value(value, builder.classic)
    }

    fn add_block(
        &mut self,
        id: LayoutId,
        value: &[u8],
        tier: Tier,
        version: WriteVersion,
        tombstones: &SeriesTombstones<'_>,
    ) -> Result<(), Damaged> {
        let wanted = self.wanted;
        let (mut builder, layout, delta) = self.builder(id)?;
        let width_ms = tier.width_ms(layout);
        if tombstones.is_empty() && blocks::is_plain(value) {
            if wanted.is_only_counts() {
                return blocks::counts(value, width_ms).map(|counts| builder.add_counts(&counts));
            }
            return blocks::each_window(value, (layout, width_ms), wanted, delta, |end, delta| {
                builder.add(end, delta, false);
            });
        }
        add_without_deleted(
            Block::decode(value, layout, width_ms)?,
            layout,
            version,
            tombstones,
            builder,
        );
        Ok(())
    }

    /// Adds deltas of the head.
    pub(super) fn add_deltas(
        &mut self,
        id: LayoutId,
        deltas: Deltas<'_>,
        version: WriteVersion,
        tombstones: &SeriesTombstones<'_>,
    ) {
        let Wanted { buckets_after_ms, until_ms, .. } = self.wanted;
        let (mut builder, layout, delta) =
            self.builder(id).expect("a view has the layouts of its head");
        if tombstones.is_empty() {
            return deltas
                .each_with(
                    |end| (buckets_after_ms < end.0 && end.0 <= until_ms).then_some(layout),
                    delta,
                    |end, delta| {
                        builder.add(end, delta, false);
                    },
                )
                .expect(CHECKED);
        }
        let mut block = Block::default();
        block.add_deltas(deltas, layout);
        add_without_deleted(block, layout, version, tombstones, builder);
    }
}

fn add_without_deleted(
    mut block: Block,
    layout: &Layout,
    version: WriteVersion,
    tombstones: &SeriesTombstones<'_>,
    mut builder: HistoryBuilder<'_, impl HistoryVisitor>,
) {
    tombstones.hide(version, &mut block, layout);
    builder.thinning = None;
    for (windows, is_hidden) in [(&block.visible, false), (&block.hidden, true)] {
        windows.iter().for_each(|(end, delta)| builder.add(end, delta, is_hidden));
    }
}
