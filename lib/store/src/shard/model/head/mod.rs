//! Memtable: the head is the data that was applied since the last checkpoint, in memory.
//!
//! It is a list of immutable batches, so a query keeps its own version of the list. Each batch
//! knows up to which entry it reaches, so the batches that a checkpoint has written can be told
//! from later ones. Queries look into every batch, so neighbours of similar size are merged. The
//! number of batches, and how often data is copied, both grow with the logarithm of the head's
//! size.

use std::ops::RangeInclusive;
use std::sync::Arc;

use tributary_model::{Deltas, GroupId, LayoutId, SeriesId, Tenant};

use crate::definition::SeriesRef;
use crate::family::samples::SampleKind;
use crate::shard::model::tombstones::TombstoneSet;

mod batch;
mod pending_index;
mod samples;

pub(crate) use batch::{BatchCursor, HeadBatch, TenantBatch};
pub(crate) use pending_index::{IndexEntry, Outline};
pub(crate) use samples::HeadPoints;

/// The memtable of a shard: the batches that were applied since the last checkpoint.
#[derive(Clone, Debug, Default)]
pub(crate) struct Head {
    batches: Arc<Vec<Arc<HeadBatch>>>,
    bytes: usize,
}

/// The data that one batch of the head has for one group or series.
pub(crate) struct HeadData<Id, Data> {
    pub(crate) id: Id,
    /// The number of log entries that were applied up to and including the batch.
    pub(crate) entry: u64,
    pub(crate) data: Data,
}

/// The number of batches in the head above which neighbouring batches are merged, since a query has
/// to look into each one.
const FEW_BATCHES: usize = 8;

impl Head {
    /// Adds a batch, and merges neighbours if there are many. `written` is the number of entries
    /// that the checkpoint in progress contains. Batches are not merged across that number, nor
    /// across a delete.
    pub(crate) fn push(&mut self, batch: HeadBatch, written: u64, deletes: &TombstoneSet) {
        let batches = Arc::make_mut(&mut self.batches);
        batches.push(Arc::new(batch));
        let first = batches.partition_point(|batch| batch.until() <= written);
        while batches.len() - first > FEW_BATCHES {
            let may_merge = |pair: &[Arc<HeadBatch>]| {
                pair[0].bytes() <= 2 * pair[1].bytes()
                    && !deletes.separates(pair[0].until(), pair[1].until())
            };
            let Some(at) = batches[first..].windows(2).rposition(may_merge) else { break };
            let at = first + at;
            let merged = batches[at].merged(&batches[at + 1]);
            batches.splice(at..at + 2, [Arc::new(merged)]);
        }
        self.measure();
    }

    /// Drops the batches of the first `applied` entries, which a checkpoint has written.
    pub(crate) fn drop_until(&mut self, applied: u64) {
        Arc::make_mut(&mut self.batches).retain(|batch| batch.until() > applied);
        self.measure();
    }

    /// A head with only the batches that reach beyond the first `applied` entries.
    pub(crate) fn after(&self, applied: u64) -> Head {
        let after = self.batches.iter().filter(|batch| batch.until() > applied);
        Head { batches: Arc::new(after.cloned().collect()), ..*self }
    }

    fn measure(&mut self) {
        self.bytes = self.batches.iter().map(|batch| batch.bytes()).sum();
    }

    /// The pending index entries of a tenant's stored series. If a `metric` name is given, most
    /// series of other metrics are skipped.
    pub(crate) fn pending_series<'a>(
        &'a self,
        tenant: &'a Tenant,
        metric: Option<&'a str>,
    ) -> impl Iterator<Item = IndexEntry<'a>> {
        self.for_tenant(tenant).flat_map(move |batch| batch.pending_index.series(metric))
    }

    /// The pending index entries of a tenant's groups in some ranges of ids.
    pub(crate) fn pending_groups<'a>(
        &'a self,
        tenant: &'a Tenant,
        id_ranges: &'a [RangeInclusive<GroupId>],
    ) -> impl Iterator<Item = IndexEntry<'a>> {
        id_ranges.iter().flat_map(move |ids| {
            self.for_tenant(tenant).flat_map(move |batch| batch.pending_index.groups_among(ids))
        })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The memory of each tenant's part of each batch, in bytes.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&Tenant, usize)> {
        let parts = self.batches.iter().flat_map(|batch| batch.tenants());
        parts.map(|(tenant, tenant_batch)| (tenant, tenant_batch.bytes()))
    }

    /// Size of the batches that were applied after the first `applied` entries.
    pub(crate) fn bytes_after(&self, applied: u64) -> usize {
        let later = self.batches.iter().filter(|batch| batch.until() > applied);
        later.map(|batch| batch.bytes()).sum()
    }

    /// The number of index entries that no checkpoint has written yet.
    pub(crate) fn pending_entries(&self) -> usize {
        let parts = self.batches.iter().flat_map(|batch| batch.tenants());
        parts.map(|(_, tenant_batch)| tenant_batch.pending_index.len()).sum()
    }

    pub(crate) fn has(&self, tenant: &Tenant, series_ref: SeriesRef) -> bool {
        self.for_tenant(tenant).any(|tenant_batch| tenant_batch.has(series_ref))
    }

    /// A tenant's part of each batch, in the order in which they were applied.
    pub(crate) fn for_tenant(&self, tenant: &Tenant) -> impl Iterator<Item = &TenantBatch> {
        self.batches.iter().filter_map(|batch| batch.tenant(tenant))
    }

    /// A tenant's part of each batch, in order, each with the number of entries applied up to it.
    pub(crate) fn by_entry(&self, tenant: &Tenant) -> impl Iterator<Item = (u64, &TenantBatch)> {
        self.batches.iter().filter_map(|batch| Some((batch.until(), batch.tenant(tenant)?)))
    }

    pub(crate) fn tenants(&self) -> Vec<&Tenant> {
        let parts = self.batches.iter().flat_map(|batch| batch.tenants());
        let mut tenants: Vec<_> = parts.map(|(tenant, _)| tenant).collect();
        tenants.sort_unstable();
        tenants.dedup();
        tenants
    }

    /// A tenant's deltas of one layout, sorted by group. Those of one group are in the order in
    /// which they were applied, each with the number of entries applied up to it.
    pub(crate) fn by_group(
        &self,
        tenant: &Tenant,
        id: LayoutId,
    ) -> Vec<HeadData<GroupId, Deltas<'_>>> {
        let mut by_group = Vec::new();
        for (entry, batch) in self.by_entry(tenant) {
            for layout_batch in batch.layouts.iter().filter(|layout_batch| layout_batch.id == id) {
                by_group.extend(layout_batch.groups().map(|(id, data)| HeadData {
                    id,
                    entry,
                    data,
                }));
            }
        }
        // The sort must be stable. It is fast, since the input consists of sorted sequences.
        by_group.sort_by_key(|part| part.id);
        by_group
    }

    /// A tenant's samples, sorted by series. Those of one series are in the order in which they
    /// were applied, each with the number of entries applied up to it.
    pub(crate) fn by_series(
        &self,
        tenant: &Tenant,
    ) -> Vec<HeadData<SeriesId, (SampleKind, HeadPoints<'_>)>> {
        let mut by_series = Vec::new();
        for (entry, batch) in self.by_entry(tenant) {
            for kind in SampleKind::ALL {
                let series = batch.samples(kind).iter();
                by_series.extend(series.map(|(id, points)| HeadData {
                    id,
                    entry,
                    data: (kind, points),
                }));
            }
        }
        by_series.sort_by_key(|part| part.id);
        by_series
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::{Exemplar, Exemplars, SpanIds};
    use tributary_time::Timestamp;

    use super::*;

    /// A batch that was applied as entry number `until`, with an exemplar of its own group.
    fn batch(until: u64) -> HeadBatch {
        let mut exemplars = Exemplars::default();
        let ids = SpanIds { trace: [1; 16], span: [1; 8] };
        exemplars.add(Exemplar { duration_ns: 1, end: Timestamp::from_ms(1), ids });
        let by_group = [(GroupId(until.into()), exemplars)].into();
        let mut batch = HeadBatch::from_exemplars([(Tenant::default(), by_group)].into());
        batch.set_until(until);
        batch
    }

    #[test]
    fn batches_of_a_checkpoint_are_never_merged_with_later_ones() {
        for written in [1, 7, 40, 99] {
            let mut head = Head::default();
            for until in 1..=written {
                head.push(batch(until), 0, &TombstoneSet::default());
            }
            for until in written + 1..=written + 100 {
                head.push(batch(until), written, &TombstoneSet::default());
            }
            head.drop_until(written);
            assert!(head.batches.len() <= FEW_BATCHES + 1);
            let tenant = Tenant::default();
            let groups =
                head.for_tenant(&tenant).flat_map(|tenant_batch| tenant_batch.exemplars.keys());
            let groups: Vec<_> = groups.map(|id| id.0 as u64).collect();
            assert_eq!(groups, (written + 1..=written + 100).collect::<Vec<_>>());
        }
    }
}
