//! Answers the requests of other nodes about shards of this one.

use prost::Message;
use tracing::{Instrument, debug_span};
use tributary_model::codec::DecodeError;
use tributary_proto::ShardId;
use tributary_proto::link::MAX_RESPONSE_BYTES;
use tributary_proto::query::{self as proto, answer, request};
use tributary_store::View;

use super::answers::{self, ShardState};
use super::listing::answer_labels;
use super::requests::{read_awaited, read_range, read_tenant};
use super::samples::write_aggregates;
use crate::report::{Recording, TARGET};
use crate::source::SourceError;
use crate::span_series::call_exemplars::call_exemplars_in;
use crate::span_series::equal_labels::fields_in;
use crate::span_series::exemplars::exemplars_in;
use crate::span_series::reading::{ReadRequest, recent_bounds};
use crate::span_series::samples::sample_aggregates_for_other;
use crate::span_series::statistics::statistics_in;
use crate::span_series::sums::{DeletedServices, sums_for_other};
use crate::span_series::{SpanSeries, task};

impl SpanSeries {
    /// Reads some of this node's shards for another node. The request and the answer are encoded
    /// messages of `query.proto`. An error means that another node should be asked.
    pub async fn answer_node(&self, shards: &[ShardId], request: &[u8]) -> Result<Vec<u8>, String> {
        let recording =
            Recording::start(debug_span!(target: TARGET, "read_for_core", shards = shards.len()));
        let span = debug_span!(target: TARGET, parent: &recording.span(), "select");
        let kind = self.read_for_node(shards, request).instrument(span).await?;
        let mut answer = proto::Answer { kind: Some(kind), report: recording.to_message() };
        let bytes = answer.encoded_len();
        // Some bytes are left for the envelope.
        if bytes > MAX_RESPONSE_BYTES - 1024 {
            let reason = format!("a core would have to send {bytes} bytes of series for it");
            answer.kind = Some(answer::Kind::TooMuch(reason));
        } else if let Err(denied) = self.options.memory.check_more(bytes) {
            answer.kind = Some(answer::Kind::TooMuch(denied.0));
        }
        Ok(answer.encode_to_vec())
    }

    async fn read_for_node(
        &self,
        shards: &[ShardId],
        request: &[u8],
    ) -> Result<answer::Kind, String> {
        let mut views = self.store.views();
        views.retain(|view| shards.contains(&view.shard()));
        self.limit_reads(&mut views);
        if views.len() < shards.len() {
            return Err("this core cannot read one of the shards".into());
        }
        let request = proto::Request::decode(request).map_err(|error| error.to_string())?;
        let request = request.kind.ok_or("the request is of no known kind")?;
        let answer = task::spawn(&self.options, self.clone().answer(views, request)).await;
        Ok(match answer {
            Ok(Ok(kind)) => kind,
            Ok(Err(SourceError::TooMuch(text))) | Err(SourceError::TooMuch(text)) => {
                answer::Kind::TooMuch(text)
            }
            Ok(Err(SourceError::Store(text) | SourceError::Lost(text))) => {
                answer::Kind::Failed(text)
            }
            Err(error) => return Err(error.to_string()),
        })
    }

    async fn answer(
        self,
        views: Vec<View>,
        request: request::Kind,
    ) -> Result<answer::Kind, SourceError> {
        Ok(match request {
            request::Kind::Open(request) => {
                let tenant = read_tenant(&request.tenant).map_err(invalid)?;
                let awaited = read_awaited(&request).map_err(invalid)?;
                let within = request.deletes.map(read_range);
                let deletes = |view: &View| {
                    Some(DeletedServices::from_shards(
                        std::slice::from_ref(view),
                        [],
                        &tenant,
                        within?,
                    ))
                };
                answers::write_open(views.iter().map(|view| ShardState {
                    completeness: awaited.relevant(&view.completeness()),
                    cutoffs: view.cutoffs(&tenant),
                    bounds: recent_bounds(view, &tenant),
                    deletes: deletes(view).unwrap_or_default(),
                }))
            }
            request::Kind::Series(request) => {
                let request = ReadRequest::try_from(request).map_err(invalid)?;
                (self.options.charge)(&request.selection.tenant);
                let part = self.read_views(&views, &request).await?;
                answers::write_series(&part)
            }
            request::Kind::Labels(request) => answer_labels(&views, request).await?,
            request::Kind::HistogramParts(request) => {
                self.answer_histogram_parts(&views, request).await?
            }
            request::Kind::CallExemplars(request) => {
                let request = request.try_into().map_err(invalid)?;
                answers::write_exemplars(&call_exemplars_in(&views, &request).await?)
            }
            request::Kind::Exemplars(request) => {
                let request = request.try_into().map_err(invalid)?;
                answers::write_exemplars(&exemplars_in(&views, &request).await?)
            }
            request::Kind::Sums(request) => {
                let request = request.try_into().map_err(invalid)?;
                answers::write_sums(sums_for_other(request, &self.options, views).await?)
            }
            request::Kind::Samples(request) => {
                let request = request.try_into().map_err(invalid)?;
                write_aggregates(sample_aggregates_for_other(request, &self.options, views).await?)
            }
            request::Kind::Fields(request) => {
                let tenant = read_tenant(&request.tenant).map_err(invalid)?;
                let names = Vec::from_iter(fields_in(&views, &tenant).await?);
                answer::Kind::Fields(proto::FieldsResponse { names })
            }
            request::Kind::Statistics(request) => {
                let tenant = read_tenant(&request.tenant).map_err(invalid)?;
                let shards = statistics_in(&views, &tenant, request.max_values).await?;
                answer::Kind::Statistics(proto::StatisticsResponse { shards })
            }
        })
    }
}

pub(super) fn invalid(error: DecodeError) -> SourceError {
    SourceError::Store(format!("a core refused the request of another one: {error}"))
}
