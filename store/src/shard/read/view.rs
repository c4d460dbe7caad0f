//! A consistent view of a shard. Entries that are applied later, checkpoints and compaction do not change it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_journal::disk::{self, DiskError, ErrorKind, FamilyId, KeyRange, Snapshot};
use tributary_proto::{ProducerMessage, ShardId};
use tributary_spanmetrics::codec::hex;
use tributary_spanmetrics::{Group, GroupId, Labels, Layout, LayoutId, SeriesId, Tenant};

use crate::family::dictionary::{Definition, SeriesRef};
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::{self, Points, SampleKey};
use crate::family::{
    self, DAY_MS, Damaged, Day, KeyWriter, OF_SAMPLES, RetentionCutoffs, TimePartition, after_key,
    all_of,
};
use crate::shard::apply::deletes::{SeriesTombstones, TombstoneSet, WriteVersion};
use crate::shard::apply::head::Head;
use crate::shard::apply::producers::{Completeness, Producers};
use crate::shard::apply::taken::IngestedSamples;
use crate::shard::damage::Damage;
use crate::shard::read::presence::DataPresence;
use crate::shard::storage::catalogue::Catalogue;

pub(crate) type CutoffsByTenant = BTreeMap<Tenant, RetentionCutoffs>;
pub(crate) type Layouts = BTreeMap<(Tenant, LayoutId), Arc<Layout>>;

/// The state of a shard at one point of its log.
#[derive(Clone)]
pub struct View {
    /// The database, as the last checkpoint or compaction left it.
    pub(crate) snapshot: Arc<dyn Snapshot>,
    /// The partitions, months and days for which the snapshot has rows.
    pub(crate) catalogue: Arc<Catalogue>,
    /// Data that is not in the snapshot yet.
    pub(crate) head: Head,
    pub(crate) layouts: Arc<Layouts>,
    pub(crate) cutoffs: Arc<CutoffsByTenant>,
    pub(crate) deletes: Arc<TombstoneSet>,
    pub(crate) producers: Arc<Producers>,
    pub(crate) taken: Arc<IngestedSamples>,
    /// Number of log entries applied so far.
    pub(crate) applied: u64,
    pub(crate) shard: ShardId,
    /// The folder of the shard's database.
    pub(crate) dir: Arc<str>,
    pub(crate) damage: Damage,
}

/// Number of dictionary rows that are read together.
const PAGE_ROWS: usize = 4096;
/// Number of groups and series that one step of the search for expired ones checks.
const EXPIRY_PAGE_ROWS: usize = 1024;

/// The range of a tenant's months in [`IngestedSamples`], from `from_ms` on.
fn months_from(tenant: &Tenant, from_ms: i64) -> std::ops::RangeInclusive<(Tenant, i64)> {
    (tenant.clone(), from_ms)..=(tenant.clone(), i64::MAX)
}

impl View {
    pub fn shard(&self) -> ShardId {
        self.shard
    }

    /// The number of log entries that the shard had applied.
    pub fn entries(&self) -> u64 {
        self.applied
    }

    pub fn completeness(&self) -> Completeness {
        self.producers.completeness()
    }

    /// Returns a `Close` message for each live producer, for a caller that knows that none of them will send any more
    /// data.
    pub fn close_messages(&self) -> Vec<ProducerMessage> {
        let live = self.producers.iter().filter(|(_, state)| !state.closed);
        live.map(|(producer, _)| ProducerMessage::Close { producer: *producer }).collect()
    }

    /// The times before which the tenant's data has expired.
    pub fn cutoffs(&self, tenant: &Tenant) -> RetentionCutoffs {
        self.cutoffs.get(tenant).copied().unwrap_or_default()
    }

    /// Whether a delete affects the group, so that it may have no visible data left.
    pub fn has_deleted(&self, tenant: &Tenant, group: GroupId) -> bool {
        self.deletes.of(tenant, SeriesRef::Group(group)).ranges().next().is_some()
    }

    /// All layouts that the tenant's groups have ever used.
    pub fn layouts(&self, tenant: &Tenant) -> impl Iterator<Item = (LayoutId, &Arc<Layout>)> {
        let of_tenant = (tenant.clone(), LayoutId(0))..=(tenant.clone(), LayoutId(u64::MAX));
        self.layouts.range(of_tenant).map(|((_, id), layout)| (*id, layout))
    }

    /// The end of the last day with data of any tenant. Only days before that of `time_ms` count.
    pub fn latest_before(&self, time_ms: i64) -> Option<i64> {
        let written = self.catalogue.parts.keys().map(|part| part.day);
        let head_batches =
            self.head.tenants().into_iter().flat_map(|tenant| self.head.of_tenant(tenant));
        let in_head =
            head_batches.flat_map(|of_tenant| of_tenant.noted.iter().map(|entry| entry.day));
        let before = written.chain(in_head).filter(|day| *day < Day::of(time_ms));
        before.max().map(|day| (i64::from(day.0) + 1) * DAY_MS)
    }

    /// The number of samples that were ingested for a tenant, in the months that are still retained. Each window of a
    /// group counts as the samples that Prometheus would store for it: its buckets, sum and count.
    pub fn samples_ingested(&self, tenant: &Tenant) -> u64 {
        let first_ms = self.cutoffs(tenant).month_ms();
        self.taken.range(months_from(tenant, first_ms)).map(|(_, samples)| samples).sum()
    }

    /// Whether the tenant had data in a month that has expired. Otherwise all its groups and series have retained data.
    pub(crate) fn has_expired_months(&self, tenant: &Tenant) -> bool {
        let first = self.taken.range(months_from(tenant, i64::MIN)).next();
        first.is_some_and(|((_, month_ms), _)| *month_ms < self.cutoffs(tenant).month_ms())
    }

    /// Reads one page of the dictionary, from the key `from` on. Returns the groups and series in it that have no
    /// retained data, and the key at which the next page begins; `None` at the end.
    pub(crate) async fn gone(
        &self,
        tenant: &Tenant,
        from: Vec<u8>,
    ) -> disk::Result<(Vec<SeriesRef>, Option<Vec<u8>>)> {
        let (first, to) = all_of(Definition::of_tenant(tenant).done());
        let page =
            self.snapshot.page(family::DICTIONARY, (from.max(first), to), EXPIRY_PAGE_ROWS).await?;
        let series_refs = page.iter().filter_map(|(key, _)| SeriesRef::of_key(key)).collect();
        let expired = self.without_data(tenant, series_refs).await?;
        Ok((expired, page.last().map(|(last, _)| after_key(last))))
    }

    /// Returns those of `series_refs` that have no retained data.
    pub(crate) async fn without_data(
        &self,
        tenant: &Tenant,
        series_refs: Vec<SeriesRef>,
    ) -> disk::Result<Vec<SeriesRef>> {
        let presence = DataPresence::new(&*self.snapshot, &self.catalogue, &self.head);
        presence.without_data(tenant, self.cutoffs(tenant), series_refs).await
    }

    /// The approximate size of a tenant's rows, in bytes.
    pub async fn bytes(&self, tenant: &Tenant) -> disk::Result<u64> {
        let mut bytes = 0;
        for family in family::COMMIT + 1..family::NAMES.len() {
            let all = all_of(KeyWriter::tenant(tenant).done());
            bytes += self.snapshot.bytes(family, all).await?;
        }
        Ok(bytes)
    }

    /// All tenants with data in this shard.
    pub fn tenants(&self) -> Vec<Tenant> {
        let mut tenants: Vec<_> = self.layouts.keys().map(|(tenant, _)| tenant.clone()).collect();
        tenants.extend(self.catalogue.months_of_samples.iter().map(|(tenant, _)| tenant.clone()));
        tenants.extend(self.catalogue.recent_rows.keys().map(|recent| recent.tenant.clone()));
        tenants.extend(self.head.tenants().into_iter().cloned());
        tenants.sort_unstable();
        tenants.dedup();
        tenants
    }

    /// Returns all groups of a tenant.
    pub async fn groups(&self, tenant: &Tenant) -> disk::Result<BTreeMap<GroupId, Group>> {
        let mut groups = BTreeMap::new();
        self.definitions(tenant, |definition| {
            if let Definition::Group(id, group) = definition {
                groups.insert(id, group);
            }
        })
        .await?;
        Ok(groups)
    }

    /// Returns all series of samples of a tenant.
    pub async fn series(&self, tenant: &Tenant) -> disk::Result<BTreeMap<SeriesId, Labels>> {
        let mut series = BTreeMap::new();
        self.definitions(tenant, |definition| {
            if let Definition::Series(id, labels) = definition {
                series.insert(id, labels);
            }
        })
        .await?;
        Ok(series)
    }

    /// Calls `take` with the definition of each group and series of a tenant, of some more than once.
    pub(crate) async fn definitions(
        &self,
        tenant: &Tenant,
        mut take: impl FnMut(Definition),
    ) -> disk::Result<()> {
        let (mut from, to) = all_of(Definition::of_tenant(tenant).done());
        loop {
            let page =
                self.snapshot.page(family::DICTIONARY, (from, to.clone()), PAGE_ROWS).await?;
            let Some((last, _)) = page.last() else { break };
            from = after_key(last);
            for (key, value) in &page {
                let (_, definition) = Definition::decode(key, value)
                    .map_err(|damage| self.damaged(family::DICTIONARY, key, damage))?;
                take(definition);
            }
        }
        for entry in self.head.of_tenant(tenant).flat_map(|of_tenant| of_tenant.noted.iter()) {
            take(entry.definition());
        }
        Ok(())
    }

    /// Returns the samples of each series, in the order of `series`, with `from_ms < time <= to_ms`.
    pub async fn samples(
        &self,
        tenant: &Tenant,
        series: &[SeriesId],
        from_ms: i64,
        to_ms: i64,
    ) -> disk::Result<Vec<Points>> {
        let mut histories = vec![Points::new(); series.len()];
        let tombstones = series.iter().map(|id| self.deletes.of(tenant, SeriesRef::Series(*id)));
        let tombstones: Vec<_> = tombstones.collect();
        let from_ms = from_ms.max(self.cutoffs(tenant).raw_ms);
        if from_ms >= to_ms {
            return Ok(histories);
        }
        let first = OF_SAMPLES.start(from_ms.saturating_add(1));
        let months = self.catalogue.months_of_samples.iter().filter(|(of, month_ms)| {
            of == tenant && *month_ms < to_ms && TimePartition::Month.end(*month_ms) > from_ms
        });
        for (_, month_ms) in months {
            let of_series = |id: SeriesId| SampleKey::of_month(tenant, *month_ms).u128(id.0);
            let inside = series
                .iter()
                .map(|id| (of_series(*id).time(first).done(), of_series(*id).time(to_ms).done()));
            self.add_samples(family::SAMPLES, inside.collect(), &tombstones, &mut histories)
                .await?;
        }
        let all_recent = self.catalogue.recent_rows_before(tenant, to_ms);
        let is_wanted =
            |recent: &&RecentRows| recent.kind == Kind::Samples && recent.partition_ms >= first;
        for recent in all_recent.filter(is_wanted) {
            let rows = series.iter().map(|id| all_of(recent.of_series_ref(id.0).done()));
            self.add_samples(family::RECENT, rows.collect(), &tombstones, &mut histories).await?;
        }
        for ((history, id), tombstones) in histories.iter_mut().zip(series).zip(&tombstones) {
            for (entry, head_batch) in self.head.by_entry(tenant) {
                let Some(mut later) = head_batch.samples.get(id).cloned() else { continue };
                tombstones.hide_points(WriteVersion::Entry(entry), &mut later);
                samples::add_later(history, later);
            }
            *history = history.split_off(&from_ms.saturating_add(1));
            history.split_off(&to_ms.saturating_add(1));
        }
        Ok(histories)
    }

    async fn add_samples(
        &self,
        family: FamilyId,
        ranges: Vec<KeyRange>,
        tombstones: &[SeriesTombstones<'_>],
        histories: &mut [Points],
    ) -> disk::Result<()> {
        let scanned = self.snapshot.scan(family, ranges).await?;
        for ((history, tombstones), rows) in histories.iter_mut().zip(tombstones).zip(&scanned) {
            for (key, value) in rows {
                let mut later =
                    samples::decode(value).map_err(|damage| self.damaged(family, key, damage))?;
                tombstones.hide_points(WriteVersion::in_row(key), &mut later);
                samples::add_later(history, later);
            }
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, family: FamilyId, key: &[u8], damage: Damaged) -> DiskError {
        self.damage.note(damaged_row(&self.dir, family, key, damage))
    }
}

pub(crate) fn damaged_row(dir: &str, family: FamilyId, key: &[u8], damage: Damaged) -> DiskError {
    let name = family::NAMES[family];
    let reason = format!("row {}: {damage}", hex(key));
    DiskError::new(ErrorKind::Corrupt, format!("{dir}/{name}"), "reading", reason)
}
