//! Builds parts of the index from the head, for checkpoints and for statistics.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Group, GroupId, Labels, SeriesId, Tenant};

use crate::family::Day;
use crate::family::dictionary::Definition;
use crate::family::index::{PartKey, SeriesKind};
use crate::index;
use crate::shard::model::catalogue::PartSummary;
use crate::shard::model::head::Head;

/// A part of the index that is to be written.
pub(crate) struct IndexPart {
    pub(crate) summary: PartSummary,
    pub(crate) rows: Vec<Vec<u8>>,
}

/// Groups and series that one day's index does not contain yet.
#[derive(Clone, Debug, Default)]
struct DayEntries {
    groups: Vec<(GroupId, Arc<Group>)>,
    series: Vec<(SeriesId, Labels)>,
    aggregates: Vec<(GroupId, Arc<Group>)>,
}

/// Returns the index parts for all groups and series of a tenant that the head has seen on days
/// whose index does not contain them yet.
pub(crate) fn new_index_parts<'a>(
    tenant: &'a Tenant,
    commit: u64,
    head: &'a Head,
) -> impl Iterator<Item = (PartKey, IndexPart)> + Send + use<'a> {
    let mut days = BTreeMap::<Day, Vec<_>>::new();
    for entry in head.of_tenant(tenant).flat_map(|head_batch| head_batch.pending_index.iter()) {
        days.entry(entry.day).or_default().push(entry);
    }
    days.into_iter().flat_map(move |(day, entries)| {
        let mut of_day = DayEntries::default();
        entries.iter().for_each(|entry| of_day.add(entry.definition()));
        let key = |of| PartKey { tenant: tenant.clone(), of, day, commit };
        let kinds = [SeriesKind::Groups, SeriesKind::Series, SeriesKind::Aggregates];
        let parts = kinds.map(|of| (key(of), of_day.part(of)));
        parts.into_iter().filter(|(_, part)| part.summary.series_refs > 0)
    })
}

impl DayEntries {
    fn add(&mut self, definition: Definition) {
        match definition {
            Definition::Group(id, group) if group.family.is_aggregate() => {
                self.aggregates.push((id, group));
            }
            Definition::Group(id, group) => self.groups.push((id, group)),
            Definition::Series(id, labels) => self.series.push((id, labels)),
        }
    }

    fn part(&self, of: SeriesKind) -> IndexPart {
        match of {
            SeriesKind::Groups => index_groups(&self.groups),
            SeriesKind::Series => index_series(&self.series),
            SeriesKind::Aggregates => index_groups(&self.aggregates),
        }
    }
}

fn index_groups(groups: &[(GroupId, Arc<Group>)]) -> IndexPart {
    let mut names = BTreeMap::new();
    for (field, _) in groups.iter().flat_map(|(_, group)| group.fields()) {
        names.entry(field).or_insert_with(|| field.name());
    }
    let entries = groups
        .iter()
        .map(|(id, group)| (id.0, group.fields().map(|(field, value)| (&*names[&field], value))));
    index_part(index::build(entries))
}

fn index_series(series: &[(SeriesId, Labels)]) -> IndexPart {
    index_part(index::build(series.iter().map(|(id, labels)| (id.0, labels.iter()))))
}

pub(crate) fn index_part(rows: Vec<Vec<u8>>) -> IndexPart {
    IndexPart { summary: PartSummary::of(rows.first().map_or(&[], Vec::as_slice)), rows }
}
