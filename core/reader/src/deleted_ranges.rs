//! Asks all shards in which ranges clients have deleted some stored series.

use std::collections::BTreeMap;

use tributary_model::codec::DecodeError::Bad;
use tributary_model::{SeriesId, Tenant};
use tributary_proto::query::{self as proto, answer, request};
use tributary_query::source::SourceError;
use tributary_store::{TimeRange, View};

use crate::environment::Environment;
use crate::messages::answers::{AnswerError, WRONG_KIND};
use crate::messages::requests::{read_range, write_range};
use crate::shards::open_shards::OpenShards;
use crate::shards::remote::encode;

/// The most series in one request to another core.
const REQUEST_SERIES: usize = 32_768;

/// The deleted ranges of the series that have any.
pub type DeletedRanges = BTreeMap<SeriesId, Vec<TimeRange>>;

pub(crate) async fn read(
    environment: &Environment,
    tenant: &Tenant,
    series: &[SeriesId],
    within: TimeRange,
) -> Result<DeletedRanges, SourceError> {
    let open = OpenShards::open_all(environment, tenant).await?;
    let mut deleted = ranges_in(&open.views, open.shard_count, tenant, series, within);
    for core in &open.remote {
        let is_there =
            |id: &&SeriesId| core.shards.iter().any(|shard| shard.0 == id.shard(open.shard_count));
        let own: Vec<_> = series.iter().filter(is_there).collect();
        for ids in own.chunks(REQUEST_SERIES) {
            let request = proto::DeletedRangesRequest {
                tenant: tenant.as_str().into(),
                series: ids.iter().flat_map(|id| id.0.to_le_bytes()).collect(),
                within: Some(write_range(within)),
            };
            let request = encode(request::Kind::DeletedRanges(request));
            deleted.extend(core.ask(request, read_response).await?);
        }
    }
    Ok(deleted)
}

/// Responds to the request of another core.
pub(crate) fn respond(
    views: &[View],
    shard_count: u16,
    tenant: &Tenant,
    request: &proto::DeletedRangesRequest,
) -> answer::Kind {
    let (ids, _) = request.series.as_chunks();
    let ids: Vec<_> = ids.iter().map(|id| SeriesId(u128::from_le_bytes(*id))).collect();
    let within = request.within.map_or(TimeRange::ALL, read_range);
    let deleted = ranges_in(views, shard_count, tenant, &ids, within);
    let series = deleted.into_iter().map(|(id, ranges)| proto::DeletedSeries {
        id: id.0.to_le_bytes().to_vec().into(),
        ranges: ranges.into_iter().map(write_range).collect(),
    });
    answer::Kind::DeletedRanges(proto::DeletedRangesResponse { series: series.collect() })
}

pub(crate) fn read_response(response: answer::Kind) -> Result<DeletedRanges, AnswerError> {
    let answer::Kind::DeletedRanges(response) = response else { return Err(WRONG_KIND) };
    let mut deleted = DeletedRanges::new();
    for proto::DeletedSeries { id, ranges } in response.series {
        let id = id[..].try_into().map_err(|_| Bad("id of a series"))?;
        let ranges = ranges.into_iter().map(read_range).collect();
        deleted.insert(SeriesId(u128::from_le_bytes(id)), ranges);
    }
    Ok(deleted)
}

fn ranges_in(
    views: &[View],
    shard_count: u16,
    tenant: &Tenant,
    series: &[SeriesId],
    within: TimeRange,
) -> DeletedRanges {
    let by_shard: BTreeMap<_, _> = views.iter().map(|view| (view.shard().0, view)).collect();
    let mut deleted = DeletedRanges::new();
    for &id in series {
        let Some(view) = by_shard.get(&id.shard(shard_count)) else { continue };
        let mut ranges = view.deleted_ranges(tenant, id);
        ranges.retain(|range| !range.intersection(within).is_empty());
        if !ranges.is_empty() {
            deleted.insert(id, ranges);
        }
    }
    deleted
}
