//! The fuzz target for the messages by which cores aggregate stored samples together, and ask for
//! changes to the past.

use futures::FutureExt;
use prost::Message;
use tributary_model::{Labels, Naming, Tenant};
use tributary_proto::ShardId;
use tributary_proto::query::{self as proto, answer};
use tributary_query::Steps;
use tributary_query::pushdown::AggregateRow;
use tributary_query::source::{
    AggregateOp, Aggregation, Computation, Grouping, RangeFunction, ScanRequest,
};
use tributary_selection::Matcher;
use tributary_store::MAX_LATE_PERIODS;
use tributary_time::{Millis, Timestamp};

use super::samples::{read_aggregates, write_aggregates};
use crate::deleted_ranges;
use crate::late_data::LateData;
use crate::options::Options;
use crate::reading::{Reading, Sources};
use crate::samples::outputs::Outputs;
use crate::samples::request::{PartialAggregates, ShardsRequest};

const OPS: [AggregateOp; 5] =
    [AggregateOp::Sum, AggregateOp::Avg, AggregateOp::Min, AggregateOp::Max, AggregateOp::Count];

/// Decodes the bytes as a request, and as a response for each aggregation operator.
pub fn check(bytes: &[u8]) {
    if let Ok(message) = proto::SamplesRequest::decode(bytes)
        && let Ok(request) = ShardsRequest::try_from(message)
    {
        let selection = request.samples.selection();
        assert!(selection.start <= selection.end);
        let written = proto::SamplesRequest::from(request);
        let again = ShardsRequest::try_from(written.clone()).expect("it was valid before");
        assert_eq!(proto::SamplesRequest::from(again), written);
    }
    if let Ok(response) = proto::SamplesResponse::decode(bytes) {
        for op in OPS {
            // Outside of a Tokio runtime this future never yields, so one poll completes it.
            merge(op, response.clone()).now_or_never();
        }
    }
    if let Ok(proto::Answer { kind: Some(response), .. }) = proto::Answer::decode(bytes) {
        let mut late = LateData::default();
        let _ = late.add(&[ShardId(0)], response.clone());
        assert!(late.periods.len() <= MAX_LATE_PERIODS);
        assert!(late.periods.iter().all(|period| period.from <= period.to));
        let _ = deleted_ranges::read_response(response);
    }
}

/// Returns valid messages for the fuzzer's initial corpus.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![proto::SamplesRequest::from(request(AggregateOp::Sum)).encode_to_vec()];
    for op in OPS {
        let mut row = AggregateRow::new(op, 2);
        for value in [1e300, 1.0, 1e-300] {
            row.add(&[value, 2.0], &[true, true]);
        }
        let labels = Labels::from_pairs([("job", "node")]);
        let rows = vec![(labels.clone(), row.encode().into())];
        let part = PartialAggregates { rows, metric: Some(labels), needs_series: false };
        if let answer::Kind::Samples(response) = write_aggregates(part) {
            seeds.push(response.encode_to_vec());
        }
    }
    let periods = vec![proto::LatePeriod { edge: Some(vec![1; 16].into()), ..Default::default() }];
    let shards = vec![proto::ShardLatePeriods { periods, ..Default::default() }];
    let ranges = vec![proto::TimeRange { from_ms: 1, to_ms: 2 }];
    let series = vec![proto::DeletedSeries { id: vec![1; 16].into(), ranges }];
    for kind in [
        answer::Kind::LatePeriods(proto::LatePeriodsResponse { shards }),
        answer::Kind::DeletedRanges(proto::DeletedRangesResponse { series }),
    ] {
        seeds.push(proto::Answer { kind: Some(kind), report: None }.encode_to_vec());
    }
    seeds
}

/// Adds the same response twice, as if two cores had sent it.
async fn merge(op: AggregateOp, response: proto::SamplesResponse) -> Option<()> {
    let limits = Options::default().limits();
    let mut outputs = Outputs::new(&request(op).samples.computation, &limits);
    for response in [response.clone(), response] {
        let part = read_aggregates(answer::Kind::Samples(response), &limits.memory).ok()?;
        outputs.add_partial(part).await.ok()?;
    }
    let series = outputs.into_series().await.ok()??;
    assert_eq!(series.values.len(), 2 * series.labels.len());
    assert!(series.labels.is_sorted_by(|a, b| a < b));
    Some(())
}

/// A request with two steps.
fn request(op: AggregateOp) -> ShardsRequest {
    let computation = Computation {
        steps: Steps {
            start: Timestamp::from_secs(60),
            end: Timestamp::from_secs(70),
            step: Millis::from_secs(10),
        },
        offset: Millis::from_ms(-5),
        range: Millis::MINUTE,
        function: Some(RangeFunction::Rate),
        aggregation: Some(Aggregation { op, grouping: Grouping::By(vec!["job".into()]) }),
        options: Default::default(),
    };
    let matchers = vec![Matcher::equal("job", "node")];
    let samples = ScanRequest { tenant: Tenant::default(), matchers, computation };
    let reading = Reading {
        naming: Naming::default(),
        idle: Millis::MINUTE,
        complete_to: None,
        held_at: None,
        first_counted: None,
        fills_rollups: true,
        bounds_ns: [5].into(),
        sources: Sources::ALL,
        with_ended_counters: false,
    };
    ShardsRequest { samples, reading }
}
