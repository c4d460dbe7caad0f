//! Cardinality statistics of a tenant's groups and series, for a status page. They come from the
//! index of the last day with data, and from the index entries in the head.

use std::collections::BTreeSet;

use bytes::Bytes;
use tributary_model::codec::Reader;
use tributary_model::{Group, GroupId, Labels, SeriesId, Tenant};
use tributary_runtime::off_runtime;
use tributary_time::Timestamp;

use crate::definition::Definition;
use crate::family::{self, Day};
use crate::index::{self, Directory, largest};
use crate::run::{Content, Run, SeriesKind};
use crate::shard::model::index_part::{index_rows, pending_by_day, rows_of_definitions};
use crate::shard::model::view::View;

/// The number of a tenant's groups and series, and their most frequent values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cardinality {
    /// Groups of span metrics, by the names of their [`Field`](tributary_model::Field)s.
    pub groups: Members,
    /// Statistics of one day's series of samples: their number, and the values of each label name.
    pub series: Members,
}

/// Statistics of one day's groups or series.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The start of the day that the statistics describe. `None` if the tenant has no data.
    pub day: Option<Timestamp>,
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
    /// The most frequent values, each with the number of groups or series that have it.
    pub largest: Vec<(String, u64)>,
}

impl View {
    /// Returns the statistics of a tenant, with the `most` most frequent values of each field.
    pub async fn cardinality(
        &self,
        tenant: &Tenant,
        most: usize,
    ) -> tributary_disk::Result<Cardinality> {
        Ok(Cardinality {
            groups: self.statistics(tenant, SeriesKind::Groups, most).await?,
            series: self.statistics(tenant, SeriesKind::Series, most).await?,
        })
    }

    async fn statistics(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        most: usize,
    ) -> tributary_disk::Result<Members> {
        let mut pending = off_runtime(|| pending_by_day(tenant, &self.head));
        pending.retain(|(pending_kind, _), _| *pending_kind == kind);
        let written = self.catalogue.last(tenant, Content::Index(kind)).map(Run::day);
        // Only the last day counts.
        let Some(day) = pending.keys().map(|(_, day)| *day).chain(written).max() else {
            return Ok(Members::default());
        };
        let parts = self.catalogue.index_parts(tenant, kind, &(day..=day));
        let mut values = Vec::<Vec<Bytes>>::new();
        let deleted = self.deleted_on(tenant, kind, day).await?;
        if deleted.is_empty() {
            for part in parts {
                let rows =
                    self.snapshot.scan(part.rows().family(), vec![part.rows().all()]).await?;
                values.push(rows.into_iter().flatten().map(|(_, value)| value).collect());
            }
            let rows = pending.get(&(kind, day)).map(|entries| off_runtime(|| index_rows(entries)));
            values.extend(rows.map(|rows| rows.into_iter().map(Bytes::from).collect()));
        } else {
            let Some(rows) = self.index_without(tenant, kind, day, &deleted).await? else {
                return Ok(Members::default());
            };
            values.push(rows.into_iter().map(Bytes::from).collect());
        }
        // Merge the parts first: a group or series that is in several of them counts once.
        let merge_and_count = || {
            let rows = index::merge(&values)?;
            let directory = Directory::decode(rows.first().map_or(&[], Vec::as_slice))?;
            let fields = directory.fields().iter().map(|field| {
                let wanted = directory.rows_for_field(&field.name);
                let rows = &rows[wanted.start as usize..wanted.end as usize];
                let largest = largest(&directory, &field.name, rows, most)?;
                Ok(FieldValues { name: field.name.clone(), values: field.values.into(), largest })
            });
            let fields = fields.collect::<Result<_, family::Damaged>>()?;
            Ok(Members { day: Some(day.start()), count: directory.series_refs().into(), fields })
        };
        let key = parts.last().map(|part| part.rows().index_row(0)).unwrap_or_default();
        off_runtime(merge_and_count).map_err(|damage| self.damaged(family::RECENT, &key, damage))
    }

    /// Builds the index rows of a day in memory, without the `deleted` groups or series. The stored
    /// index still has them, since a delete does not change it. Returns `None` if nothing remains.
    async fn index_without(
        &self,
        tenant: &Tenant,
        kind: SeriesKind,
        day: Day,
        deleted: &BTreeSet<u128>,
    ) -> tributary_disk::Result<Option<Vec<Vec<u8>>>> {
        let mut kept = Vec::new();
        let visit = &mut |id, encoded: &[u8]| {
            if !deleted.contains(&id) {
                let r = &mut Reader::new(encoded);
                let definition = match kind {
                    SeriesKind::Series => Definition::Series(SeriesId(id), Labels::decode(r)?),
                    _ => Definition::Group(GroupId(id), Group::decode(r)?.into()),
                };
                kept.push((definition, encoded.to_vec()));
            }
            Ok(())
        };
        self.visit_day(tenant, kind, day, visit).await?;
        if kept.is_empty() {
            return Ok(None);
        }
        let definitions =
            kept.iter().map(|(definition, encoded)| (definition.clone(), &encoded[..]));
        Ok(Some(off_runtime(|| rows_of_definitions(definitions))))
    }
}
