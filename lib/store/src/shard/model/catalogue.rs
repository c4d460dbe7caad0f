//! The catalogue: the descriptions of all runs of a shard. Queries find in it what to read, and the
//! writer what to compact.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use tributary_model::Tenant;
use tributary_time::Millis;

use crate::delete::TimeRange;
use crate::family::Day;
use crate::run::{Content, Run, RunList, SeriesKind, Slice, Stream, overlapping};
use crate::shard::model::tombstones::TombstoneSet;

/// The descriptions of all runs of a shard, by tenant and content. A clone shares the tenants and
/// the lists that it does not change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogue(BTreeMap<Tenant, Arc<TenantRuns>>);

#[derive(Clone, Debug, Default)]
struct TenantRuns {
    lists: BTreeMap<Content, Arc<RunList>>,
    /// The size of all streams of the tenant's runs, in bytes.
    stored_bytes: u64,
}

/// The size of one tenant's part of a [`Catalogue`].
pub(crate) struct CatalogueSize {
    /// The memory of the descriptions of the tenant's runs.
    pub(crate) memory_bytes: usize,
    /// The size of the runs themselves, before RocksDB compresses them.
    pub(crate) stored_bytes: u64,
}

impl Catalogue {
    pub(crate) fn insert(&mut self, tenant: &Tenant, run: Run) {
        let tenant_runs = Arc::make_mut(self.0.entry(tenant.clone()).or_default());
        tenant_runs.stored_bytes += run.bytes();
        match tenant_runs.lists.entry(run.content) {
            Entry::Occupied(list) => Arc::make_mut(list.into_mut()).insert(run),
            Entry::Vacant(place) => _ = place.insert(Arc::new(RunList::new(run))),
        }
    }

    pub(crate) fn remove(&mut self, tenant: &Tenant, run: &Run) {
        let Some(tenant_runs) = self.0.get_mut(tenant).map(Arc::make_mut) else { return };
        let Some(list) = tenant_runs.lists.get_mut(&run.content) else { return };
        let (bytes, is_empty) = Arc::make_mut(list).remove(run);
        tenant_runs.stored_bytes -= bytes;
        if is_empty {
            tenant_runs.lists.remove(&run.content);
        }
        if tenant_runs.lists.is_empty() {
            self.0.remove(tenant);
        }
    }

    /// Packs the runs that have become old, and drops the copies that reads have unpacked.
    pub(crate) fn pack(self: &mut Arc<Self>) {
        let packed: Vec<_> = self
            .all()
            .filter_map(|(tenant, list)| Some((tenant.clone(), list.packed()?)))
            .collect();
        for (tenant, list) in packed {
            let tenant_runs = Arc::make_mut(Arc::make_mut(self).0.entry(tenant).or_default());
            tenant_runs.lists.insert(list.content(), Arc::new(list));
        }
    }

    /// Each tenant with the size of its part of the catalogue, and of its runs.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&Tenant, CatalogueSize)> {
        self.0.iter().map(|(tenant, runs)| {
            let memory_bytes = runs.lists.values().map(|list| list.memory_bytes()).sum();
            (tenant, CatalogueSize { memory_bytes, stored_bytes: runs.stored_bytes })
        })
    }

    /// The size of a tenant's runs, in bytes.
    pub(crate) fn stored_bytes(&self, tenant: &Tenant) -> u64 {
        self.0.get(tenant).map_or(0, |runs| runs.stored_bytes)
    }

    /// The lists of this catalogue that `other` does not share, because they were changed, added or
    /// removed in between.
    pub(crate) fn lists_not_in<'a>(
        &'a self,
        other: &'a Catalogue,
    ) -> impl Iterator<Item = (&'a Tenant, &'a RunList)> {
        let pairs = self.0.iter().map(|(tenant, own)| (tenant, own, other.0.get(tenant)));
        let changed =
            pairs.filter(|(_, own, theirs)| theirs.is_none_or(|theirs| !Arc::ptr_eq(own, theirs)));
        changed.flat_map(|(tenant, own, other_runs)| {
            let is_changed = move |list: &&Arc<RunList>| {
                let other = other_runs.and_then(|theirs| theirs.lists.get(&list.content()));
                other.is_none_or(|other| !Arc::ptr_eq(list, other))
            };
            own.lists.values().filter(is_changed).map(move |list| (tenant, &**list))
        })
    }

    /// The numbers of the index parts that a later catalogue no longer has.
    pub(crate) fn parts_removed_in(&self, later: &Catalogue) -> BTreeSet<u64> {
        let mut removed = BTreeSet::new();
        for (tenant, before) in self.lists_not_in(later) {
            if before.content().is_index() {
                let after = later.list(tenant, before.content());
                removed.extend(before.numbers_beside(after));
                let kept = after.into_iter().flat_map(|after| after.numbers_beside(Some(before)));
                for number in kept {
                    removed.remove(&number);
                }
            }
        }
        removed
    }

    pub(crate) fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.0.keys()
    }

    /// The runs of each tenant and content.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Tenant, &RunList)> {
        self.0
            .iter()
            .flat_map(|(tenant, runs)| runs.lists.values().map(move |list| (tenant, &**list)))
    }

    /// A tenant's runs of each content.
    pub(crate) fn lists<'a>(
        &'a self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = &'a RunList> + use<'a> {
        self.0.get(tenant).into_iter().flat_map(|runs| runs.lists.values()).map(|list| &**list)
    }

    /// A tenant's runs, as one list for each content, except for stored series and their index. No
    /// list is empty.
    pub(crate) fn group_runs<'a>(
        &'a self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = &'a [Run]> + use<'a> {
        self.lists(tenant).filter(|list| !list.content().is_for_stored_series()).map(RunList::all)
    }

    fn list(&self, tenant: &Tenant, content: Content) -> Option<&RunList> {
        self.0.get(tenant)?.lists.get(&content).map(|list| &**list)
    }

    pub(crate) fn runs(&self, tenant: &Tenant, content: Content) -> &[Run] {
        self.list(tenant, content).map_or(&[], RunList::all)
    }

    /// The runs whose periods overlap a range.
    pub(crate) fn runs_in(&self, tenant: &Tenant, content: Content, range: TimeRange) -> &[Run] {
        self.list(tenant, content).map_or(&[], |list| list.overlapping(range))
    }

    pub(crate) fn last(&self, tenant: &Tenant, content: Content) -> Option<&Run> {
        self.list(tenant, content)?.recent().last()
    }

    /// The slices that may have values in a range, in the order of their runs.
    pub(crate) fn slices(
        &self,
        tenant: &Tenant,
        content: Content,
        range: TimeRange,
    ) -> Vec<Slice<'_>> {
        let runs = self.runs_in(tenant, content, range).iter();
        runs.flat_map(|run| Slice::within(run, Stream::Values, run.extent().intersection(range)))
            .collect()
    }

    /// The run with the daily sums for the day in which `run` lies, if there is one for its
    /// content.
    pub(crate) fn day_sums(&self, tenant: &Tenant, run: &Run) -> Option<&Run> {
        self.runs_in(tenant, run.content.day_sums()?, run.period()).first()
    }

    /// The parts of the index for a range of days.
    pub(crate) fn index_parts(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        days: &RangeInclusive<Day>,
    ) -> &[Run] {
        self.runs_in(tenant, Content::Index(kind), time_range(days))
    }

    /// The fewest index parts that cover a range of days. For a whole month of aggregates, the
    /// month's index takes the place of the parts that it was made from.
    pub(crate) fn fewest_index_parts(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        days: &RangeInclusive<Day>,
    ) -> Vec<&Run> {
        let mut parts: Vec<_> = self.index_parts(tenant, kind, days).iter().collect();
        let range = time_range(days);
        for month in self.runs_in(tenant, Content::MonthIndex(kind), range) {
            let period = month.period();
            if !month.content.is_copy() {
                parts.push(month);
            } else if range.intersection(period) == period {
                parts.retain(|part| {
                    part.last_checkpoint > month.last_checkpoint
                        || !period.contains(part.start.saturating_add(Millis::ONE))
                });
                parts.push(month);
            }
        }
        parts
    }

    /// The runs with deltas of label sets that may have windows in a range.
    pub(crate) fn label_set_runs(
        &self,
        tenant: &Tenant,
        range: TimeRange,
    ) -> impl Iterator<Item = &Run> {
        let has_label_sets = |runs: &&[Run]| {
            matches!(runs[0].content, Content::Deltas { kind: SeriesKind::Groups, .. })
        };
        let lists = self.group_runs(tenant).filter(has_label_sets);
        let runs = lists.flat_map(move |runs| overlapping(runs, range));
        runs.filter(move |run| !run.extent().intersection(range).is_empty())
    }

    /// The last checkpoint that has added data to the tenant's label sets in `range`, or deleted
    /// data from them. Operation sums with a lower version are stale. It is `u64::MAX` if no
    /// checkpoint contains one of the deletes yet.
    pub(crate) fn last_change(
        &self,
        tenant: &Tenant,
        range: TimeRange,
        deletes: &TombstoneSet,
    ) -> u64 {
        let added = self.label_set_runs(tenant, range).map(|run| run.last_checkpoint);
        let deleted = deletes
            .for_groups(tenant)
            .filter(|tombstone| !tombstone.delete.range.intersection(range).is_empty())
            .map(|tombstone| tombstone.commit.unwrap_or(u64::MAX));
        added.chain(deleted).max().unwrap_or_default()
    }

    /// The last checkpoint that wrote a part of the tenant's index.
    pub(crate) fn last_index_checkpoint(&self, tenant: &Tenant) -> u64 {
        self.day_parts(tenant).map(|part| part.last_checkpoint).max().unwrap_or_default()
    }

    /// A catalogue of only those parts of a tenant's index that have data from after a checkpoint.
    pub(crate) fn index_after(&self, tenant: &Tenant, checkpoint: u64) -> Self {
        let mut later = Catalogue::default();
        for part in self.day_parts(tenant).filter(|part| part.last_checkpoint > checkpoint) {
            later.insert(tenant, part);
        }
        later
    }

    /// All parts of a tenant's index, without those for whole months and for operation sums.
    pub(crate) fn day_parts(&self, tenant: &Tenant) -> impl Iterator<Item = Run> {
        let lists = SeriesKind::RECEIVED.map(|kind| self.list(tenant, Content::Index(kind)));
        lists.into_iter().flatten().flat_map(RunList::iter)
    }
}

fn time_range(days: &RangeInclusive<Day>) -> TimeRange {
    TimeRange { from: days.start().range().from, to: days.end().range().to }
}
