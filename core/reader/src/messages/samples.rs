//! Converts the request for aggregates of stored samples, and its response, to the messages of
//! `query.proto` and back.

use tributary_model::codec::DecodeError::{self, Bad};
use tributary_proto::query::{self as proto, answer};
use tributary_query::MemoryCheck;
use tributary_query::source::{Computation, RangeFunction, ScanRequest, Selection};
use tributary_time::Millis;

use super::answers::{AnswerError, WRONG_KIND, check, read_label_sets, write_label_sets};
use super::requests::{check_range, read_aggregation, read_steps, write_aggregation};
use crate::reading::ReadRequest;
use crate::samples::request::{PartialAggregates, ShardsRequest};

impl From<ShardsRequest> for proto::SamplesRequest {
    fn from(ShardsRequest { samples, reading }: ShardsRequest) -> Self {
        let ScanRequest { tenant, matchers, computation } = samples;
        let steps = computation.steps;
        let selection = Selection { tenant, matchers, start: steps.start, end: steps.end };
        proto::SamplesRequest {
            read: Some(ReadRequest { selection, reading }.into()),
            step_ms: steps.step.as_ms(),
            offset_ms: computation.offset.as_ms(),
            function: computation.function.map(|function| function.name().to_owned()),
            range_ms: computation.range.as_ms(),
            aggregation: computation.aggregation.map(write_aggregation),
        }
    }
}

impl TryFrom<proto::SamplesRequest> for ShardsRequest {
    type Error = DecodeError;

    fn try_from(request: proto::SamplesRequest) -> Result<Self, DecodeError> {
        let range = Millis::from_ms(request.range_ms);
        let offset = Millis::from_ms(request.offset_ms);
        check_range(range, offset)?;
        let ReadRequest { selection, reading } =
            request.read.ok_or(Bad("selection"))?.try_into()?;
        let computation = Computation {
            steps: read_steps(&selection, request.step_ms)?,
            offset,
            range,
            function: request.function.as_deref().map(read_function).transpose()?,
            aggregation: request.aggregation.map(read_aggregation).transpose()?,
            options: Default::default(),
        };
        let Selection { tenant, matchers, .. } = selection;
        let samples = ScanRequest { tenant, matchers, computation };
        Ok(ShardsRequest { samples, reading })
    }
}

pub(crate) fn write_aggregates(part: PartialAggregates) -> answer::Kind {
    answer::Kind::Samples(proto::SamplesResponse {
        labels: Some(write_label_sets(part.rows.iter().map(|(labels, _)| labels))),
        rows: part.rows.into_iter().map(|(_, row)| row).collect(),
        metric: Some(write_label_sets(part.metric.iter())),
        needs_series: part.needs_series,
    })
}

/// Decodes a response with partial aggregates. The rows stay encoded, and are validated when they
/// are added up.
pub(crate) fn read_aggregates(
    answer: answer::Kind,
    memory: &MemoryCheck,
) -> Result<PartialAggregates, AnswerError> {
    let answer::Kind::Samples(answer) = answer else { return Err(WRONG_KIND) };
    let labels = read_label_sets(answer.labels, memory)?;
    check(labels.len() == answer.rows.len(), "number of label sets")?;
    let mut metrics = read_label_sets(answer.metric, memory)?;
    check(metrics.len() <= 1, "number of metrics")?;
    let rows = labels.into_iter().zip(answer.rows).collect();
    Ok(PartialAggregates { rows, metric: metrics.pop(), needs_series: answer.needs_series })
}

fn read_function(name: &str) -> Result<RangeFunction, DecodeError> {
    if name == RangeFunction::Timestamp.name() {
        return Ok(RangeFunction::Timestamp);
    }
    RangeFunction::named(name).filter(|function| !function.takes_scalar()).ok_or(Bad("function"))
}
