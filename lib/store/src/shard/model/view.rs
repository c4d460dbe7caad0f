//! Snapshot isolation: a consistent view of a shard. Entries that are applied later, checkpoints
//! and compaction do not change it.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use tributary_disk::{ColumnFamilyId, DiskError, ErrorKind, KeyRange, KeyValue, Snapshot};
use tributary_model::{GroupId, Layout, LayoutId, Tenant};
use tributary_proto::link::EdgeProducers;
use tributary_proto::{EdgeId, ProducerMessage, Seq, ShardId};
use tributary_selection::{ReadCounters, ReadCounts};
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::Xxh3Default;

use crate::definition::SeriesRef;
use crate::delete::TimeRange;
use crate::family::{CutoffsByTenant, Damaged, Day, RetentionCutoffs, TimePartition};
use crate::late_periods::LatePeriodsByTenant;
use crate::run::Slice;
use crate::shard::model::catalogue::Catalogue;
use crate::shard::model::contents::Contents;
use crate::shard::model::damage::Damage;
use crate::shard::model::entries::{EntryReader, FoundEntry};
use crate::shard::model::head::Head;
use crate::shard::model::index_cache::IndexCache;
use crate::shard::model::ingested_samples::{IngestedSamples, months_from};
use crate::shard::model::layouts::Layouts;
use crate::shard::model::producers::{Completeness, Producers};
use crate::shard::model::tombstones::TombstoneSet;

/// A snapshot of a shard at one point of its log, together with the memory budget and the counters
/// of its reader. Every query takes a view of each shard, so a clone shares the data.
#[derive(Clone)]
pub struct View {
    data: Arc<ViewData>,
    budget: Option<ReadBudget>,
    counters: Option<Arc<ReadCounters>>,
}

/// The state of a shard at one point of its log.
#[derive(Clone)]
pub struct ViewData {
    /// The database, as the last checkpoint or compaction left it.
    pub(crate) snapshot: Arc<dyn Snapshot>,
    /// The runs in the snapshot.
    pub(crate) catalogue: Arc<Catalogue>,
    pub(crate) index_cache: Arc<IndexCache>,
    pub(crate) contents: Arc<Contents>,
    /// Data that is not in the snapshot yet.
    pub(crate) head: Head,
    pub(crate) layouts: Arc<Layouts>,
    /// When a batch with each layout was last received.
    pub(crate) layouts_last_used: Arc<BTreeMap<(Tenant, LayoutId), Timestamp>>,
    pub(crate) cutoffs: Arc<CutoffsByTenant>,
    pub(crate) deletes: Arc<TombstoneSet>,
    pub(crate) producers: Arc<Producers>,
    pub(crate) ingested: IngestedSamples,
    pub(crate) late_periods: LatePeriodsByTenant,
    /// Number of log entries applied so far.
    pub(crate) applied: u64,
    pub(crate) shard: ShardId,
    /// The number of all shards.
    pub(crate) shards: u16,
    /// The folder of the shard's database.
    pub(crate) dir: Arc<str>,
    pub(crate) damage: Damage,
}

/// A callback that enforces the memory limit of a query. It gets the number of bytes whenever a
/// read has loaded labels or samples. If it returns an error, the read ends with that reason.
pub type ReadBudget = Arc<dyn Fn(usize) -> Result<(), String> + Send + Sync>;

impl Deref for View {
    type Target = ViewData;

    fn deref(&self) -> &ViewData {
        &self.data
    }
}

impl View {
    pub(crate) fn new(data: ViewData) -> Self {
        View { data: Arc::new(data), budget: None, counters: None }
    }

    /// Returns the data for a change. It is copied first if another view shares it.
    pub(crate) fn data_mut(&mut self) -> &mut ViewData {
        Arc::make_mut(&mut self.data)
    }

    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// Limits the memory of this view's reads. Beyond the budget they fail with
    /// [`ErrorKind::OverBudget`].
    pub fn set_budget(&mut self, budget: ReadBudget) {
        self.budget = Some(budget);
    }

    pub(crate) fn charge(&self, bytes: usize) -> tributary_disk::Result<()> {
        let Some(budget) = &self.budget else { return Ok(()) };
        budget(bytes)
            .map_err(|reason| DiskError::new(ErrorKind::OverBudget, &*self.dir, "reading", reason))
    }

    /// Lets this view's reads add what they load and decode to `counters`.
    pub fn set_counters(&mut self, counters: Arc<ReadCounters>) {
        self.counters = Some(counters);
    }

    pub(crate) fn count(&self, counts: ReadCounts) {
        if let Some(counters) = &self.counters {
            counters.add(counts);
        }
    }

    /// Reads the rows of each range, and counts them. Without ranges, it does not call the
    /// database.
    pub(crate) async fn scan(
        &self,
        family: ColumnFamilyId,
        ranges: Vec<KeyRange>,
    ) -> tributary_disk::Result<Vec<Vec<KeyValue>>> {
        if ranges.is_empty() {
            return Ok(Vec::new());
        }
        let found = self.snapshot.scan(family, ranges).await?;
        let mut counts = ReadCounts::default();
        for (key, value) in found.iter().flatten() {
            counts.rows += 1;
            counts.bytes += (key.len() + value.len()) as u64;
        }
        self.count(counts);
        Ok(found)
    }

    pub(crate) fn entry_reader(&self) -> EntryReader<'_> {
        EntryReader { snapshot: &*self.snapshot, dir: &self.dir }
    }

    /// Finds entries as [`EntryReader::find`] does, counts their chunks, and notes damage.
    pub(crate) async fn find_entries(
        &self,
        slices: &[Slice<'_>],
        ids: &[u128],
    ) -> tributary_disk::Result<Vec<FoundEntry>> {
        let mut counts = ReadCounts::default();
        let found = self.entry_reader().find(slices, ids, &mut counts).await;
        self.count(counts);
        found.map_err(|error| self.damage.note(error))
    }

    /// The number of log entries that the shard had applied.
    pub fn entries(&self) -> u64 {
        self.applied
    }

    pub fn completeness(&self) -> Completeness {
        self.producers.completeness()
    }

    /// The producers of one edge. The result has no timeline, which the store does not know.
    pub fn producers_of(&self, edge: EdgeId) -> EdgeProducers {
        self.producers.for_edge(edge)
    }

    /// Returns a `Close` message for each live producer, for a caller that knows that none of them
    /// will send any more data.
    pub fn close_messages(&self) -> Vec<ProducerMessage> {
        let live = self.producers.iter().filter(|(_, state)| !state.closed);
        live.map(|(producer, _)| ProducerMessage::Close { producer: *producer, after: Seq(0) })
            .collect()
    }

    /// The times before which the tenant's data has expired.
    pub fn cutoffs(&self, tenant: &Tenant) -> RetentionCutoffs {
        self.cutoffs.get(tenant).copied().unwrap_or_default()
    }

    /// Whether the tenant's cutoffs have already reached `cutoffs`, so that setting these would
    /// change nothing.
    pub fn has_cutoffs(&self, tenant: &Tenant, cutoffs: RetentionCutoffs) -> bool {
        self.cutoffs(tenant).moved(cutoffs) == self.cutoffs(tenant)
    }

    /// Whether a delete affects the group, so that it may have no visible data left.
    pub fn has_deleted(&self, tenant: &Tenant, group: GroupId) -> bool {
        self.deletes.for_series(tenant, SeriesRef::Group(group)).ranges().next().is_some()
    }

    /// All layouts that the tenant's groups have ever used.
    pub fn layouts(&self, tenant: &Tenant) -> impl Iterator<Item = (LayoutId, &Arc<Layout>)> {
        let tenant_range = (tenant.clone(), LayoutId(0))..=(tenant.clone(), LayoutId(u64::MAX));
        self.layouts.range(tenant_range).map(|((_, id), layout)| (*id, layout))
    }

    /// All layouts of the tenant, each with the time at which a batch with it was last received.
    pub fn layouts_with_last_use(
        &self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = (Timestamp, &Arc<Layout>)> {
        self.layouts(tenant).map(move |(id, layout)| {
            let last_used = self.layouts_last_used.get(&(tenant.clone(), id)).copied();
            (last_used.unwrap_or(Timestamp::MIN), layout)
        })
    }

    /// A hash of the last batch of each live producer and of the cutoffs. Replicas that have
    /// applied the same number of entries have diverged if it differs. It reads nothing from the
    /// disk.
    pub fn state_digest(&self) -> u64 {
        let mut hash = Xxh3Default::new();
        // The live producers come first.
        for (producer, state) in self.producers.iter().take_while(|(_, state)| !state.closed) {
            hash.update(&producer.to_bytes());
            hash.update(&state.last.0.to_le_bytes());
            hash.update(&state.digests.back().map_or(0, |digest| digest.0).to_le_bytes());
        }
        for (tenant, cutoffs) in &*self.cutoffs {
            hash.update(tenant.as_str().as_bytes());
            hash.update(&cutoffs.value());
        }
        hash.digest()
    }

    /// The end of the last day with data of any tenant. Only days before that of `time` count.
    pub fn latest_before(&self, time: Timestamp) -> Option<Timestamp> {
        let parts = self.catalogue.tenants().flat_map(|tenant| self.catalogue.day_parts(tenant));
        let written = parts.map(|part| part.day());
        let head_batches =
            self.head.tenants().into_iter().flat_map(|tenant| self.head.for_tenant(tenant));
        let in_head = head_batches
            .flat_map(|tenant_batch| tenant_batch.pending_index.iter().map(|entry| entry.day));
        let before = written.chain(in_head).filter(|day| *day < Day::containing(time));
        before.max().map(|day| day.start() + Millis::DAY)
    }

    /// The number of samples that were ingested for a tenant, in the months that are still
    /// retained. Each window of a group counts as the samples that Prometheus would store for it:
    /// its buckets, sum and count.
    pub fn samples_ingested(&self, tenant: &Tenant) -> u64 {
        let first_month = self.cutoffs(tenant).first_month();
        self.ingested.range(months_from(tenant, first_month)).map(|(_, samples)| samples).sum()
    }

    /// The retained months in which the tenant has data, each with a revision that changes whenever
    /// data of that month arrives or is deleted: the number of its samples, and the log entry of
    /// its last delete. Both are the same on all replicas.
    pub fn month_revisions(&self, tenant: &Tenant) -> Vec<(TimeRange, (u64, u64))> {
        let months = self.ingested.range(months_from(tenant, self.cutoffs(tenant).first_month()));
        let revisions = months.map(|(&(_, from), &samples)| {
            let to = TimePartition::Month.end(from);
            let deletes = self.deletes.iter().filter(|tombstone| {
                let range = tombstone.delete.range;
                !tombstone.is_expired_series
                    && tombstone.delete.tenant == *tenant
                    && range.from < to
                    && from < range.to
            });
            let last_delete = deletes.map(|tombstone| tombstone.at).max().unwrap_or(0);
            (TimeRange { from, to }, (samples, last_delete))
        });
        revisions.collect()
    }

    /// Whether the tenant had data in a month that has expired. Otherwise all its groups and series
    /// have retained data.
    pub(crate) fn has_expired_months(&self, tenant: &Tenant) -> bool {
        let first = self.ingested.range(months_from(tenant, Timestamp::MIN)).next();
        first.is_some_and(|((_, month), _)| *month < self.cutoffs(tenant).first_month())
    }

    /// All tenants with data in this shard.
    pub fn tenants(&self) -> Vec<Tenant> {
        let mut tenants: Vec<_> = self.layouts.keys().map(|(tenant, _)| tenant.clone()).collect();
        tenants.extend(self.catalogue.tenants().cloned());
        tenants.extend(self.head.tenants().into_iter().cloned());
        tenants.sort_unstable();
        tenants.dedup();
        tenants
    }

    pub(crate) fn damaged(&self, family: ColumnFamilyId, key: &[u8], damage: Damaged) -> DiskError {
        self.damage.note(self.entry_reader().damaged(family, key, damage))
    }

    pub(crate) fn damaged_entry(&self, slice: Slice<'_>, id: u128, damage: Damaged) -> DiskError {
        self.damage.note(self.entry_reader().damaged_entry(slice, id, damage))
    }
}
