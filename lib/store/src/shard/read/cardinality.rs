//! Cardinality statistics of a tenant's groups and series, for a status page. They come from the
//! index of the last day with data, and from the index entries in the head.

use bytes::Bytes;
use tributary_journal::disk;
use tributary_model::{Family, Field, Tenant};
use tributary_proto::off_runtime;

use crate::family::index::{PartKey, SeriesKind};
use crate::family::{self, DAY_MS, all_of};
use crate::index::{self, Directory, largest};
use crate::shard::model::index_part::new_index_parts;
use crate::shard::model::view::View;

/// More metric families than a tenant has on one day.
const MAX_FAMILIES: usize = 256;

/// The number of a tenant's groups and series, and their most frequent values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cardinality {
    /// Groups of span metrics, by the names of their [`Field`]s.
    pub groups: Members,
    /// Series of samples, by their labels.
    pub series: Members,
}

/// Statistics of one day's groups or series.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The start of that day. `None`: the tenant has no data.
    pub day_ms: Option<i64>,
    /// Number of groups or series.
    pub count: u64,
    pub fields: Vec<FieldValues>,
}

/// How many values a field or label has, and the most frequent ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldValues {
    pub name: String,
    /// Number of different values.
    pub values: u64,
    /// The values that most groups or series have, each with their number.
    pub largest: Vec<(String, u64)>,
}

impl View {
    /// Returns the statistics of a tenant, with the `most` most frequent values of each field.
    pub async fn cardinality(&self, tenant: &Tenant, most: usize) -> disk::Result<Cardinality> {
        Ok(Cardinality {
            groups: self.statistics(tenant, SeriesKind::Groups, |_| most).await?,
            series: self.statistics(tenant, SeriesKind::Series, |_| most).await?,
        })
    }

    /// Returns the number of a tenant's groups that have data on the day of `now_ms`, without those
    /// of volatile families. Pods come and go all day, so their groups would leave no room for
    /// others.
    pub async fn groups_today(&self, tenant: &Tenant, now_ms: i64) -> disk::Result<u64> {
        let most = |field: &str| if field == Field::Family.name() { MAX_FAMILIES } else { 0 };
        let Members { day_ms, count, fields } =
            self.statistics(tenant, SeriesKind::Groups, most).await?;
        let families = fields.iter().flat_map(|field| &field.largest);
        let volatile: u64 = families
            .filter(|(key, _)| Family::of_key(key).is_some_and(|family| family.is_volatile()))
            .map(|(_, groups)| groups)
            .sum();
        Ok(if day_ms.is_some_and(|day_ms| now_ms < day_ms + DAY_MS) { count - volatile } else { 0 })
    }

    async fn statistics(
        &self,
        tenant: &Tenant,
        of: SeriesKind,
        most: impl Fn(&str) -> usize + Send + Sync,
    ) -> disk::Result<Members> {
        let is_wanted = |part: &PartKey| (&part.tenant, part.of) == (tenant, of);
        let written = self.catalogue.parts.keys().filter(|part| is_wanted(part));
        let in_head =
            new_index_parts(tenant, u64::MAX, &self.head).filter(|(part, _)| is_wanted(part));
        // Only the last day counts.
        let in_head = Vec::from_iter(off_runtime(|| in_head.last()));
        let all = written.clone().chain(in_head.iter().map(|(part, _)| part));
        let Some(last) = all.max_by_key(|part| part.day) else { return Ok(Members::default()) };
        let of_day = written.filter(|part| part.day == last.day);
        let ranges = of_day.map(|part| all_of(part.prefix().done())).collect();
        let found = self.snapshot.scan(family::INDEX, ranges).await?;
        let found =
            found.into_iter().map(|rows| rows.into_iter().map(|(_, value)| value).collect());
        let in_head = in_head.iter().filter(|(part, _)| part.day == last.day);
        let in_head = in_head.map(|(_, part)| part.rows.iter().cloned().map(Into::into).collect());
        let values: Vec<Vec<Bytes>> = found.chain(in_head).collect();
        // Merge the parts first: a group or series that is in several of them counts once.
        let read = || {
            let rows = index::merge(&values)?;
            let directory = Directory::decode(rows.first().map_or(&[], Vec::as_slice))?;
            let fields = directory.fields().iter().map(|field| {
                let wanted = directory.rows_of(&field.name);
                let rows = &rows[wanted.start as usize..wanted.end as usize];
                let largest = largest(&directory, &field.name, rows, most(&field.name))?;
                Ok(FieldValues { name: field.name.clone(), values: field.values.into(), largest })
            });
            let fields = fields.collect::<Result<_, family::Damaged>>()?;
            let day_ms = Some(i64::from(last.day.0) * DAY_MS);
            Ok(Members { day_ms, count: directory.series_refs().into(), fields })
        };
        off_runtime(read).map_err(|damage| self.damaged(family::INDEX, &last.row(0), damage))
    }
}
