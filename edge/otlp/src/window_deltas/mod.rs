//! The deltas of the open windows, collected from requests until a flush takes them.
//!
//! They hold the same deltas as a [`DeltaSet`](tributary_model::DeltaSet), in flat tables: adding a
//! request takes one hash lookup and one addition for each cell. A flush encodes them as batches
//! for each shard, in `DeltaSet`'s canonical encoding.
//!
//! A flush also derives the [aggregates](tributary_model::Group::aggregate) of its rows. They exist
//! only in its batches, so counting a span costs nothing more, and a replay of the journal derives
//! them again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

mod batch_counts;
#[cfg(test)]
mod batches_test;
mod buckets;
mod cells;
mod flushed_groups;

use cells::Cells;
use flushed_groups::{FlushedGroup, FlushedGroups};
use tributary_model::{BatchWriter, Delta, Layout, LayoutId, SampleRow, Tenant, WindowEnd};

use crate::group_table::{GroupIndex, GroupTable};
use crate::request_deltas::RequestDeltas;

#[derive(Clone, Debug, Default)]
pub struct WindowDeltas {
    layouts: BTreeMap<LayoutId, Layout>,
    by_window: BTreeMap<(WindowEnd, LayoutId), Cells>,
}

impl WindowDeltas {
    pub fn is_empty(&self) -> bool {
        self.by_window.is_empty()
    }

    pub fn window_ends(&self) -> impl Iterator<Item = WindowEnd> {
        self.by_window.keys().map(|(end, _)| *end)
    }

    /// The number of deltas: one for each group and window.
    pub fn len(&self) -> usize {
        self.by_window.values().map(Cells::len).sum()
    }

    pub fn bytes(&self) -> usize {
        self.bytes_until(WindowEnd(i64::MAX))
    }

    /// The memory of the windows that end at or before `until`, in bytes.
    pub fn bytes_until(&self, until: WindowEnd) -> usize {
        let windows = self.by_window.iter().take_while(|((end, _), _)| *end <= until);
        windows.map(|(_, cells)| cells.bytes() + 200).sum()
    }

    /// Returns the window end at which to split a flush that would exceed `bytes`, or `None` if it
    /// needs no split. If the windows up to `until` hold more than that, returns the last window
    /// end after `after` up to which they do not, but at least the first window end after `after`.
    pub fn part(&self, bytes: usize, after: WindowEnd, until: WindowEnd) -> Option<WindowEnd> {
        let mut sum = 0;
        let mut part = None;
        for ((end, _), cells) in self.by_window.iter().take_while(|((end, _), _)| *end <= until) {
            sum += cells.bytes();
            if sum > bytes && part.is_some_and(|part| part < *end) {
                return part;
            }
            part = (*end > after).then_some(*end);
        }
        None
    }

    /// Adds a request's deltas.
    pub fn merge(&mut self, layout: &Layout, request: &RequestDeltas) {
        self.add_layout(request.layout, layout);
        match request.windows[..] {
            [] => {}
            [end] => {
                let window = self.by_window.entry((end, request.layout)).or_default();
                for cell in &request.cells {
                    window.add(cell, request.buckets(cell));
                }
            }
            _ => {
                // The windows are taken out of the map, so that all of them can be changed at the
                // same time.
                let key = |end: &WindowEnd| (*end, request.layout);
                let mut windows: Vec<Cells> = request
                    .windows
                    .iter()
                    .map(|end| self.by_window.remove(&key(end)).unwrap_or_default())
                    .collect();
                for cell in &request.cells {
                    let window = &mut windows[cell.window as usize];
                    window.add(cell, request.buckets(cell));
                }
                self.by_window.extend(request.windows.iter().map(key).zip(windows));
            }
        }
        for counts in request.bucket_counts.chunk_by(|a, b| a.cell == b.cell) {
            let cell = &request.cells[counts[0].cell as usize];
            let key = (request.windows[cell.window as usize], request.layout);
            self.by_window.entry(key).or_default().add_counts(cell, counts);
        }
    }

    /// Adds all deltas of `other`.
    pub fn absorb(&mut self, other: WindowDeltas) {
        self.layouts.extend(other.layouts);
        for (key, cells) in other.by_window {
            match self.by_window.entry(key) {
                Entry::Vacant(window) => _ = window.insert(cells),
                Entry::Occupied(mut window) => window.get_mut().merge(&cells, |bucket| bucket),
            }
        }
    }

    /// Removes and returns the windows for which `passes` returns true.
    pub fn take(&mut self, mut passes: impl FnMut(WindowEnd) -> bool) -> WindowDeltas {
        let by_window = self.by_window.extract_if(.., |(end, _), _| passes(*end)).collect();
        WindowDeltas { layouts: self.layouts.clone(), by_window }
    }

    /// The groups that have deltas, once for each window.
    pub fn slots(&self) -> impl Iterator<Item = GroupIndex> {
        self.by_window.values().flat_map(Cells::slots)
    }

    /// Encodes `samples`, the windows and their aggregates as
    /// batches of about [`BATCH_TARGET_BYTES`](tributary_model::BATCH_TARGET_BYTES), by shard.
    /// Shards without data are absent. `max_batches` limits the batches of a shard, of which the
    /// last one may then be larger. The samples must be in the order of their arrival.
    pub fn batches(
        &self,
        samples: &[SampleRow<'_>],
        shards: u16,
        max_batches: impl Fn(u16) -> usize,
        table: &GroupTable,
    ) -> BTreeMap<u16, Vec<Vec<u8>>> {
        let windows: Vec<_> = self.by_window.iter().collect();
        let flushed = FlushedGroups::new(&windows, shards, table);
        let groups = flushed.groups.chunk_by(|a, b| a.shard == b.shard);
        let mut groups: BTreeMap<_, _> = groups.map(|groups| (groups[0].shard, groups)).collect();
        let mut by_shard = vec![Vec::new(); shards.into()];
        for row in samples {
            by_shard[usize::from(row.id.shard(shards))].push(row);
        }
        let mut batches = BTreeMap::new();
        for (shard, mut samples) in (0..shards).zip(by_shard) {
            let groups = groups.remove(&shard).unwrap_or_default();
            if groups.is_empty() && samples.is_empty() {
                continue;
            }
            samples.sort_by_key(|row| row.id);
            samples.sort_by_key(|row| row.tenant);
            let mut writer = BatchWriter::new(max_batches(shard));
            self.write_shard(&flushed, groups, &samples, table, &mut writer);
            batches.insert(shard, writer.finish());
        }
        batches
    }

    /// Writes one shard's data. `groups` and `samples` must be in the order of the canonical
    /// encoding.
    fn write_shard<'a>(
        &'a self,
        flushed: &'a FlushedGroups,
        groups: &[FlushedGroup],
        samples: &[&SampleRow<'a>],
        table: &GroupTable,
        writer: &mut BatchWriter<'a>,
    ) {
        let groups: BTreeMap<&Tenant, &[FlushedGroup]> = groups
            .chunk_by(|a, b| a.tenant_at == b.tenant_at)
            .map(|groups| (&flushed.tenants[groups[0].tenant_at as usize], groups))
            .collect();
        let samples: BTreeMap<&Tenant, &[&SampleRow<'_>]> = samples
            .chunk_by(|a, b| a.tenant == b.tenant)
            .map(|rows| (rows[0].tenant, rows))
            .collect();
        let tenants: BTreeSet<&Tenant> = groups.keys().chain(samples.keys()).copied().collect();
        for tenant in tenants {
            writer.begin_tenant(tenant);
            let groups = groups.get(tenant).copied().unwrap_or_default();
            flushed.write(groups, &self.layouts, table, writer);
            writer.add_series(samples.get(tenant).copied().unwrap_or_default());
        }
    }

    fn add_layout(&mut self, id: LayoutId, layout: &Layout) {
        self.layouts.entry(id).or_insert_with(|| layout.clone());
    }
}

/// The totals of each group over many flushes, for Prometheus scrapes of the edge. They have only
/// the buckets of the classic histogram.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    layouts: BTreeMap<LayoutId, Cells>,
}

impl Totals {
    /// Adds the deltas of a flush.
    pub fn add(&mut self, flushed: &WindowDeltas) {
        for ((_, id), cells) in &flushed.by_window {
            let layout = &flushed.layouts[id];
            let classic = layout.classic_buckets(layout.bounds_ns());
            self.layouts
                .entry(*id)
                .or_default()
                .merge(cells, |bucket| classic[usize::from(bucket)]);
        }
    }

    pub fn bytes(&self) -> usize {
        self.layouts.values().map(Cells::bytes).sum()
    }

    /// Removes the groups for which `keep` returns false.
    pub fn retain(&mut self, keep: impl Fn(GroupIndex) -> bool) {
        for cells in self.layouts.values_mut() {
            if !cells.slots().all(&keep) {
                cells.retain(&keep);
            }
        }
    }

    /// Returns a group's running total in the layout `id`: its flushed deltas plus those in the
    /// `open` windows. `None` if it has no spans. The result has the buckets of the classic
    /// histogram; `classic` maps each fine bucket to one of these.
    pub fn for_group(
        &self,
        slot: GroupIndex,
        id: LayoutId,
        classic: &[u16],
        open: &WindowDeltas,
    ) -> Option<Delta> {
        let mut total = Delta::default();
        for (_, cells) in open.by_window.iter().filter(|((_, layout), _)| *layout == id) {
            cells.add_to(slot, &mut total);
        }
        for (bucket, _) in &mut total.buckets {
            *bucket = classic[usize::from(*bucket)];
        }
        total.buckets.dedup_by(|(bucket, units), (kept, sum)| {
            *sum = sum.wrapping_add(if bucket == kept { *units } else { 0 });
            bucket == kept
        });
        if let Some(flushed) = self.layouts.get(&id) {
            flushed.add_to(slot, &mut total);
        }
        (total.spans > 0).then_some(total)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use proptest::prelude::*;
    use tributary_model::codec::Writer;
    use tributary_model::{DeltaSet, Family, Group, GroupContent, Labels, SpanKind, StatusCode};
    use tributary_time::Timestamp;

    use super::*;
    use crate::group_table::Interned;
    use crate::request_deltas::Observation;

    fn group(number: u8) -> Group {
        Group {
            family: [Family::Spans, Family::Dependencies, Family::Instances]
                [usize::from(number / 6)]
            .clone(),
            service: format!("s{}", number % 2),
            dimensions: Labels::from_pairs([
                ("service.version", number.to_string()),
                ("service.namespace", "shop".into()),
            ]),
            kind: SpanKind::Server,
            status: StatusCode::Ok,
            ..Group::default()
        }
    }

    fn intern(groups: &GroupTable, tenant: &Tenant, number: u8) -> Interned {
        let mut w = Writer::new();
        group(number).encode(&mut w);
        let encoded = w.into_bytes();
        let mut found = None;
        let wanted = [(group(number).id(tenant), &encoded[..])];
        groups.intern(tenant, wanted.into_iter(), |_, interned| found = Some(interned));
        found.expect("one was asked for")
    }

    /// (tenant, group, window, duration).
    type Span = (u8, u8, i64, u64);

    proptest! {
        #[test]
        fn batches_hold_the_deltas_that_were_added_and_their_aggregates(
            requests in proptest::collection::vec(
                proptest::collection::vec((0..2u8, 0..14u8, 0..4i64, prop_oneof![0..9_000_000u64, any::<u64>()]), 0..20), 0..8),
            shards in 1..5u16,
        ) {
            let layout = Layout::default();
            let groups = Arc::new(GroupTable::new(100));
            let mut window_deltas = WindowDeltas::default();
            let mut other = WindowDeltas::default();
            let mut expected = DeltaSet::default();
            for (at, request) in requests.iter().enumerate() {
                let window_deltas = if at % 3 == 1 { &mut other } else { &mut window_deltas };
                add(request, &layout, &groups, window_deltas, &mut expected);
            }
            window_deltas.absorb(other);
            let tenant = Tenant::default();
            let mut samples = tributary_model::RequestSamplesBuilder::new(&tenant);
            let time = Timestamp::from_ms(5);
            samples.add(&mut vec![("__name__", "up")], &[(time, 1.0.into())]);
            let up = Labels::from_pairs([("__name__", "up")]);
            expected.tenant(&tenant).sample(&tenant, up, time, 1.0);
            let samples = samples.finish();
            let rows: Vec<_> = samples.rows().collect();
            let batches = window_deltas.batches(&rows, shards, |_| 1, &groups);
            let counts = window_deltas.batch_counts(|_| true, &rows, shards, &groups);
            prop_assert_eq!(counts, batches.keys().map(|shard| (*shard, 1)).collect::<BTreeMap<_, _>>());
            let batches: BTreeMap<_, _> = batches.into_iter().map(|(shard, only)| (shard, only.concat())).collect();
            let by_shard: BTreeMap<u16, Vec<u8>> =
                expected.with_aggregates().by_shard(shards).into_iter().map(|(s, part)| (s, part.encode())).collect();
            prop_assert_eq!(batches, by_shard);
            let members: BTreeSet<_> = requests.iter().flatten().map(|span| (span.0, span.1)).collect();
            prop_assert_eq!(groups.len(), members.len(), "aggregates are not in the table");
        }
    }

    fn add(
        spans: &[Span],
        layout: &Layout,
        groups: &GroupTable,
        window_deltas: &mut WindowDeltas,
        expected: &mut DeltaSet,
    ) {
        let mut deltas = RequestDeltas::new(layout.id());
        for &(tenant, number, window, duration_ns) in spans {
            let tenant = Tenant::new(&format!("t{tenant}")).expect("valid");
            let end = WindowEnd(window * layout.window_width().as_ms());
            let known = deltas.windows.iter().position(|known| *known == end);
            let window = known.map_or_else(|| deltas.add_window(end), |known| known as u32);
            let Interned { slot, number: named, .. } = intern(groups, &tenant, number);
            deltas.add_cell(slot, named, window, Observation::from_duration(layout, duration_ns));
            let layout_content = expected.tenant(&tenant).layout(layout.id(), layout);
            let group_content = layout_content
                .groups
                .entry(group(number).id(&tenant))
                .or_insert_with(|| GroupContent { group: group(number), windows: BTreeMap::new() });
            let delta = group_content.windows.entry(end).or_default();
            delta.observe(layout, duration_ns);
        }
        window_deltas.merge(layout, &deltas);
    }

    #[test]
    fn a_group_with_two_indexes_is_flushed_as_one() {
        let layout = Layout::default();
        let groups = GroupTable::new(10);
        let mut window_deltas = WindowDeltas::default();
        let mut expected = DeltaSet::default();
        // The generation keeps the first index from being reused.
        let _generation = groups.generation();
        for spans in [[(0, 1, 1, 5000), (0, 1, 2, 7000)], [(0, 1, 2, 900_000), (0, 1, 3, 1)]] {
            add(&spans, &layout, &groups, &mut window_deltas, &mut expected);
            assert_eq!(groups.retire(|_| false), 1);
        }
        assert_eq!(window_deltas.slots().collect::<BTreeSet<_>>().len(), 2);
        let batches = window_deltas.batches(&[], 1, |_| 1, &groups);
        assert_eq!(batches[&0], [expected.with_aggregates().encode()]);
    }

    #[test]
    fn totals_include_flushed_and_open_windows() {
        let layout = Layout::default();
        let groups = GroupTable::new(10);
        let mut window_deltas = WindowDeltas::default();
        let mut expected = DeltaSet::default();
        add(
            &[(0, 1, 1, 5000), (0, 1, 2, 7000)],
            &layout,
            &groups,
            &mut window_deltas,
            &mut expected,
        );
        let mut totals = Totals::default();
        totals.add(&window_deltas.take(|end| end.0 == 10_000));
        let slot = intern(&groups, &Tenant::new("t0").expect("valid"), 1).slot;
        let sum_and_buckets = |totals: &Totals, open: &WindowDeltas| {
            let total = totals.for_group(
                slot,
                layout.id(),
                &layout.classic_buckets(layout.bounds_ns()),
                open,
            );
            total.map(|delta| (delta.sum / 1024, delta.buckets))
        };
        assert_eq!(sum_and_buckets(&totals, &window_deltas), Some((12, vec![(0, 2048)])));
        assert_eq!(sum_and_buckets(&totals, &WindowDeltas::default()), Some((5, vec![(0, 1024)])));
        totals.retain(|kept| kept == slot);
        assert_eq!(sum_and_buckets(&totals, &WindowDeltas::default()), Some((5, vec![(0, 1024)])));
        totals.retain(|kept| kept != slot);
        assert_eq!(sum_and_buckets(&totals, &WindowDeltas::default()), None);
    }
}
