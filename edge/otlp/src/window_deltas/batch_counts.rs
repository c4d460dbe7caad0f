//! The number of batches that a flush needs for each shard, found without encoding them.
//!
//! It is an upper bound: the size of a delta in memory exceeds that of its encoding. A flush fills
//! up its number with empty batches. Most shards get less than one batch of data, and no empty one.

use std::collections::{BTreeMap, HashMap, HashSet};

use tributary_model::{
    BATCH_TARGET_BYTES, GroupId, LayoutId, REFERENCE_BYTES, SampleRow, WindowEnd, day_of,
    points_bytes,
};

use super::WindowDeltas;
use super::cells::{Cells, ROW_BYTES};
use super::flushed_groups::GROUPS_PER_LOCK;
use crate::group_table::GroupTable;

/// The size of the data that a flush sends to one shard, as [`BATCH_TARGET_BYTES`] counts it.
#[derive(Clone, Copy, Default)]
struct ShardSize {
    bytes: usize,
    /// The size in bytes of the shard's largest definition: an encoded group, or the labels of a
    /// series. A batch may begin by repeating one.
    largest_definition: usize,
}

/// Upper bounds for the size of one aggregate in one window.
#[derive(Default)]
struct AggregateSize {
    /// The total size in bytes of the rows of the groups that the aggregate adds up.
    member_bytes: usize,
    /// An upper bound on the size of the aggregate's definition in bytes: that of the largest
    /// member whose definition is counted in this window.
    definition_bytes: usize,
}

struct ShardSizes {
    by_shard: Vec<ShardSize>,
    /// For each group index, the layout and the day for which the size of the encoded group was
    /// last added to its shard. It is added again when either changes.
    defined: Vec<Option<(LayoutId, i64)>>,
}

impl WindowDeltas {
    /// Returns, for each shard with data, an upper bound on the number of batches that
    /// [`Self::batches`] makes without a limit from `samples` and the windows that `passes`
    /// accepts.
    pub fn batch_counts(
        &self,
        passes: impl Fn(WindowEnd) -> bool,
        samples: &[SampleRow<'_>],
        shards: u16,
        table: &GroupTable,
    ) -> BTreeMap<u16, u32> {
        let by_shard = vec![ShardSize::default(); shards.into()];
        let mut sizes = ShardSizes { by_shard, defined: Vec::new() };
        for ((end, layout), cells) in self.by_window.iter().filter(|((end, _), _)| passes(*end)) {
            let buckets = self.layouts[layout].buckets();
            sizes.add_window(*layout, day_of(end.timestamp()), cells, buckets, table);
        }
        sizes.add_samples(samples);
        let with_data = (0..).zip(sizes.by_shard).filter(|(_, size)| size.bytes > 0);
        with_data.map(|(shard, size)| (shard, size.batches())).collect()
    }
}

impl ShardSizes {
    fn add_window(
        &mut self,
        layout: LayoutId,
        day: i64,
        cells: &Cells,
        buckets: usize,
        table: &GroupTable,
    ) {
        let shards = self.by_shard.len() as u16;
        let mut aggregates = HashMap::<GroupId, AggregateSize>::new();
        let mut rows = cells.row_sizes().peekable();
        while rows.peek().is_some() {
            let definitions = table.read();
            for (slot, bytes) in rows.by_ref().take(GROUPS_PER_LOCK) {
                let group = definitions.get(slot);
                let at = slot.0 as usize;
                if self.defined.len() <= at {
                    self.defined.resize(at + 1, None);
                }
                let is_new = self.defined[at].replace((layout, day)) != Some((layout, day));
                let definition = if is_new { group.encoded.len() } else { 0 };
                self.add(group.id.shard(shards), bytes, definition);
                if let Some(aggregate) = group.aggregate {
                    let size = aggregates.entry(aggregate).or_default();
                    size.member_bytes += bytes;
                    size.definition_bytes = definition.max(size.definition_bytes);
                }
            }
        }
        let largest_row = ROW_BYTES + buckets * size_of::<u64>();
        for (id, size) in aggregates {
            self.add(id.shard(shards), size.member_bytes.min(largest_row), size.definition_bytes);
        }
    }

    fn add_samples(&mut self, samples: &[SampleRow<'_>]) {
        let shards = self.by_shard.len() as u16;
        let with_labels: HashSet<_> =
            samples.iter().filter(|row| !row.is_known).map(|row| row.id).collect();
        for row in samples {
            let shard = row.id.shard(shards);
            self.add(shard, points_bytes(row.points), REFERENCE_BYTES);
            if with_labels.contains(&row.id) {
                for _ in row.points.chunk_by(|a, b| day_of(a.0) == day_of(b.0)) {
                    self.add(shard, 0, row.labels.len());
                }
            }
        }
    }

    fn add(&mut self, shard: u16, item_bytes: usize, definition_bytes: usize) {
        let size = &mut self.by_shard[usize::from(shard)];
        size.bytes += item_bytes + definition_bytes;
        size.largest_definition = size.largest_definition.max(definition_bytes);
    }
}

impl ShardSize {
    fn batches(self) -> u32 {
        let repeated = self.largest_definition.min(BATCH_TARGET_BYTES * 7 / 8);
        self.bytes.div_ceil(BATCH_TARGET_BYTES - repeated) as u32
    }
}
