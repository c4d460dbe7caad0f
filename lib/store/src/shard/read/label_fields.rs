//! Lists the dimensions and the external labels that a tenant's groups have.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use tributary_model::{Field, Tenant};

use super::find::PARTS_PER_READ;
use crate::delete::TimeRange;
use crate::family::Day;
use crate::run::{Content, Run, SeriesKind};
use crate::shard::model::index_cache::KnownFields;
use crate::shard::model::view::View;

impl View {
    /// Returns the attribute names of the dimensions that the tenant's groups have on the days of
    /// the range. The result may also include names that no group in the range has.
    pub async fn dimensions(
        &self,
        tenant: &Tenant,
        range: TimeRange,
    ) -> tributary_disk::Result<BTreeSet<String>> {
        let Some(days) = self.retained_days(tenant, SeriesKind::Groups, range) else {
            return Ok(BTreeSet::new());
        };
        let mut fields = BTreeSet::new();
        self.add_fields_of_head(tenant, &days, &mut fields);
        let parts: Vec<_> =
            self.catalogue.index_parts(tenant, SeriesKind::Groups, &days).iter().collect();
        self.add_fields_of_parts(&parts, &mut fields).await?;
        let dimensions = fields.iter().filter_map(|field| match Field::from_name(field) {
            Some(Field::Dimension(name)) => Some(name.to_owned()),
            _ => None,
        });
        Ok(dimensions.collect())
    }

    /// Returns the [names](Field::name) of the dimensions and the external labels that the tenant's
    /// groups have on any day. The result may also include names that no group has any more. Only
    /// the first call reads the whole index.
    pub async fn label_fields(&self, tenant: &Tenant) -> tributary_disk::Result<BTreeSet<String>> {
        let KnownFields { mut names, checkpoint } = self.index_cache.fields(tenant);
        let parts = self.catalogue.runs(tenant, Content::Index(SeriesKind::Groups)).iter();
        let new_parts: Vec<_> = parts.filter(|part| part.last_checkpoint > checkpoint).collect();
        if let Some(checkpoint) = new_parts.iter().map(|part| part.last_checkpoint).max() {
            self.add_fields_of_parts(&new_parts, &mut names).await?;
            self.index_cache.keep_fields(tenant, KnownFields { names: names.clone(), checkpoint });
        }
        self.add_fields_of_head(tenant, &(Day(i32::MIN)..=Day(i32::MAX)), &mut names);
        Ok(names)
    }

    fn add_fields_of_head(
        &self,
        tenant: &Tenant,
        days: &RangeInclusive<Day>,
        names: &mut BTreeSet<String>,
    ) {
        let pending = self.head.for_tenant(tenant).map(|batch| &batch.pending_index);
        for index in pending.filter(|index| index.has_groups_on(days)) {
            for name in index.label_fields() {
                add(name, names);
            }
        }
    }

    async fn add_fields_of_parts(
        &self,
        parts: &[&Run],
        names: &mut BTreeSet<String>,
    ) -> tributary_disk::Result<()> {
        for parts in parts.chunks(PARTS_PER_READ) {
            for directory in self.directories(parts).await? {
                for field in directory.fields() {
                    add(&field.name, names);
                }
            }
        }
        self.charge(names.iter().map(String::len).sum())
    }
}

fn add(name: &str, names: &mut BTreeSet<String>) {
    let is_wanted =
        matches!(Field::from_name(name), Some(Field::Dimension(_) | Field::External(_)));
    if is_wanted && !names.contains(name) {
        names.insert(name.to_owned());
    }
}
