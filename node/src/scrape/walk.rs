//! Reads the totals of all edges in the family of spans, some groups at a time.

use std::collections::{BTreeMap, BTreeSet};

use thiserror::Error;
use tributary_edge::{GroupTotals, TotalsCursor, TotalsHandle, TotalsPage};
use tributary_model::{Family, GroupId, Tenant};

use super::edges::Edges;

#[derive(Debug, Error)]
#[error("the node is stopping: try again after its restart")]
pub(super) struct Stopping;

pub(super) struct GroupWalk {
    tenant: Tenant,
    edges: Edges,
    /// The index of the edge that is being read. `cursor` is the position among its groups.
    edge: usize,
    cursor: Option<TotalsCursor>,
}

impl GroupWalk {
    pub(super) fn new(tenant: Tenant, edges: Edges) -> Self {
        GroupWalk { tenant, edges, edge: 0, cursor: None }
    }

    pub(super) fn restart(&mut self) {
        self.edge = 0;
        self.cursor = None;
    }

    /// Returns the totals of the next page of groups, which may be empty, or `None` once all edges
    /// have been read.
    pub(super) async fn next(&mut self) -> Result<Option<TotalsPage>, Stopping> {
        let Some(edge) = self.edges.get(self.edge) else { return Ok(None) };
        let page = edge.totals.page(&self.tenant, self.cursor).await;
        let mut page = page.ok_or(Stopping)?;
        page.rows.retain(|row| row.group.family == Family::Spans);
        self.add_siblings(&mut page).await?;
        self.cursor = page.next;
        if page.next.is_none() {
            self.edge += 1;
        }
        Ok(Some(page))
    }

    /// Merges groups that several edges have. Such a group appears with the first of these edges,
    /// and has the sum of all.
    async fn add_siblings(&self, page: &mut TotalsPage) -> Result<(), Stopping> {
        let (before, after) = self.edges.siblings(self.edge);
        for sibling in before {
            let common = self.same_groups(sibling, page).await?;
            let shown: BTreeSet<GroupId> = common.rows.iter().map(|row| row.id).collect();
            page.rows.retain(|row| !shown.contains(&row.id));
        }
        for sibling in after {
            let common = self.same_groups(sibling, page).await?;
            page.layouts.extend(common.layouts);
            let mut more: BTreeMap<_, _> =
                common.rows.into_iter().map(|row| (row.id, row)).collect();
            for row in &mut page.rows {
                if let Some(more) = more.remove(&row.id) {
                    add(row, more);
                }
            }
        }
        Ok(())
    }

    /// The totals that another edge of this process has for the groups in `page`.
    async fn same_groups(
        &self,
        sibling: &TotalsHandle,
        page: &TotalsPage,
    ) -> Result<TotalsPage, Stopping> {
        let ids = page.rows.iter().map(|row| row.id).collect();
        sibling.groups(&self.tenant, ids).await.ok_or(Stopping)
    }
}

/// Adds the totals of the same group in another edge. Rows are sorted by layout.
fn add(row: &mut GroupTotals, more: GroupTotals) {
    for (id, delta) in more.by_layout {
        match row.by_layout.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(at) => row.by_layout[at].1.merge(&delta),
            Err(at) => row.by_layout.insert(at, (id, delta)),
        }
    }
}
