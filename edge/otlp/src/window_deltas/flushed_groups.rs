//! The deltas of a flush, encoded and in the order in which batches have them.
//!
//! Open windows hold their deltas by window, and a batch has them by group. After an outage or in a
//! backfill, a flush has hundreds of windows, and looking up each group in each of them would miss
//! the processor's cache every time. So the windows are encoded one after the other, and only the
//! positions of the encoded deltas are sorted by group.

use std::collections::BTreeMap;
use std::ops::Range;

use hashbrown::HashTable;
use tributary_model::codec::Writer;
use tributary_model::{BatchWriter, Delta, Group, GroupId, Layout, LayoutId, Tenant, WindowEnd};

use super::cells::{Cells, RowSum};
use crate::group_table::{Definition, GroupIndex, GroupTable};

/// The number of groups that are read before the lock on the group table is released and taken
/// again. The table may have a million groups, and requests with new groups wait for it.
pub(super) const GROUPS_PER_LOCK: usize = 1024;

pub(super) type Window<'a> = (&'a (WindowEnd, LayoutId), &'a Cells);

pub(super) struct FlushedGroups {
    /// The tenants of the group table.
    pub(super) tenants: Vec<Tenant>,
    /// The flushed groups and aggregates, sorted by shard and then as the canonical encoding
    /// requires.
    pub(super) groups: Vec<FlushedGroup>,
    /// The positions of the encoded deltas, sorted by group and within a group by window.
    windows: Vec<EncodedWindow>,
    encoded: Vec<u8>,
}

/// A group or an aggregate that has deltas in a flush. It has one such entry for each layout.
pub(super) struct FlushedGroup {
    pub(super) shard: u16,
    pub(super) tenant_at: u32,
    layout: LayoutId,
    id: GroupId,
    slot: GroupIndex,
    /// True if `id` is not that of the group in `slot`, but that of its aggregate.
    is_aggregate: bool,
    /// The index of the [`Source`] from which this group was made.
    source: u32,
    /// True if the deltas of several `Source`s have to be added up for this group. An aggregate
    /// has a source for each member, and a group may have had several indexes in the group table.
    is_sum: bool,
    /// The range of this group's windows in [`FlushedGroups::windows`].
    windows: Range<usize>,
}

/// A pair of group index and layout that has deltas in the flushed windows. These go to the group
/// itself, and to its aggregate if it has one.
struct Source {
    layout: LayoutId,
    slot: GroupIndex,
    /// The positions of the source's group and of its aggregate in [`FlushedGroups::groups`].
    groups: [Option<u32>; 2],
}

#[derive(Clone, Copy)]
struct EncodedWindow {
    end: WindowEnd,
    /// Where the window's delta begins in [`FlushedGroups::encoded`].
    begin: usize,
    len: u32,
    group: u32,
}

impl FlushedGroups {
    /// Encodes the deltas of `windows`, which must be in the order of their ends, and sorts them by
    /// group.
    pub(super) fn new(windows: &[Window<'_>], shards: u16, table: &GroupTable) -> Self {
        let tenants = table.read().tenants().to_vec();
        let (mut sources, source_of_rows) = find_sources(windows);
        let mut groups = groups_of(&mut sources, &tenants, shards, table);
        let (unsorted, encoded) = encode(windows, &source_of_rows, &sources, &groups);
        let windows = sort_by_group(&unsorted, &mut groups);
        FlushedGroups { tenants, groups, windows, encoded }
    }

    /// Writes the definitions and deltas of `groups` to a shard's batches. `groups` is a slice of
    /// the sorted groups in which all have the same shard and tenant.
    pub(super) fn write<'a>(
        &self,
        groups: &[FlushedGroup],
        layouts: &'a BTreeMap<LayoutId, Layout>,
        table: &GroupTable,
        writer: &mut BatchWriter<'a>,
    ) {
        for groups in groups.chunk_by(|a, b| a.layout == b.layout) {
            writer.begin_layout(Some(&layouts[&groups[0].layout]));
            for groups in groups.chunks(GROUPS_PER_LOCK) {
                for (group, definition) in groups.iter().zip(definitions(groups, table)) {
                    writer.begin_definition(&definition);
                    for window in &self.windows[group.windows.clone()] {
                        let delta = &self.encoded[window.begin..][..window.len as usize];
                        writer.add_encoded_window(window.end, delta);
                    }
                }
            }
        }
    }
}

/// Returns the distinct pairs of group index and layout in `windows`. The second list has, for each
/// row of each window, the position of its pair in the first.
fn find_sources(windows: &[Window<'_>]) -> (Vec<Source>, Vec<u32>) {
    let hash = |layout: LayoutId, slot| super::cells::hash(slot) ^ layout.0;
    let mut sources = Vec::<Source>::new();
    let mut by_slot = HashTable::<u32>::new();
    let mut source_of_rows = Vec::with_capacity(windows.iter().map(|(_, cells)| cells.len()).sum());
    for &(&(_, layout), cells) in windows {
        for slot in cells.slots() {
            let key = |at: &u32| (sources[*at as usize].layout, sources[*at as usize].slot);
            let next = sources.len() as u32;
            let entry = by_slot.entry(
                hash(layout, slot),
                |at| key(at) == (layout, slot),
                |at| hash(key(at).0, key(at).1),
            );
            let at = *entry.or_insert(next).get();
            if at == next {
                sources.push(Source { layout, slot, groups: [None; 2] });
            }
            source_of_rows.push(at);
        }
    }
    (sources, source_of_rows)
}

/// Returns the groups and aggregates to which the sources add, sorted, and stores their positions
/// in each source.
fn groups_of(
    sources: &mut [Source],
    tenants: &[Tenant],
    shards: u16,
    table: &GroupTable,
) -> Vec<FlushedGroup> {
    let mut groups = Vec::with_capacity(2 * sources.len());
    for (chunk, sources) in sources.chunks(GROUPS_PER_LOCK).enumerate() {
        let definitions = table.read();
        for (source, &Source { layout, slot, .. }) in (chunk * GROUPS_PER_LOCK..).zip(sources) {
            let Definition { id, aggregate, tenant_at, .. } = definitions.get(slot);
            let group = |id: GroupId, is_aggregate| FlushedGroup {
                shard: id.shard(shards),
                tenant_at,
                layout,
                id,
                slot,
                is_aggregate,
                source: source as u32,
                is_sum: false,
                windows: 0..0,
            };
            groups.push(group(id, false));
            groups.extend(aggregate.map(|id| group(id, true)));
        }
    }
    let mut by_name: Vec<_> = (0..tenants.len()).collect();
    by_name.sort_unstable_by_key(|at| &tenants[*at]);
    let mut ranks = vec![0; tenants.len()];
    for (rank, at) in by_name.into_iter().enumerate() {
        ranks[at] = rank;
    }
    let key = |group: &FlushedGroup| {
        (group.shard, ranks[group.tenant_at as usize], group.layout, group.id)
    };
    groups.sort_unstable_by_key(key);

    for (position, same) in (0..).zip(groups.chunk_by_mut(|a, b| key(a) == key(b))) {
        same[0].is_sum = same.len() > 1;
        for group in same {
            sources[group.source as usize].groups[usize::from(group.is_aggregate)] = Some(position);
        }
    }
    groups.dedup_by_key(|group| key(group));
    groups
}

/// Encodes the delta of each group in each window, in the order of the windows.
fn encode(
    windows: &[Window<'_>],
    source_of_rows: &[u32],
    sources: &[Source],
    groups: &[FlushedGroup],
) -> (Vec<EncodedWindow>, Vec<u8>) {
    let mut encoded = Vec::with_capacity(source_of_rows.len() + source_of_rows.len() / 2);
    let mut w = Writer::new();
    let mut source_of_rows = source_of_rows.iter();
    let mut delta = Delta::default();
    let mut sum = RowSum::default();
    // The rows of a window that add to a sum, each after the position of its group.
    let mut summed = Vec::<(u32, u32)>::new();
    for &(&(end, _), cells) in windows {
        let mut add = |group, delta: &Delta| {
            let begin = w.len();
            delta.encode(&mut w);
            encoded.push(EncodedWindow { end, begin, len: (w.len() - begin) as u32, group });
        };
        for (row, source) in (0..cells.len()).zip(&mut source_of_rows) {
            for group in sources[*source as usize].groups.into_iter().flatten() {
                if groups[group as usize].is_sum {
                    summed.push((group, row as u32));
                } else {
                    cells.copy_row(row, &mut delta);
                    add(group, &delta);
                }
            }
        }
        summed.sort_unstable_by_key(|(group, _)| *group);
        for rows in summed.chunk_by(|a, b| a.0 == b.0) {
            for (_, row) in rows {
                sum.add(cells, *row as usize);
            }
            sum.move_to(&mut delta);
            add(rows[0].0, &delta);
        }
        summed.clear();
    }
    (encoded, w.into_bytes())
}

/// Sorts the encoded windows by group with a counting sort, and gives each group its range of them.
fn sort_by_group(unsorted: &[EncodedWindow], groups: &mut [FlushedGroup]) -> Vec<EncodedWindow> {
    let mut next = vec![0; groups.len()];
    for window in unsorted {
        next[window.group as usize] += 1;
    }
    let mut begin = 0;
    for (group, next) in groups.iter_mut().zip(&mut next) {
        group.windows = begin..begin + *next;
        *next = begin;
        begin = group.windows.end;
    }
    let mut sorted = unsorted.to_vec();
    for window in unsorted {
        let next = &mut next[window.group as usize];
        sorted[*next] = *window;
        *next += 1;
    }
    sorted
}

/// Copies the encoded groups out of the table, so that it is locked for a short time only.
fn definitions(groups: &[FlushedGroup], table: &GroupTable) -> Vec<Vec<u8>> {
    let definitions = table.read();
    groups
        .iter()
        .map(|group| {
            let encoded = definitions.get(group.slot).encoded;
            if !group.is_aggregate {
                return encoded.to_vec();
            }
            let mut w = Writer::onto(Vec::with_capacity(encoded.len()));
            Group::encode_aggregate(encoded, &mut w).expect("the table has derived its id");
            w.into_bytes()
        })
        .collect()
}
