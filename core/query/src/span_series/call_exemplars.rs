//! Reads the exemplars of both ends of calls, from which [`Callees`](crate::Callees) learns which
//! service has an address.
//!
//! The client spans' exemplars belong to the aggregates of peers, so their number does not grow
//! with operations or versions. One of them equals that of the callee only if it has the lowest id
//! of all calls to that service in its minute. The lower an id is, the likelier is that, so only
//! the lowest few of each aggregate are returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::{try_join, try_join_all};
use tributary_model::{
    Exemplar, Exemplars, Family, Group, GroupId, Labels, METRIC_NAME, Metric, Naming, PEER,
    PEER_KIND,
};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{GroupSelector, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use super::nodes::Wanted;
use super::reading::ReadRequest;
use super::{SpanSeries, store_error};
use crate::source::{ExemplarSet, Selection, SeriesExemplars, SourceError};

/// The number of exemplars that are returned for an aggregate of calls to an address.
const CALLS_PER_ADDRESS: usize = 10;
/// The number of exemplars, of 40 bytes each, after which a core reads no further groups.
const MAX_CALLS: usize = 2_000_000;
/// The number of a shard's groups whose exemplars of all minutes are in memory together.
const GROUPS_PER_READ: usize = 128;

impl SpanSeries {
    pub(super) async fn read_call_exemplars(
        &self,
        selection: &Selection,
    ) -> Result<ExemplarSet, SourceError> {
        let shards = self.open_shards(selection, Wanted::Anything).await?;
        let request = ReadRequest {
            selection: selection.clone(),
            reading: self.reading(&shards, &selection.tenant, None),
        };
        let (mut answer, others) = try_join(
            call_exemplars_in(&shards.views, &request),
            self.call_exemplars_of_others(&shards.parts, request.clone()),
        )
        .await?;
        for part in others {
            answer.series.extend(part.series);
            answer.infos.extend(part.infos);
        }
        answer.warnings = shards.warnings;
        Ok(answer)
    }
}

/// The exemplars of calls in some shards of this node.
pub(super) async fn call_exemplars_in(
    views: &[View],
    ReadRequest { selection, reading }: &ReadRequest,
) -> Result<ExemplarSet, SourceError> {
    let calls = AtomicUsize::new(0);
    let shards = views.iter().map(|view| read_shard(view, selection, &reading.naming, &calls));
    let series = try_join_all(shards).await.map_err(store_error)?.into_iter().flatten().collect();
    let mut answer = ExemplarSet { series, ..ExemplarSet::default() };
    if calls.into_inner() >= MAX_CALLS {
        answer.infos.push(format!("it needs more than {MAX_CALLS} exemplars of calls"));
    }
    Ok(answer)
}

/// `calls` counts the exemplars that all shards have returned.
async fn read_shard(
    view: &View,
    selection: &Selection,
    naming: &Naming,
    calls: &AtomicUsize,
) -> tributary_disk::Result<Vec<SeriesExemplars>> {
    // An exemplar is stored under the end of its minute.
    let to = selection.end.saturating_add(Millis::MINUTE - Millis::ONE).floor(Millis::MINUTE);
    let groups = Vec::from_iter(find_ends(view, selection, naming, to).await?);
    let mut all = Vec::new();
    for page in groups.chunks(GROUPS_PER_READ) {
        let ids = Vec::from_iter(page.iter().map(|(id, _)| *id));
        let found = if calls.load(Ordering::Relaxed) < MAX_CALLS {
            view.exemplars(&selection.tenant, &ids, selection.start, to).await?
        } else {
            // The names of the services are needed even without their exemplars.
            vec![Exemplars::default(); ids.len()]
        };
        for ((_, group), exemplars) in page.iter().zip(&found) {
            if let Some(series) = series_of(group, exemplars, naming) {
                calls.fetch_add(series.exemplars.len(), Ordering::Relaxed);
                all.push(series);
            }
        }
    }
    Ok(all)
}

/// Finds the groups of inbound calls, and the selected aggregates of calls to addresses.
async fn find_ends(
    view: &View,
    Selection { tenant, matchers, start, .. }: &Selection,
    naming: &Naming,
    to: Timestamp,
) -> tributary_disk::Result<BTreeMap<GroupId, Arc<Group>>> {
    let equal = |name: &str, value: &str| {
        Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern")
    };
    let is_inbound = equal(METRIC_NAME, &naming.metric(&Family::Inbound, Metric::Calls));
    let is_address = equal(PEER_KIND, "");
    let of_inbound = GroupSelector::new(&[&is_inbound], naming);
    let of_addresses = Vec::from_iter(matchers.iter().chain([&is_address]));
    let range = TimeRange { from: *start, to };
    let (mut groups, mut outbound) = try_join(
        view.find_groups(tenant, &of_inbound, range),
        view.find_aggregates(tenant, &Family::Peers, &of_addresses, naming, range),
    )
    .await?;
    // An overflow group has no peer.
    outbound.retain(|_, group| {
        group.dimensions.get(PEER).is_some()
            && Matcher::all_match(of_addresses.iter().copied(), &group.dimensions)
    });
    groups.append(&mut outbound);
    Ok(groups)
}

/// `None` for calls to an address without exemplars.
fn series_of(group: &Group, exemplars: &Exemplars, naming: &Naming) -> Option<SeriesExemplars> {
    let mut exemplars: Vec<Exemplar> = exemplars.iter().map(|(_, exemplar)| *exemplar).collect();
    let mut labels = Labels::default();
    if let Some(address) = group.dimensions.get(PEER) {
        if exemplars.is_empty() {
            return None;
        }
        if exemplars.len() > CALLS_PER_ADDRESS {
            let id = |exemplar: &Exemplar| u64::from_be_bytes(exemplar.ids.span);
            exemplars = exemplars.select_nth_unstable_by_key(CALLS_PER_ADDRESS, id).0.to_vec();
        }
        exemplars.sort_unstable_by_key(|exemplar| exemplar.end);
        labels.set(PEER, address);
    }
    labels.set(&naming.service, &group.service);
    Some(SeriesExemplars { labels, exemplars, unit_ns: 1, sample_exemplars: Vec::new() })
}
