//! Reads the exemplars of both ends of calls, from which [`Callees`](crate::Callees) learns which
//! service has an address.
//!
//! The exemplars of client spans belong to the aggregates of peers, so their number does not grow
//! with operations or versions. Such an exemplar matches one of the callee only if it has the
//! lowest span id of all calls to that service in its minute. That is likelier for low ids, so only
//! the few lowest of each aggregate are returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::{try_join, try_join_all};
use tributary_model::{
    Exemplar, Exemplars, Family, Group, GroupId, Labels, METRIC_NAME, Metric, Naming, PEER,
    PEER_KIND,
};
use tributary_proto::query::request;
use tributary_query::source::{ExemplarSet, Selection, SeriesExemplars, SourceError};
use tributary_selection::Matcher;
use tributary_store::{GroupSelector, TimeRange, View};
use tributary_time::{Millis, Timestamp};

use crate::limits::store_error;
use crate::messages::answers;
use crate::reading::ReadRequest;
use crate::shards::shard_set::ShardSet;

/// The number of exemplars that are returned for an aggregate of calls to an address.
const CALLS_PER_ADDRESS: usize = 10;
/// The number of exemplars, of 40 bytes each, after which a core reads no further groups.
const MAX_CALLS: usize = 2_000_000;
/// The number of a shard's groups whose exemplars of all minutes are in memory together.
const GROUPS_PER_READ: usize = 128;

/// Reads the exemplars of calls from the shards of all cores.
pub(crate) async fn read_call_exemplars(
    shards: ShardSet,
    selection: &Selection,
) -> Result<ExemplarSet, SourceError> {
    let read = ReadRequest { selection: selection.clone(), reading: shards.reading.clone() };
    let remote = shards.ask(
        || request::Kind::CallExemplars(read.clone().into()),
        |answer| answers::read_exemplars(answer, &shards.limits.memory),
    );
    let (mut all, remote) = try_join(call_exemplars_in(&shards.views, &read), remote).await?;
    for part in remote {
        all.series.extend(part.series);
        all.infos.extend(part.infos);
    }
    Ok(all)
}

/// Reads the exemplars of calls from some shards of this core.
pub(crate) async fn call_exemplars_in(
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

/// Reads the exemplars of calls from one shard. `calls` counts the exemplars that all shards have
/// returned.
async fn read_shard(
    view: &View,
    selection: &Selection,
    naming: &Naming,
    calls: &AtomicUsize,
) -> tributary_disk::Result<Vec<SeriesExemplars>> {
    // An exemplar is stored under the end of its minute.
    let to = selection.end.saturating_add(Millis::MINUTE - Millis::ONE).floor(Millis::MINUTE);
    let groups: Vec<_> = find_ends(view, selection, naming, to).await?.into_iter().collect();
    let mut all = Vec::new();
    for page in groups.chunks(GROUPS_PER_READ) {
        let ids: Vec<_> = page.iter().map(|(id, _)| *id).collect();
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
    let is_inbound = Matcher::equal(METRIC_NAME, naming.metric(&Family::Inbound, Metric::Calls));
    let is_address = Matcher::equal(PEER_KIND, "");
    let inbound_selector = GroupSelector::new(&[&is_inbound], naming);
    let address_matchers: Vec<_> = matchers.iter().chain([&is_address]).collect();
    let range = TimeRange { from: *start, to };
    let (mut groups, mut outbound) = try_join(
        view.find_groups(tenant, &inbound_selector, range),
        view.find_aggregates(tenant, &Family::Peers, &address_matchers, naming, range),
    )
    .await?;
    // An overflow group has no peer.
    outbound.retain(|_, group| {
        group.dimensions.get(PEER).is_some()
            && Matcher::all_match(address_matchers.iter().copied(), &group.dimensions)
    });
    groups.append(&mut outbound);
    Ok(groups)
}

/// Builds the series of a group's exemplars. Returns `None` if the group is for calls to an address
/// and has no exemplars.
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
