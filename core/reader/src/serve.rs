//! Responds to the requests of other cores about the shards of this one.

use prost::Message;
use tracing::{Instrument, debug_span};
use tributary_model::codec::DecodeError::{self, Bad};
use tributary_proto::ShardId;
use tributary_proto::link::MAX_RESPONSE_BYTES;
use tributary_proto::query::{self as proto, answer, request};
use tributary_query::report::{Recording, TARGET};
use tributary_query::source::SourceError;
use tributary_store::View;

use crate::call_exemplars::call_exemplars_in;
use crate::environment::Environment;
use crate::exemplars::exemplars_in;
use crate::limits::Limits;
use crate::listing::{fields_in, listing_in};
use crate::messages::answers::{self, AnswerError, ShardState};
use crate::messages::listing::{read_labels_request, write_listing};
use crate::messages::requests::{read_awaited, read_range, read_tenant};
use crate::messages::samples::write_aggregates;
use crate::reading::{ReadRequest, recent_bounds};
use crate::samples::sample_aggregates_for_other;
use crate::series::delta_histograms::histogram_parts_in;
use crate::series::shard_reader::series_in;
use crate::statistics::statistics_in;
use crate::sums::deleted::DeletedServices;
use crate::sums::reader::sums_for_other;
use crate::{deleted_ranges, late_data, task};

/// The number of bytes of the maximum response size that are reserved for the envelope.
const ENVELOPE_BYTES: usize = 1024;

/// See [`Reader::answer_node`](crate::Reader::answer_node).
pub(crate) async fn respond(
    environment: &Environment,
    shards: &[ShardId],
    request: &[u8],
) -> Result<Vec<u8>, String> {
    let recording =
        Recording::start(debug_span!(target: TARGET, "read_for_core", shards = shards.len()));
    let span = debug_span!(target: TARGET, parent: &recording.span(), "select");
    let kind = read_on_own_task(environment, shards, request).instrument(span).await?;
    let mut response = proto::Answer { kind: Some(kind), report: recording.to_message() };
    let bytes = response.encoded_len();
    if bytes > MAX_RESPONSE_BYTES - ENVELOPE_BYTES {
        let reason = format!("a core would have to send {bytes} bytes of series for it");
        response.kind = Some(answer::Kind::TooMuch(reason));
    } else if let Err(denied) = environment.options.memory.check_more(bytes) {
        response.kind = Some(answer::Kind::TooMuch(denied.0));
    }
    Ok(response.encode_to_vec())
}

async fn read_on_own_task(
    environment: &Environment,
    shards: &[ShardId],
    request: &[u8],
) -> Result<answer::Kind, String> {
    let limits = environment.options.limits();
    let mut views = environment.store.views();
    views.retain(|view| shards.contains(&view.shard()));
    limits.apply_to(&mut views);
    if views.len() < shards.len() {
        return Err("this core cannot read one of the shards".into());
    }
    let request = proto::Request::decode(request).map_err(|error| error.to_string())?;
    let request = request.kind.ok_or("the request is of no known kind")?;
    let work = read(limits.clone(), environment.store.shards(), views, request);
    Ok(match task::spawn(&limits, work).await {
        Ok(Ok(kind)) => kind,
        Ok(Err(SourceError::TooMuch(text))) | Err(SourceError::TooMuch(text)) => {
            answer::Kind::TooMuch(text)
        }
        Ok(Err(SourceError::Store(text) | SourceError::Lost(text))) => answer::Kind::Failed(text),
        Err(error) => return Err(error.to_string()),
    })
}

/// Executes a request. `shard_count` is the number of shards in the cluster.
async fn read(
    limits: Limits,
    shard_count: u16,
    views: Vec<View>,
    request: request::Kind,
) -> Result<answer::Kind, SourceError> {
    Ok(match request {
        request::Kind::Open(request) => report_states(&views, &request).await.map_err(invalid)?,
        request::Kind::Series(request) => {
            let request = ReadRequest::try_from(request).map_err(invalid)?;
            limits.charge(&request.selection.tenant);
            answers::write_series(&series_in(&views, &request, &limits).await?)
        }
        request::Kind::Labels(request) => {
            let (request, subject, limit) = read_labels_request(request).map_err(invalid)?;
            limits.charge(&request.selection.tenant);
            write_listing(listing_in(&views, &request, &subject, limit).await?)
        }
        request::Kind::HistogramParts(request) => {
            let read = request.read.ok_or(Bad("selection")).and_then(ReadRequest::try_from);
            let read = read.map_err(invalid)?;
            limits.charge(&read.selection.tenant);
            let histograms = match answers::read_label_sets(request.histograms, &limits.memory) {
                Ok(histograms) => histograms,
                Err(AnswerError::Invalid(error)) => return Err(invalid(error)),
                Err(AnswerError::Memory(denied)) => return Err(denied.into()),
            };
            let parts = histogram_parts_in(&views, shard_count, &read, &histograms, &limits);
            answers::write_series(&parts.await?)
        }
        request::Kind::CallExemplars(request) => {
            let request = ReadRequest::try_from(request).map_err(invalid)?;
            limits.charge(&request.selection.tenant);
            answers::write_exemplars(&call_exemplars_in(&views, &request).await?)
        }
        request::Kind::Exemplars(request) => {
            let request = ReadRequest::try_from(request).map_err(invalid)?;
            limits.charge(&request.selection.tenant);
            answers::write_exemplars(&exemplars_in(&views, &request).await?)
        }
        request::Kind::Sums(request) => {
            let request = request.try_into().map_err(invalid)?;
            answers::write_sums(sums_for_other(request, &limits, views).await?)
        }
        request::Kind::Samples(request) => {
            let request = request.try_into().map_err(invalid)?;
            write_aggregates(sample_aggregates_for_other(request, &limits, views).await?)
        }
        request::Kind::Fields(request) => {
            let tenant = read_tenant(&request.tenant).map_err(invalid)?;
            let names = fields_in(&views, &tenant).await?.into_iter().collect();
            answer::Kind::Fields(proto::FieldsResponse { names })
        }
        request::Kind::LatePeriods(request) => {
            let tenant = read_tenant(&request.tenant).map_err(invalid)?;
            late_data::respond(&views, &tenant, &request)
        }
        request::Kind::DeletedRanges(request) => {
            let tenant = read_tenant(&request.tenant).map_err(invalid)?;
            deleted_ranges::respond(&views, shard_count, &tenant, &request)
        }
        request::Kind::Statistics(request) => {
            let tenant = read_tenant(&request.tenant).map_err(invalid)?;
            let shards = statistics_in(&views, &tenant, request.max_values).await?;
            answer::Kind::Statistics(proto::StatisticsResponse { shards })
        }
    })
}

async fn report_states(
    views: &[View],
    request: &proto::OpenRequest,
) -> Result<answer::Kind, DecodeError> {
    let tenant = read_tenant(&request.tenant)?;
    let awaited = read_awaited(request)?;
    let within = request.deletes.map(read_range);
    let mut states = Vec::with_capacity(views.len());
    for view in views {
        let content = view.tenant_content(&tenant).await;
        let own = std::slice::from_ref(view);
        let deletes = within.map(|within| DeletedServices::from_shards(own, [], &tenant, within));
        states.push(ShardState {
            completeness: awaited.relevant(&view.completeness()),
            cutoffs: view.cutoffs(&tenant),
            bounds: recent_bounds(view, &tenant),
            deletes: deletes.unwrap_or_default(),
            history_revision: Some(view.history_revision(&tenant)),
            content: Some(content.unwrap_or_default()),
        });
    }
    Ok(answers::write_open(states.into_iter()))
}

fn invalid(error: DecodeError) -> SourceError {
    SourceError::Store(format!("a core refused the request of another one: {error}"))
}
