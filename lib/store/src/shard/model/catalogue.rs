//! The catalogue: the descriptions of all runs of a shard. Queries find in it what to read, and the
//! writer what to compact.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use tributary_model::Tenant;

use crate::delete::TimeRange;
use crate::family::Day;
use crate::run::{Content, Run, SeriesKind, Slice, Stream};
use crate::shard::model::tombstones::TombstoneSet;

/// A copy shares the tenants and the lists that it does not change. Each list is sorted by period,
/// and within a period by age.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogue(BTreeMap<Tenant, Arc<TenantRuns>>);

#[derive(Clone, Debug, Default)]
struct TenantRuns {
    lists: BTreeMap<Content, Arc<Vec<Run>>>,
    /// The size of all their streams.
    stored_bytes: u64,
}

impl Catalogue {
    pub(crate) fn insert(&mut self, tenant: &Tenant, run: Run) {
        let tenant_runs = Arc::make_mut(self.0.entry(tenant.clone()).or_default());
        tenant_runs.stored_bytes += run.stream_bytes.iter().sum::<u64>();
        let runs = Arc::make_mut(tenant_runs.lists.entry(run.content).or_default());
        let order = |run: &Run| (run.start_ms, run.last_checkpoint, run.number);
        runs.insert(runs.partition_point(|other| order(other) < order(&run)), run);
    }

    pub(crate) fn remove(&mut self, tenant: &Tenant, run: &Run) {
        let Some(tenant_runs) = self.0.get_mut(tenant).map(Arc::make_mut) else { return };
        if let Some(runs) = tenant_runs.lists.get_mut(&run.content) {
            for removed in Arc::make_mut(runs).extract_if(.., |other| other.number == run.number) {
                tenant_runs.stored_bytes -= removed.stream_bytes.iter().sum::<u64>();
            }
        }
        tenant_runs.lists.retain(|_, runs| !runs.is_empty());
        if tenant_runs.lists.is_empty() {
            self.0.remove(tenant);
        }
    }

    /// Each tenant with the number of its runs, and their size in bytes.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&Tenant, usize, u64)> {
        self.0.iter().map(|(tenant, of)| {
            (tenant, of.lists.values().map(|runs| runs.len()).sum(), of.stored_bytes)
        })
    }

    /// The numbers of the index parts that a later catalogue no longer has. Only the lists that
    /// have changed are compared.
    pub(crate) fn parts_removed_in(&self, later: &Catalogue) -> BTreeSet<u64> {
        let mut removed = BTreeSet::new();
        for (tenant, before) in &self.0 {
            if later.0.get(tenant).is_some_and(|after| Arc::ptr_eq(before, after)) {
                continue;
            }
            for (content, parts) in before.lists.iter().filter(|(content, _)| content.is_index()) {
                let after = later.runs(tenant, *content);
                if !std::ptr::eq(parts.as_slice(), after) {
                    removed.extend(parts.iter().map(|part| part.number));
                    after.iter().for_each(|part| _ = removed.remove(&part.number));
                }
            }
        }
        removed
    }

    pub(crate) fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.0.keys()
    }

    /// The runs of each tenant and content. No list is empty.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&Tenant, &[Run])> {
        self.0.keys().flat_map(|tenant| self.for_tenant(tenant).map(move |runs| (tenant, runs)))
    }

    /// A tenant's runs of each content. No list is empty.
    pub(crate) fn for_tenant<'a>(
        &'a self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = &'a [Run]> + use<'a> {
        self.0.get(tenant).into_iter().flat_map(|of| of.lists.values()).map(|runs| runs.as_slice())
    }

    pub(crate) fn runs(&self, tenant: &Tenant, content: Content) -> &[Run] {
        let runs = self.0.get(tenant).and_then(|tenant_runs| tenant_runs.lists.get(&content));
        runs.map_or(&[], |runs| runs.as_slice())
    }

    /// The slices that may have values in a range, in the order of their runs.
    pub(crate) fn slices(
        &self,
        tenant: &Tenant,
        content: Content,
        range: TimeRange,
    ) -> Vec<Slice<'_>> {
        let runs = overlapping(self.runs(tenant, content), range).iter();
        runs.flat_map(|run| Slice::within(run, Stream::Values, run.extent().intersection(range)))
            .collect()
    }

    /// The sums of the day in which a run lies, if there are any for its content.
    pub(crate) fn day_sums(&self, tenant: &Tenant, run: &Run) -> Option<&Run> {
        overlapping(self.runs(tenant, run.content.day_sums()?), run.period()).first()
    }

    /// The parts of the index for a range of days.
    pub(crate) fn parts_of(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        days: &RangeInclusive<Day>,
    ) -> &[Run] {
        overlapping(self.runs(tenant, Content::Index(kind)), range_of(days))
    }

    /// As few parts of the index as cover a range of days: for a whole month of aggregates, the
    /// month's index takes the place of those that it was made of.
    pub(crate) fn fewest_parts_of(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        days: &RangeInclusive<Day>,
    ) -> Vec<&Run> {
        let mut parts = Vec::from_iter(self.parts_of(tenant, kind, days));
        let range = range_of(days);
        for month in overlapping(self.runs(tenant, Content::MonthIndex(kind)), range) {
            let period = month.period();
            if !month.content.is_copy() {
                parts.push(month);
            } else if range.intersection(period) == period {
                parts.retain(|part| {
                    part.last_checkpoint > month.last_checkpoint
                        || !period.contains(part.start_ms.saturating_add(1))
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
        let is_of_label_sets = |runs: &&[Run]| {
            matches!(runs[0].content, Content::Deltas { kind: SeriesKind::Groups, .. })
        };
        let lists = self.for_tenant(tenant).filter(is_of_label_sets);
        let runs = lists.flat_map(move |runs| overlapping(runs, range));
        runs.filter(move |run| !run.extent().intersection(range).is_empty())
    }

    /// The lowest version that operation sums need in order to equal the label sets in a range:
    /// the last checkpoint that has added to these or deleted from them.
    pub(crate) fn last_change(
        &self,
        tenant: &Tenant,
        range: TimeRange,
        deletes: &TombstoneSet,
    ) -> u64 {
        let added = self.label_set_runs(tenant, range).map(|run| run.last_checkpoint);
        let deleted = deletes
            .of_groups(tenant)
            .filter(|tombstone| !tombstone.delete.range.intersection(range).is_empty())
            .map(|tombstone| tombstone.commit.unwrap_or(u64::MAX));
        added.chain(deleted).max().unwrap_or_default()
    }

    /// The last checkpoint that wrote a part of the tenant's index.
    pub(crate) fn last_part_of(&self, tenant: &Tenant) -> u64 {
        self.day_parts(tenant).map(|part| part.last_checkpoint).max().unwrap_or_default()
    }

    /// A catalogue of only those parts of a tenant's index that have data from after a checkpoint.
    pub(crate) fn index_after(&self, tenant: &Tenant, checkpoint: u64) -> Self {
        let mut later = Catalogue::default();
        for part in self.day_parts(tenant).filter(|part| part.last_checkpoint > checkpoint) {
            later.insert(tenant, part.clone());
        }
        later
    }

    /// All parts of a tenant's index, without those for whole months and for operation sums.
    pub(crate) fn day_parts(&self, tenant: &Tenant) -> impl Iterator<Item = &Run> {
        SeriesKind::RECEIVED.into_iter().flat_map(|kind| self.runs(tenant, Content::Index(kind)))
    }
}

/// Those runs of a list whose periods overlap a range.
pub(crate) fn overlapping(runs: &[Run], range: TimeRange) -> &[Run] {
    if runs.is_empty() || range.is_empty() {
        return &[];
    }
    let first_ms = runs[0].content.period().start(range.from_ms + 1);
    let later = &runs[runs.partition_point(|run| run.start_ms < first_ms)..];
    &later[..later.partition_point(|run| run.start_ms < range.to_ms)]
}

fn range_of(days: &RangeInclusive<Day>) -> TimeRange {
    TimeRange { from_ms: days.start().range().from_ms, to_ms: days.end().range().to_ms }
}
