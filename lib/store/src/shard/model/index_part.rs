//! Builds parts of the index from the head, for checkpoints and for statistics.

use std::collections::BTreeMap;

use tributary_model::Tenant;

use crate::definition::{Definition, SeriesRef};
use crate::family::Day;
use crate::index;
use crate::run::SeriesKind;
use crate::shard::model::head::{Head, IndexEntry};

/// The groups and series of a tenant that the head has seen on days whose index does not contain
/// them yet.
pub(crate) fn pending_by_day<'a>(
    tenant: &'a Tenant,
    head: &'a Head,
) -> BTreeMap<(SeriesKind, Day), Vec<IndexEntry<'a>>> {
    let mut days = BTreeMap::<_, Vec<_>>::new();
    for entry in head.for_tenant(tenant).flat_map(|head_batch| head_batch.pending_index.iter()) {
        let kind = match entry.series_ref {
            SeriesRef::Group(id) => SeriesKind::for_group(id),
            SeriesRef::Series(_) => SeriesKind::Series,
        };
        days.entry((kind, entry.day)).or_default().push(entry);
    }
    days
}

/// Returns the rows of an index part for entries of one kind.
pub(crate) fn index_rows(entries: &[IndexEntry<'_>]) -> Vec<Vec<u8>> {
    rows_of_definitions(entries.iter().map(|entry| (entry.definition(), entry.definition)))
}

/// Returns the rows of an index part for definitions of one kind, each with its encoding.
pub(crate) fn rows_of_definitions<'a>(
    definitions: impl Iterator<Item = (Definition, &'a [u8])>,
) -> Vec<Vec<u8>> {
    let mut groups = Vec::new();
    let mut series = Vec::new();
    for (definition, encoded) in definitions {
        match definition {
            Definition::Group(id, group) => groups.push((id.0, encoded, group)),
            Definition::Series(id, labels) => series.push((id.0, encoded, labels)),
        }
    }
    if groups.is_empty() {
        return index::build(series.iter().map(|(id, bytes, labels)| (*id, *bytes, labels.iter())));
    }
    let mut names = BTreeMap::new();
    for (field, _) in groups.iter().flat_map(|(.., group)| group.fields()) {
        names.entry(field).or_insert_with(|| field.name());
    }
    index::build(groups.iter().map(|(id, bytes, group)| {
        (*id, *bytes, group.fields().map(|(field, value)| (&*names[&field], value)))
    }))
}
