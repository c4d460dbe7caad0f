//! Reads the dictionary: all groups and series of a tenant, some by their ids, or those that have
//! no retained data.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_journal::disk;
use tributary_model::{Family, Group, GroupId, Labels, SeriesId, Tenant};

use super::find::groups_of;
use crate::family::dictionary::{Definition, SeriesRef};
use crate::family::index::SeriesKind;
use crate::family::{self, after_key, all_of};
use crate::shard::model::presence::DataPresence;
use crate::shard::model::view::View;

/// Number of dictionary rows that are read together.
const PAGE_ROWS: usize = 4096;

/// Number of groups and series that one step of the search for expired ones checks.
const EXPIRY_PAGE_ROWS: usize = 1024;

impl View {
    /// Returns all groups of a tenant.
    pub async fn groups(&self, tenant: &Tenant) -> disk::Result<BTreeMap<GroupId, Group>> {
        let mut groups = BTreeMap::new();
        self.definitions(tenant, |definition| {
            if let Definition::Group(id, group) = definition {
                groups.insert(id, Arc::unwrap_or_clone(group));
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

    /// Returns those of these ids that belong to counters of OTLP's delta metrics, however long ago
    /// they had data. `ids` must be sorted.
    pub async fn otlp_counters(
        &self,
        tenant: &Tenant,
        ids: &[GroupId],
    ) -> disk::Result<Vec<(GroupId, Labels)>> {
        let numbers = Vec::from_iter(ids.iter().map(|id| id.0));
        let mut found = self.read_definitions(tenant, SeriesKind::Groups, &numbers).await?;
        let of_otlp = GroupId::range_of(tenant, &Family::Otlp, None);
        for head_batch in self.head.of_tenant(tenant) {
            let entries = head_batch.pending_index.groups_among(&of_otlp);
            let wanted =
                entries.filter(|entry| numbers.binary_search(&entry.series_ref.id()).is_ok());
            found.extend(wanted.map(|entry| entry.definition()));
        }
        let counters =
            groups_of(found).into_iter().filter(|(_, group)| group.family == Family::Otlp);
        Ok(counters.map(|(id, group)| (id, group.dimensions.clone())).collect())
    }

    /// Calls `take` with the definition of each group and series of a tenant, of some more than
    /// once.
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
        for entry in
            self.head.of_tenant(tenant).flat_map(|of_tenant| of_tenant.pending_index.iter())
        {
            take(entry.definition());
        }
        Ok(())
    }

    /// Reads one page of the dictionary, from the key `from` on. Returns the groups and series in
    /// it that have no retained data, and the key at which the next page begins; `None` at the end.
    pub(crate) async fn expired_page(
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
}
