//! Finds out which groups have data, whenever they had it.

use tributary_model::{GroupId, Tenant};

use crate::definition::SeriesRef;
use crate::run::{Content, Run, Slice};
use crate::shard::model::view::View;

/// The number of chunks that one step of the search for expired groups reads of each slice.
const EXPIRY_PAGE_CHUNKS: usize = 8;

impl View {
    /// Returns for each group whether it has deltas, which may have expired or been deleted.
    pub async fn have_deltas(
        &self,
        tenant: &Tenant,
        ids: &[GroupId],
    ) -> tributary_disk::Result<Vec<bool>> {
        self.have_data(tenant, ids, |run| matches!(run.content, Content::Deltas { .. })).await
    }

    /// Returns those groups that have no retained data.
    pub(crate) async fn without_data(
        &self,
        tenant: &Tenant,
        ids: &[GroupId],
    ) -> tributary_disk::Result<Vec<GroupId>> {
        let cutoffs = self.cutoffs(tenant);
        let first_month = cutoffs.first_month();
        let is_retained = |run: &Run| match run.content {
            Content::Deltas { .. } => run.start >= first_month,
            Content::Exemplars => !run.is_expired(cutoffs),
            _ => false,
        };
        let have_data = self.have_data(tenant, ids, is_retained).await?;
        Ok(ids.iter().zip(have_data).filter(|(_, has_data)| !has_data).map(|(id, _)| *id).collect())
    }

    /// Does one step of the search for groups to expire: reads a page of the groups that had data
    /// in expired months, starting at `first_id`. Returns those that have no retained data, and the
    /// id with which the next page begins; `None` at the end.
    pub(crate) async fn expired_page(
        &self,
        tenant: &Tenant,
        first_id: u128,
    ) -> tributary_disk::Result<(Vec<GroupId>, Option<u128>)> {
        let first_month = self.cutoffs(tenant).first_month();
        let is_expired =
            |run: &&Run| matches!(run.content, Content::Deltas { .. }) && run.start < first_month;
        let runs = self.catalogue.group_runs(tenant).flatten().filter(is_expired);
        let slices: Vec<_> = runs.flat_map(Slice::coarsest).collect();
        let page = self.entry_reader().page(&slices, first_id, EXPIRY_PAGE_CHUNKS).await;
        let page = page.map_err(|error| self.damage.note(error))?;
        let mut ids = Vec::new();
        for entry in &page.entries {
            let tombstones = self.deletes.for_series(tenant, SeriesRef::Group(GroupId(entry.id)));
            if !tombstones.have_expired(slices[entry.slice].run) {
                ids.push(GroupId(entry.id));
            }
        }
        ids.dedup();
        Ok((self.without_data(tenant, &ids).await?, page.next_id))
    }

    /// Returns for each group whether the head or one of the wanted runs has data of it.
    async fn have_data(
        &self,
        tenant: &Tenant,
        groups: &[GroupId],
        is_wanted: impl Fn(&Run) -> bool,
    ) -> tributary_disk::Result<Vec<bool>> {
        let runs = self.catalogue.group_runs(tenant).flatten().filter(|run| is_wanted(run));
        let slices: Vec<_> = runs.flat_map(Slice::coarsest).collect();
        let ids: Vec<_> = groups.iter().map(|id| id.0).collect();
        let found = self.entry_reader().contains(&slices, &ids).await;
        let found = found.map_err(|error| self.damage.note(error))?;
        let is_in_head = |id: &GroupId| self.head.has(tenant, SeriesRef::Group(*id));
        Ok(groups.iter().zip(found).map(|(id, is_found)| is_found || is_in_head(id)).collect())
    }
}
