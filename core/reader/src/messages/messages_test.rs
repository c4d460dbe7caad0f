//! Tests the round trips and the validation of messages. The tests in `crate::tests` send each kind
//! of request to a real store.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tributary_model::{
    Exemplar, Labels, Naming, NativeHistogram, SampleExemplar, SampleValue, SpanIds, Tenant,
};
use tributary_proto::query::{self as proto, answer};
use tributary_proto::{BootId, EdgeId, ProducerId};
use tributary_query::source::{
    AggregateOp, Aggregation, Computation, ExemplarSet, Grouping, RangeFunction, ScanRequest,
    Series, SeriesExemplars,
};
use tributary_query::{MemoryCheck, Steps};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{Completeness, NameFilter, RetentionCutoffs, TenantContent, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::answers::*;
use super::samples::{read_aggregates, write_aggregates};
use crate::reading::{Reading, Sources};
use crate::samples::request::{PartialAggregates, ShardsRequest};
use crate::series::shard_reader::PartOfSeries;
use crate::span_source::{AggregateRequest, SampleFunction};
use crate::sums::adder::Findings;
use crate::sums::deleted::DeletedServices;
use crate::sums::job::{NodeSums, PartialSums};
use crate::sums::request::{Content, Origin, SumsRequest, Target};

fn at(ms: i64) -> Timestamp {
    Timestamp::from_ms(ms)
}

fn ms(ms: i64) -> Millis {
    Millis::from_ms(ms)
}

fn sent<M: Message + Default>(message: M) -> M {
    M::decode(&message.encode_to_vec()[..]).unwrap()
}

fn answered(kind: answer::Kind) -> answer::Kind {
    sent(proto::Answer { kind: Some(kind), report: None }).kind.unwrap()
}

fn labels(service: &str) -> Labels {
    Labels::from_pairs([("service_name", service), ("x", "y")])
}

/// Builds a request for sums. Its message contains a `ReadRequest`, so it also covers the requests
/// for series, labels and exemplars.
fn aggregate(function: SampleFunction, aggregation: Option<Aggregation>) -> SumsRequest {
    let ops = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
    let aggregate = AggregateRequest {
        tenant: Tenant::new("shop").unwrap(),
        matchers: ops.map(|op| Matcher::new("a", op, "b|c").unwrap()).into(),
        steps: Steps { start: at(-5), end: at(100), step: ms(10) },
        offset: ms(-7),
        function,
        aggregation,
        only_complete: true,
    };
    let reading = Reading {
        held_at: Some(at(-3)),
        first_counted: None,
        fills_rollups: true,
        naming: Naming::default(),
        idle: ms(60),
        complete_to: Some(at(0)),
        bounds_ns: [5].into(),
        sources: Sources::STORED,
        with_ended_counters: true,
    };
    SumsRequest {
        aggregate,
        reading,
        cutoffs: RetentionCutoffs {
            raw: at(2),
            minutes: at(1),
            hours: at(-1),
            exemplars: at(3),
            samples: at(4),
        },
        target: Target::OtlpDeltas,
        content: Content::FineBuckets,
        shorter_ranges: Vec::new(),
        origin: Origin::Aggregates(deletes()),
    }
}

fn deletes() -> Vec<DeletedServices> {
    let range = TimeRange { from: Timestamp::MIN, to: at(9) };
    vec![DeletedServices::new(range, vec!["a", ""])]
}

fn sums() -> NodeSums {
    let outputs = vec![(labels("a"), Bytes::from("sums")), (labels("a"), Bytes::from("more"))];
    let findings = Findings {
        first_sample: Some(at(-3)),
        wider_window: Some(Millis::MINUTE),
        has_other_bounds: true,
    };
    NodeSums::Sums(PartialSums { outputs, findings })
}

#[test]
fn requests_survive_a_round_trip() {
    use AggregateOp::{Avg, Count, Max, Min, Sum};
    let rate = |op, grouping| {
        aggregate(SampleFunction::Rate { range: ms(30) }, Some(Aggregation { op, grouping }))
    };
    let by = [Sum, Avg, Min, Max, Count].map(|op| rate(op, Grouping::By(Vec::new())));
    for request in by.into_iter().chain([
        rate(Sum, Grouping::Without(vec!["x".into(), "y".into()])),
        aggregate(SampleFunction::Latest { lookback: ms(1) }, None),
        aggregate(SampleFunction::Increase { range: ms(2) }, None),
    ]) {
        let received = SumsRequest::try_from(sent(proto::SumsRequest::from(request.clone())));
        assert_eq!(format!("{:?}", received.unwrap()), format!("{request:?}"));
    }
}

#[test]
fn answers_survive_a_round_trip() {
    let memory = &MemoryCheck::default();
    let producer = ProducerId { edge: EdgeId([3; 16]), boot: BootId([4; 8]) };
    let live = Arc::from([(producer, Timestamp::MIN)]);
    let states = vec![ShardState {
        completeness: Completeness { complete_to: Some(at(0)), live },
        cutoffs: RetentionCutoffs {
            raw: at(2),
            minutes: at(1),
            hours: at(-1),
            exemplars: at(3),
            samples: at(4),
        },
        bounds: vec![(at(7), vec![5, 6])],
        deletes: deletes(),
        history_revision: Some(3),
        content: Some(TenantContent {
            has_groups: true,
            has_otlp_counters: false,
            metrics: NameFilter(5 << 70 | 9),
            metrics_from: at(8),
        }),
    }];
    assert_eq!(read_open(answered(write_open(states.iter().cloned())), 1), Ok(states));

    let times: Arc<[Timestamp]> = Arc::from([-5, 10_000, 20_000].map(at));
    let series_with = |values| Series {
        labels: labels("a"),
        times: times.clone(),
        values,
        natives: Default::default(),
        complete_to: None,
    };
    let histogram =
        SampleValue::from(&"{{count:1 buckets:[1]}}".parse::<NativeHistogram>().unwrap());
    let series = vec![
        Series {
            labels: labels("b"),
            complete_to: Some(at(7)),
            ..series_with(vec![0.0, 1.0, 2.0])
        },
        series_with(vec![0.5, f64::INFINITY, f64::NAN]),
        Series { times: Arc::from([at(3)]), ..series_with(vec![-0.0]) },
        Series::from_points(
            labels("h"),
            &[(at(1), 2.0.into()), (at(2), histogram.clone()), (at(3), histogram)],
            memory,
        )
        .unwrap(),
    ];
    let part = PartOfSeries { series, has_span_metrics: true };
    let received = read_series(answered(write_series(&part)), memory).unwrap();
    assert_eq!(format!("{received:?}"), format!("{part:?}"));
    assert!(Arc::ptr_eq(&received.series[0].times, &received.series[1].times));

    let ids = SpanIds { trace: [1; 16], span: [2; 8] };
    let exemplars = vec![Exemplar { duration_ns: 7, end: at(-8), ids }; 2];
    let sample_exemplars = vec![(at(9), SampleExemplar { value: 0.5, labels: labels("e") })];
    let series =
        vec![SeriesExemplars { labels: labels("a"), exemplars, unit_ns: 1_000, sample_exemplars }];
    let set = ExemplarSet { series, warnings: Vec::new(), infos: vec!["a note".into()] };
    assert_eq!(read_exemplars(answered(write_exemplars(&set)), memory), Ok(set));

    assert_eq!(read_sums(answered(write_sums(sums())), memory), Ok(sums()));
    let lacking = || NodeSums::LackingLabel("region".into());
    assert_eq!(read_sums(answered(write_sums(lacking())), memory), Ok(lacking()));
}

#[test]
fn invalid_requests_are_refused() {
    let is_refused = |damage: fn(&mut proto::SumsRequest)| {
        let mut request = aggregate(SampleFunction::Rate { range: ms(30) }, None).into();
        damage(&mut request);
        SumsRequest::try_from(request).is_err()
    };
    assert!(is_refused(|request| request.step_ms = 0));
    assert!(is_refused(|request| request.function = 99));
    assert!(is_refused(|request| request.offset_ms = i64::MIN));
    assert!(is_refused(|request| request.read.as_mut().unwrap().naming = None));
    assert!(is_refused(|request| request.read.as_mut().unwrap().matchers[2].value = "(".into()));
}

#[test]
fn shorter_ranges_need_one_step_and_descending_lengths() {
    let is_accepted = |end, shorter_ranges_ms: &[i64]| {
        let mut request = aggregate(SampleFunction::Rate { range: ms(300) }, None);
        let shorter_ranges: Vec<_> = shorter_ranges_ms.iter().copied().map(ms).collect();
        request.aggregate.steps = Steps { start: at(0), end: at(end), step: ms(10) };
        request.shorter_ranges.clone_from(&shorter_ranges);
        let received = SumsRequest::try_from(proto::SumsRequest::from(request));
        received.is_ok_and(|request| request.shorter_ranges == shorter_ranges)
    };
    assert!(is_accepted(0, &[20, 10]));
    assert!(!is_accepted(10, &[20, 10]));
    let too_many: Vec<i64> = (0..100).rev().collect();
    for invalid in [&[10, 20][..], &[300], &[10, -1], &too_many] {
        assert!(!is_accepted(0, invalid), "{invalid:?}");
    }
}

#[test]
fn invalid_answers_are_refused() {
    let is_refused = |damage: fn(&mut proto::SumsResponse)| {
        let answer::Kind::Sums(mut answer) = write_sums(sums()) else { panic!() };
        damage(&mut answer);
        read_sums(answer::Kind::Sums(answer), &MemoryCheck::default()).is_err()
    };
    assert!(is_refused(|answer| answer.wider_window_ms = Some(0)));
    assert!(is_refused(|answer| answer.sums.truncate(1)));
    assert!(is_refused(|answer| answer.labels.as_mut().unwrap().texts.truncate(1)));
    assert!(is_refused(|answer| answer.labels.as_mut().unwrap().sizes.push(1)));
    assert!(is_refused(|answer| answer.labels.as_mut().unwrap().sizes.push(0)));
}

fn samples_request(function: Option<RangeFunction>) -> ShardsRequest {
    let SumsRequest { aggregate, reading, .. } =
        aggregate(SampleFunction::Rate { range: ms(30) }, None);
    let AggregateRequest { tenant, matchers, steps, offset, .. } = aggregate;
    let grouping = Grouping::Without(vec!["x".into()]);
    let aggregation = Some(Aggregation { op: AggregateOp::Avg, grouping });
    let options = Default::default();
    let computation = Computation { steps, offset, range: ms(30), function, aggregation, options };
    let samples = ScanRequest { tenant, matchers, computation };
    ShardsRequest { samples, reading }
}

#[test]
fn requests_for_stored_samples_survive_a_round_trip_unless_they_are_invalid() {
    for function in [None, Some(RangeFunction::Timestamp), Some(RangeFunction::Present)] {
        let received =
            ShardsRequest::try_from(sent(proto::SamplesRequest::from(samples_request(function))));
        assert_eq!(format!("{:?}", received.unwrap()), format!("{:?}", samples_request(function)));
    }
    let is_refused = |damage: fn(&mut proto::SamplesRequest)| {
        let mut request = samples_request(None).into();
        damage(&mut request);
        ShardsRequest::try_from(request).is_err()
    };
    assert!(is_refused(|request| request.step_ms = 0));
    assert!(is_refused(|request| request.range_ms = i64::MAX));
    assert!(is_refused(|request| request.read.as_mut().unwrap().end_ms = 1 << 40));
    assert!(is_refused(|request| request.function = Some("abs".into())));
    assert!(is_refused(|request| request.function = Some("quantile_over_time".into())));
}

#[test]
fn aggregates_of_stored_samples_survive_a_round_trip_unless_they_are_invalid() {
    let memory = &MemoryCheck::default();
    let part = || PartialAggregates {
        rows: vec![(labels("a"), Bytes::from("row"))],
        metric: Some(Labels::default()),
        needs_series: true,
    };
    assert_eq!(read_aggregates(answered(write_aggregates(part())), memory), Ok(part()));
    let is_refused = |damage: fn(&mut proto::SamplesResponse)| {
        let answer::Kind::Samples(mut answer) = write_aggregates(part()) else { panic!() };
        damage(&mut answer);
        read_aggregates(answer::Kind::Samples(answer), memory).is_err()
    };
    assert!(is_refused(|answer| answer.rows.clear()));
    assert!(is_refused(|answer| answer.metric.as_mut().unwrap().sizes.push(0)));
}
