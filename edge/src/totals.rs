//! The totals of each group since the first scrape, in pages, for a Prometheus server that scrapes
//! them.
//!
//! ```text
//! TotalsHandle ── tenant, cursor ──▶ sequencer: reads a page between two syncs
//!              ◀── rows, next ──────
//! ```
//!
//! - A page is read while no request is partly merged, so each row is consistent. Requests that
//!   were rejected or are not on disk yet are not included.
//! - Groups are read in the order of their indexes. The first page determines which groups are
//!   included ([`TotalsCursor`]): a group that is added or returns later has a higher number and is
//!   left out. So a reader gets no group twice, and gets each group that exists during the whole
//!   scan.
//! - Groups without any spans are left out. A group that was idle for long is removed, and starts
//!   at zero if it returns.
//!
//! The totals take no memory until the first request for a page, of any tenant. They begin with the
//! windows that are open at that moment. Like all counters, they restart with the process.

use std::collections::BTreeMap;

use tokio::sync::{mpsc, oneshot};
use tributary_model::codec::Reader;
use tributary_model::{Delta, Group, GroupId, Layout, LayoutId, Tenant};
use tributary_otlp::{Definition, GroupIndex, GroupNumber, GroupTable};
use tributary_proto::ProducerId;

use crate::journal::journal_state::JournalState;

/// Maximum number of waiting requests for pages. Further ones wait until there is capacity in the
/// queue.
pub(crate) const MAX_WAITING: usize = 4;
/// The maximum number of groups in one page of totals.
const PAGE_ROWS: usize = 512;
/// The maximum number of slots of the group table that are examined for one page of totals. It
/// limits how long the sequencer is busy if few groups belong to the tenant.
const PAGE_SLOTS: usize = 8 * PAGE_ROWS;

#[derive(Clone)]
pub struct TotalsHandle {
    pub(crate) requests: mpsc::Sender<TotalsRequest>,
}

/// The position in the group table at which the next page of totals begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TotalsCursor {
    slot: GroupIndex,
    /// The group number that was next when the first page was read. Groups with this number or a
    /// higher one were added later, and are left out of all pages.
    born_before: GroupNumber,
}

#[derive(Debug)]
pub struct TotalsPage {
    pub layouts: BTreeMap<LayoutId, Layout>,
    pub rows: Vec<GroupTotals>,
    /// The cursor for the next page, or `None` if this page is the last.
    pub next: Option<TotalsCursor>,
}

/// The totals of one group, for each layout in which it was counted. `by_layout` has at least one
/// entry, and none is empty. The buckets are those of the classic histogram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupTotals {
    pub id: GroupId,
    pub group: Group,
    pub by_layout: Vec<(LayoutId, Delta)>,
}

pub(crate) struct TotalsRequest {
    tenant: Tenant,
    query: TotalsQuery,
    answer: oneshot::Sender<EncodedPage>,
}

enum TotalsQuery {
    PageFrom(Option<TotalsCursor>),
    Groups(Vec<GroupId>),
}

/// A page of totals whose groups' labels are still encoded. The task that has asked for it decodes
/// them, so that the sequencer is not delayed.
#[derive(Debug)]
pub(crate) struct EncodedPage {
    layouts: BTreeMap<LayoutId, Layout>,
    rows: Vec<EncodedRow>,
    next: Option<TotalsCursor>,
}

#[derive(Debug)]
struct EncodedRow {
    id: GroupId,
    encoded: Box<[u8]>,
    by_layout: Vec<(LayoutId, Delta)>,
}

impl TotalsHandle {
    /// Returns one page of the cumulative totals of a tenant's groups, beginning at `from`, or the
    /// first page without a cursor. Returns `None` once the edge has stopped.
    pub async fn page(&self, tenant: &Tenant, from: Option<TotalsCursor>) -> Option<TotalsPage> {
        self.ask(tenant, TotalsQuery::PageFrom(from)).await
    }

    /// The totals of the groups with these ids, as far as the edge has any. At most `PAGE_ROWS` ids
    /// may be given.
    pub async fn groups(&self, tenant: &Tenant, ids: Vec<GroupId>) -> Option<TotalsPage> {
        debug_assert!(ids.len() <= PAGE_ROWS, "more than a page");
        self.ask(tenant, TotalsQuery::Groups(ids)).await
    }

    async fn ask(&self, tenant: &Tenant, query: TotalsQuery) -> Option<TotalsPage> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(TotalsRequest { tenant: tenant.clone(), query, answer }).await.ok()?;
        answered.await.ok().map(EncodedPage::decode)
    }
}

impl TotalsRequest {
    /// Reads the requested page of totals from the journal's state, and sends it to the task that
    /// has asked for it.
    pub(crate) fn answer(
        self,
        state: &JournalState,
        groups: &GroupTable,
        producer: Option<ProducerId>,
    ) {
        if self.answer.is_closed() {
            return;
        }
        let reader = TotalsReader::new(state, groups, producer);
        let page = match self.query {
            TotalsQuery::PageFrom(from) => reader.page(&self.tenant, from),
            TotalsQuery::Groups(ids) => reader.groups(&self.tenant, &ids),
        };
        // The client may have hung up.
        let _ = self.answer.send(page);
    }
}

/// Reads pages of the groups' totals from the journal's current state.
struct TotalsReader<'a> {
    state: &'a JournalState,
    groups: &'a GroupTable,
    producer: Option<ProducerId>,
    /// For each layout, a table from the index of a fine bucket to the bucket of the classic
    /// histogram that it counts in.
    classic_buckets: Vec<(LayoutId, Vec<u16>)>,
}

impl<'a> TotalsReader<'a> {
    fn new(state: &'a JournalState, groups: &'a GroupTable, producer: Option<ProducerId>) -> Self {
        let classic_buckets = state
            .layouts()
            .iter()
            .map(|(id, layout)| (*id, layout.classic_buckets(layout.bounds_ns())))
            .collect();
        TotalsReader { state, groups, producer, classic_buckets }
    }

    fn page(&self, tenant: &Tenant, from: Option<TotalsCursor>) -> EncodedPage {
        let known = self.groups.read();
        let TotalsCursor { slot: GroupIndex(from), born_before } = from.unwrap_or_else(|| {
            TotalsCursor { slot: GroupIndex(0), born_before: known.next_number() }
        });
        let slots = known.slots() as u32;
        let mut rows = Vec::new();
        let mut at = from;
        while at < slots && rows.len() < PAGE_ROWS && at - from < PAGE_SLOTS as u32 {
            let slot = GroupIndex(at);
            at += 1;
            if known.is_known(slot) && known.get(slot).number < born_before {
                rows.extend(self.row(tenant, slot, &known.get(slot)));
            }
        }
        let next = (at < slots).then_some(TotalsCursor { slot: GroupIndex(at), born_before });
        EncodedPage { layouts: self.state.layouts().clone(), rows, next }
    }

    fn groups(&self, tenant: &Tenant, ids: &[GroupId]) -> EncodedPage {
        let known = self.groups.read();
        let slots = ids.iter().filter_map(|id| known.find(*id));
        let rows = slots.filter_map(|slot| self.row(tenant, slot, &known.get(slot)));
        EncodedPage { layouts: self.state.layouts().clone(), rows: rows.collect(), next: None }
    }

    fn row(
        &self,
        tenant: &Tenant,
        slot: GroupIndex,
        definition: &Definition<'_>,
    ) -> Option<EncodedRow> {
        if definition.tenant != tenant {
            return None;
        }
        let (flushed, open) = self.state.totals(self.producer?)?;
        let mut by_layout = Vec::new();
        for (id, classic) in &self.classic_buckets {
            if let Some(total) = flushed.for_group(slot, *id, classic, open) {
                by_layout.push((*id, total));
            }
        }
        if by_layout.is_empty() {
            return None;
        }
        Some(EncodedRow { id: definition.id, encoded: definition.encoded.into(), by_layout })
    }
}

impl EncodedPage {
    fn decode(self) -> TotalsPage {
        let rows = self.rows.into_iter().map(|EncodedRow { id, encoded, by_layout }| {
            let group = Group::decode(&mut Reader::new(&encoded));
            let group = group.expect("the group table holds valid encodings");
            GroupTotals { id, group, by_layout }
        });
        TotalsPage { layouts: self.layouts, rows: rows.collect(), next: self.next }
    }
}

#[cfg(test)]
#[path = "totals_test.rs"]
mod tests;
