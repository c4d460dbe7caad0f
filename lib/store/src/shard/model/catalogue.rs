//! A catalogue of where a shard has rows. Queries read nothing else, and the writer finds in it
//! what to compact.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use tributary_journal::disk::{self, ColumnFamilyId, Snapshot};
use tributary_model::{Field, Tenant};

use crate::family::blocks::BlockKey;
use crate::family::commit::checkpoint_of;
use crate::family::exemplars::ExemplarKey;
use crate::family::index::{PartKey, SeriesKind};
use crate::family::recent::{Kind, RecentRows};
use crate::family::samples::SampleKey;
use crate::family::{
    self, CutoffsByTenant, DAY, Day, KeyReader, Tier, TimePartition, after_key, after_prefix,
};
use crate::index::Directory;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Catalogue {
    pub(crate) recent_rows: BTreeMap<RecentRows, RecentRunCount>,
    /// Months with blocks, by their start.
    pub(crate) months: BTreeSet<(Tenant, Tier, i64)>,
    pub(crate) months_of_samples: BTreeSet<(Tenant, i64)>,
    pub(crate) days_of_exemplars: BTreeSet<(Tenant, i64)>,
    /// The parts of the label index.
    pub(crate) parts: BTreeMap<PartKey, PartSummary>,
    /// The last checkpoint that removed expired series from the dictionary, or 0 if none has since
    /// the shard was loaded.
    pub(crate) last_expiry: u64,
}

/// What is known of an index part without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PartSummary {
    /// Number of groups or series in it.
    pub(crate) series_refs: u32,
    /// Whether it may have groups of OTLP delta metrics. Every selector searches for them, and most
    /// tenants have none.
    pub(crate) has_otlp_counters: bool,
}

impl PartSummary {
    /// `directory` is the part's first row. If it is damaged, the query that searches the part
    /// reports that.
    pub(crate) fn of(directory: &[u8]) -> Self {
        let Ok(directory) = Directory::decode(directory) else {
            return PartSummary { series_refs: 0, has_otlp_counters: true };
        };
        let is_label = |name: &str| matches!(Field::of_name(name), Some(Field::Label(_)));
        let has_otlp_counters = directory.fields().iter().any(|field| is_label(&field.name));
        PartSummary { series_refs: directory.series_refs(), has_otlp_counters }
    }
}

/// How many rows lie in one set of recent rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentRunCount {
    /// Number of checkpoints that added rows since the rows were last merged.
    pub(crate) commits: u32,
    /// The last of these checkpoints.
    pub(crate) last: u64,
    /// No window in these rows ends later. It is `i64::MAX` for rows from before the last start.
    pub(crate) last_end_ms: i64,
}

impl Catalogue {
    /// Reads the catalogue from a snapshot, with one lookup for each partition instead of a scan of
    /// all rows.
    pub(crate) async fn of(snapshot: &dyn Snapshot) -> disk::Result<Self> {
        let mut catalogue = Catalogue::default();
        visit_prefixes(snapshot, family::RECENT, |key, _| {
            let (recent, _, last) = RecentRows::decode(key)?;
            let prefix = recent.prefix().done();
            // The number of checkpoints is unknown, so assume that the rows need merging.
            let run_count = RecentRunCount {
                commits: u32::MAX,
                last: checkpoint_of(last),
                last_end_ms: i64::MAX,
            };
            catalogue.recent_rows.insert(recent, run_count);
            Some(prefix)
        })
        .await?;
        for family in [family::BLOCKS, family::ROLLUPS] {
            visit_prefixes(snapshot, family, |key, _| {
                let (tenant, mut r) = KeyReader::tenant(key)?;
                let tier = Tier::of_tag(r.u8()?)?;
                let month_ms = r.time()?;
                let prefix = BlockKey::of_month(&tenant, tier, month_ms).done();
                catalogue.months.insert((tenant, tier, month_ms));
                Some(prefix)
            })
            .await?;
        }
        visit_prefixes(snapshot, family::SAMPLES, |key, _| {
            let (tenant, mut r) = KeyReader::tenant(key)?;
            let month_ms = r.time()?;
            let prefix = SampleKey::of_month(&tenant, month_ms).done();
            catalogue.months_of_samples.insert((tenant, month_ms));
            Some(prefix)
        })
        .await?;
        visit_prefixes(snapshot, family::EXEMPLARS, |key, _| {
            let (tenant, mut r) = KeyReader::tenant(key)?;
            let day_ms = r.time()?;
            let prefix = ExemplarKey::of_day(&tenant, day_ms).done();
            catalogue.days_of_exemplars.insert((tenant, day_ms));
            Some(prefix)
        })
        .await?;
        visit_prefixes(snapshot, family::INDEX, |key, value| {
            let part = PartKey::decode(key)?;
            let prefix = part.prefix().done();
            catalogue.parts.insert(part, PartSummary::of(value));
            Some(prefix)
        })
        .await?;
        Ok(catalogue)
    }

    /// Months whose rows have expired in a tier, but still exist.
    pub(crate) fn months_gone<'a>(
        &'a self,
        cutoffs: &'a CutoffsByTenant,
    ) -> impl Iterator<Item = &'a (Tenant, Tier, i64)> {
        self.months.iter().filter(|(tenant, tier, month_ms)| {
            let cutoffs = cutoffs.get(tenant);
            cutoffs.is_some_and(|cutoffs| {
                TimePartition::Month.end(*month_ms) <= cutoffs.gone_ms(*tier)
            })
        })
    }

    pub(crate) fn months_of_samples_gone<'a>(
        &'a self,
        cutoffs: &'a CutoffsByTenant,
    ) -> impl Iterator<Item = &'a (Tenant, i64)> {
        self.months_of_samples.iter().filter(|(tenant, month_ms)| {
            let cutoffs = cutoffs.get(tenant);
            cutoffs.is_some_and(|cutoffs| TimePartition::Month.end(*month_ms) <= cutoffs.samples_ms)
        })
    }

    pub(crate) fn days_of_exemplars_gone<'a>(
        &'a self,
        cutoffs: &'a CutoffsByTenant,
    ) -> impl Iterator<Item = &'a (Tenant, i64)> {
        self.days_of_exemplars.iter().filter(|(tenant, day_ms)| {
            cutoffs.get(tenant).is_some_and(|cutoffs| DAY.end(*day_ms) <= cutoffs.exemplars_ms)
        })
    }

    /// The parts of the label index for a range of days.
    pub(crate) fn parts_of(
        &self,
        tenant: &Tenant,
        of: SeriesKind,
        days: RangeInclusive<Day>,
    ) -> impl Iterator<Item = PartKey> {
        let part = |day: &Day, commit| PartKey { tenant: tenant.clone(), of, day: *day, commit };
        let parts = self.parts.range(part(days.start(), 0)..=part(days.end(), u64::MAX));
        parts.map(|(part, _)| part.clone())
    }

    /// The last checkpoint that wrote a part of the tenant's label index.
    pub(crate) fn last_part_of(&self, tenant: &Tenant) -> u64 {
        let of_tenant = self.parts.keys().filter(|part| part.tenant == *tenant);
        of_tenant.map(|part| part.commit).max().unwrap_or_default()
    }

    /// A catalogue of only those parts of a tenant's label index that were written after checkpoint
    /// `commit`.
    pub(crate) fn index_behind(&self, tenant: &Tenant, commit: u64) -> Self {
        let is_later = |part: &PartKey| part.tenant == *tenant && part.commit > commit;
        let parts = self.parts.iter().filter(|(part, _)| is_later(part));
        Catalogue {
            parts: parts.map(|(part, summary)| (part.clone(), *summary)).collect(),
            last_expiry: self.last_expiry,
            ..Catalogue::default()
        }
    }

    /// A time after which the tenant's raw blocks have no retained windows. A partition moves to
    /// blocks only once a later one has recent rows, so this is the start of the last of those.
    pub(crate) fn blocks_until_ms(&self, tenant: &Tenant) -> i64 {
        let of_tenant = self.recent_rows_before(tenant, i64::MAX);
        let of_deltas = of_tenant.filter(|recent| matches!(recent.kind, Kind::Deltas(_)));
        of_deltas.map(|recent| recent.partition_ms).max().unwrap_or(i64::MAX)
    }

    /// A tenant's recent rows of partitions that begin before `before_ms`.
    pub(crate) fn recent_rows_before(
        &self,
        tenant: &Tenant,
        before_ms: i64,
    ) -> impl Iterator<Item = &RecentRows> {
        let of_tenant = self.recent_rows.keys().filter(move |recent| recent.tenant == *tenant);
        of_tenant.filter(move |recent| recent.partition_ms < before_ms)
    }
}

/// Visits one row of each key prefix. `note` gets the first row and returns its prefix; the search
/// continues after all keys with that prefix. `None` means that the key cannot be read: it is
/// skipped here, and reported by the query that needs it.
async fn visit_prefixes(
    snapshot: &dyn Snapshot,
    family: ColumnFamilyId,
    mut note: impl FnMut(&[u8], &[u8]) -> Option<Vec<u8>>,
) -> disk::Result<()> {
    let mut from = Vec::new();
    loop {
        // Tenant names are UTF-8, so no key begins with 0xff.
        let page = snapshot.page(family, (from, vec![0xff]), 1).await?;
        let Some((key, value)) = page.first() else { return Ok(()) };
        from = match note(key, value) {
            Some(prefix) => after_prefix(&prefix),
            None => after_key(key),
        };
    }
}
