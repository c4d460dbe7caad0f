//! Converts requests to the messages of `query.proto` and back. Decoding validates what protobuf
//! cannot, such as value ranges and required fields.

use tributary_model::codec::DecodeError::{self, Bad};
use tributary_model::{Family, Layout, Naming, Tenant};
use tributary_proto::EdgeId;
use tributary_proto::query as proto;
use tributary_proto::query::sums_request::{self, Function};
use tributary_proto::query::{aggregation, matcher};
use tributary_query::source::{AggregateOp, Aggregation, Grouping, Selection};
use tributary_query::{MAX_DISTANCE, Steps};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{RetentionCutoffs, TimeRange};
use tributary_time::{Millis, Timestamp};

use crate::reading::{ReadRequest, Reading, Sources};
use crate::selector::requested_series::named_metric;
use crate::shards::watermarks::AwaitedData;
use crate::span_source::{AggregateRequest, SampleFunction};
use crate::sums::deleted::DeletedServices;
use crate::sums::request::{Content, Origin, SumsRequest, Target};

/// The maximum number of steps in a decoded request. It is higher than any core permits for a
/// query.
const MAX_STEPS: usize = 1 << 24;
/// The maximum number of shorter ranges in a decoded request. It is higher than the number that any
/// core reads together.
const MAX_SHORTER_RANGES: usize = 64;

impl From<ReadRequest> for proto::ReadRequest {
    fn from(request: ReadRequest) -> Self {
        let Naming { calls, latency, unit_ns, service, span_name, kind, status, has_job } =
            request.reading.naming;
        proto::ReadRequest {
            tenant: request.selection.tenant.as_str().to_owned(),
            matchers: request.selection.matchers.iter().map(write_matcher).collect(),
            start_ms: request.selection.start.as_ms(),
            end_ms: request.selection.end.as_ms(),
            naming: Some(proto::Naming {
                calls,
                latency,
                unit_ns,
                service,
                span_name,
                kind,
                status,
                has_job,
            }),
            idle_ms: request.reading.idle.as_ms(),
            complete_to_ms: request.reading.complete_to.map(Timestamp::as_ms),
            held_at_ms: request.reading.held_at.map(Timestamp::as_ms),
            first_counted_ms: request.reading.first_counted.map(Timestamp::as_ms),
            fills_rollups: request.reading.fills_rollups,
            bounds_ns: request.reading.bounds_ns.to_vec(),
            first_counted_in_all_families: request.reading.first_counted.is_some(),
            only_stored: request.reading.sources == Sources::STORED,
            without_span_metrics: !request.reading.sources.span_metrics,
            without_otlp_deltas: !request.reading.sources.otlp_deltas,
            without_stored: !request.reading.sources.stored,
            with_ended_counters: request.reading.with_ended_counters,
        }
    }
}

impl TryFrom<proto::ReadRequest> for ReadRequest {
    type Error = DecodeError;

    fn try_from(request: proto::ReadRequest) -> Result<Self, DecodeError> {
        let proto::Naming { calls, latency, unit_ns, service, span_name, kind, status, has_job } =
            request.naming.filter(|naming| naming.unit_ns > 0).ok_or(Bad("naming"))?;
        let tenant = read_tenant(&request.tenant)?;
        let matchers = request.matchers.into_iter().map(read_matcher).collect::<Result<_, _>>()?;
        let layout = Layout::new(Layout::MIN_WINDOW, request.bounds_ns).ok_or(Bad("bounds"))?;
        Ok(ReadRequest {
            selection: Selection {
                tenant,
                matchers,
                start: Timestamp::from_ms(request.start_ms),
                end: Timestamp::from_ms(request.end_ms),
            },
            reading: Reading {
                naming: Naming {
                    calls,
                    latency,
                    unit_ns,
                    service,
                    span_name,
                    kind,
                    status,
                    has_job,
                },
                idle: Millis::from_ms(request.idle_ms).abs(),
                complete_to: request.complete_to_ms.map(Timestamp::from_ms),
                held_at: request.held_at_ms.map(Timestamp::from_ms),
                first_counted: request.first_counted_ms.map(Timestamp::from_ms),
                fills_rollups: request.fills_rollups,
                bounds_ns: layout.bounds_ns().into(),
                sources: Sources {
                    span_metrics: !request.without_span_metrics && !request.only_stored,
                    otlp_deltas: !request.without_otlp_deltas && !request.only_stored,
                    stored: !request.without_stored,
                },
                with_ended_counters: request.with_ended_counters,
            },
        })
    }
}

impl From<SumsRequest> for proto::SumsRequest {
    fn from(request: SumsRequest) -> Self {
        let SumsRequest { aggregate, reading, cutoffs, target, content, origin, .. } = request;
        let AggregateRequest { tenant, matchers, steps, .. } = aggregate;
        let selection = Selection { tenant, matchers, start: steps.start, end: steps.end };
        let function = match aggregate.function {
            SampleFunction::Latest { .. } => Function::Latest,
            SampleFunction::Increase { .. } => Function::Increase,
            SampleFunction::Rate { .. } => Function::Rate,
        };
        let target = match target {
            Target::Named => sums_request::Target::Named,
            Target::AttributeSums => sums_request::Target::AttributeSums,
            Target::OtlpDeltas => sums_request::Target::OtlpDeltas,
        };
        let content = match content {
            Content::Values => sums_request::Content::Values,
            Content::FineBuckets => sums_request::Content::FineBuckets,
            Content::Histograms => sums_request::Content::Histograms,
        };
        let (reads_aggregates, deletes) = match origin {
            Origin::LabelSets => (false, Vec::new()),
            Origin::Aggregates(deletes) => (true, deletes),
        };
        proto::SumsRequest {
            read: Some(ReadRequest { selection, reading }.into()),
            step_ms: steps.step.as_ms(),
            offset_ms: aggregate.offset.as_ms(),
            function: function.into(),
            range_ms: aggregate.function.range().as_ms(),
            aggregation: aggregate.aggregation.map(write_aggregation),
            only_complete: aggregate.only_complete,
            cutoffs: Some(write_cutoffs(cutoffs)),
            target: target.into(),
            content: content.into(),
            reads_aggregates,
            deletes: deletes.into_iter().map(write_delete).collect(),
            shorter_ranges_ms: request.shorter_ranges.into_iter().map(Millis::as_ms).collect(),
        }
    }
}

impl TryFrom<proto::SumsRequest> for SumsRequest {
    type Error = DecodeError;

    fn try_from(request: proto::SumsRequest) -> Result<Self, DecodeError> {
        let range = Millis::from_ms(request.range_ms);
        let offset = Millis::from_ms(request.offset_ms);
        check_range(range, offset)?;
        let function = match request.function() {
            Function::Latest => SampleFunction::Latest { lookback: range },
            Function::Increase => SampleFunction::Increase { range },
            Function::Rate => SampleFunction::Rate { range },
            Function::Unspecified => return Err(Bad("function")),
        };
        let target = match request.target() {
            sums_request::Target::Named => Target::Named,
            sums_request::Target::AttributeSums => Target::AttributeSums,
            sums_request::Target::OtlpDeltas => Target::OtlpDeltas,
            sums_request::Target::Unspecified => return Err(Bad("target")),
        };
        let content = match request.content() {
            sums_request::Content::Values => Content::Values,
            sums_request::Content::FineBuckets => Content::FineBuckets,
            sums_request::Content::Histograms => Content::Histograms,
            sums_request::Content::Unspecified => return Err(Bad("content")),
        };
        let deletes = request.deletes.into_iter().map(read_delete).collect::<Result<_, _>>()?;
        let origin =
            if request.reads_aggregates { Origin::Aggregates(deletes) } else { Origin::LabelSets };
        let read = request.read.ok_or(Bad("selection"))?;
        let in_all_families = read.first_counted_in_all_families;
        let ReadRequest { selection, mut reading } = read.try_into()?;
        let named = named_metric(&selection.matchers, &reading.naming);
        // Cores up to release 0.2.0 mean `first_counted` only for spans and for attribute sums.
        if !in_all_families && !matches!(named, Some((Family::Spans | Family::Sum(_), _))) {
            reading.first_counted = None;
        }
        let steps = read_steps(&selection, request.step_ms)?;
        let shorter_ranges: Vec<_> =
            request.shorter_ranges_ms.into_iter().map(Millis::from_ms).collect();
        check_shorter_ranges(&shorter_ranges, function, steps)?;
        let aggregate = AggregateRequest {
            tenant: selection.tenant,
            matchers: selection.matchers,
            steps,
            offset,
            function,
            aggregation: request.aggregation.map(read_aggregation).transpose()?,
            only_complete: request.only_complete,
        };
        let cutoffs = read_cutoffs(request.cutoffs)?;
        Ok(SumsRequest { aggregate, reading, cutoffs, target, content, origin, shorter_ranges })
    }
}

fn check_shorter_ranges(
    ranges: &[Millis],
    function: SampleFunction,
    steps: Steps,
) -> Result<(), DecodeError> {
    let Some((longest, shortest)) = ranges.first().zip(ranges.last()) else {
        return Ok(());
    };
    let is_valid = steps.count() == 1
        && !function.is_latest()
        && ranges.len() <= MAX_SHORTER_RANGES
        && ranges.is_sorted_by(|a, b| a > b)
        && *longest < function.range()
        && *shortest >= Millis::ZERO;
    if is_valid { Ok(()) } else { Err(Bad("shorter ranges")) }
}

pub(crate) fn check_range(range: Millis, offset: Millis) -> Result<(), DecodeError> {
    if !(Millis::ZERO..=MAX_DISTANCE).contains(&range) || offset.abs() > MAX_DISTANCE {
        return Err(Bad("range or offset"));
    }
    Ok(())
}

/// The evaluation times from the start to the end of a selection.
pub(crate) fn read_steps(selection: &Selection, step_ms: i64) -> Result<Steps, DecodeError> {
    let steps =
        Steps { start: selection.start, end: selection.end, step: Millis::from_ms(step_ms) };
    steps.check(MAX_STEPS).map_err(|_| Bad("steps"))?;
    Ok(steps)
}

pub(crate) fn write_cutoffs(cutoffs: RetentionCutoffs) -> proto::Cutoffs {
    let RetentionCutoffs { raw, minutes, hours, exemplars, samples } = cutoffs;
    proto::Cutoffs {
        raw_ms: raw.as_ms(),
        minutes_ms: minutes.as_ms(),
        hours_ms: hours.as_ms(),
        exemplars_ms: exemplars.as_ms(),
        samples_ms: samples.as_ms(),
    }
}

pub(crate) fn read_cutoffs(
    cutoffs: Option<proto::Cutoffs>,
) -> Result<RetentionCutoffs, DecodeError> {
    let proto::Cutoffs { raw_ms, minutes_ms, hours_ms, exemplars_ms, samples_ms } =
        cutoffs.ok_or(Bad("cutoffs"))?;
    Ok(RetentionCutoffs {
        raw: Timestamp::from_ms(raw_ms),
        minutes: Timestamp::from_ms(minutes_ms),
        hours: Timestamp::from_ms(hours_ms),
        exemplars: Timestamp::from_ms(exemplars_ms),
        samples: Timestamp::from_ms(samples_ms),
    })
}

pub(crate) fn write_range(TimeRange { from, to }: TimeRange) -> proto::TimeRange {
    proto::TimeRange { from_ms: from.as_ms(), to_ms: to.as_ms() }
}

pub(crate) fn read_range(proto::TimeRange { from_ms, to_ms }: proto::TimeRange) -> TimeRange {
    TimeRange { from: Timestamp::from_ms(from_ms), to: Timestamp::from_ms(to_ms) }
}

pub(crate) fn write_delete(delete: DeletedServices) -> proto::Delete {
    proto::Delete { range: Some(write_range(delete.range)), services: delete.services().to_vec() }
}

pub(crate) fn read_delete(delete: proto::Delete) -> Result<DeletedServices, DecodeError> {
    let range = read_range(delete.range.ok_or(Bad("range of a delete"))?);
    Ok(DeletedServices::new(range, delete.services))
}

/// Builds the first request to a core, which asks for the state of its shards. It asks for all
/// deletes, since any read of the query may need them.
pub(crate) fn write_open(tenant: &Tenant, awaited: &AwaitedData) -> proto::request::Kind {
    proto::request::Kind::Open(proto::OpenRequest {
        tenant: tenant.as_str().to_owned(),
        deletes: Some(write_range(TimeRange::ALL)),
        requested_to_ms: awaited.requested_to.as_ms(),
        overdue_before_ms: Some(awaited.overdue_before.as_ms()),
        not_awaited: awaited.not_awaited.iter().map(|edge| edge.0.to_vec().into()).collect(),
    })
}

pub(crate) fn read_awaited(request: &proto::OpenRequest) -> Result<AwaitedData, DecodeError> {
    let edges = request.not_awaited.iter().map(|id| id[..].try_into().map_err(|_| Bad("edge")));
    let not_awaited = edges.map(|id| id.map(EdgeId)).collect::<Result<_, _>>()?;
    let requested_to = Timestamp::from_ms(request.requested_to_ms);
    let overdue_before = request.overdue_before_ms.map_or(Timestamp::MIN, Timestamp::from_ms);
    Ok(AwaitedData { requested_to, overdue_before, not_awaited })
}

pub(crate) fn read_tenant(name: &str) -> Result<Tenant, DecodeError> {
    Tenant::new(name).map_err(|_| Bad("tenant"))
}

fn write_matcher(matcher: &Matcher) -> proto::Matcher {
    let op = match matcher.op() {
        MatchOp::Equal => matcher::Op::Equal,
        MatchOp::NotEqual => matcher::Op::NotEqual,
        MatchOp::Regex => matcher::Op::Regex,
        MatchOp::NotRegex => matcher::Op::NotRegex,
    };
    proto::Matcher { name: matcher.name().into(), op: op.into(), value: matcher.value().into() }
}

fn read_matcher(matcher: proto::Matcher) -> Result<Matcher, DecodeError> {
    let op = match matcher.op() {
        matcher::Op::Equal => MatchOp::Equal,
        matcher::Op::NotEqual => MatchOp::NotEqual,
        matcher::Op::Regex => MatchOp::Regex,
        matcher::Op::NotRegex => MatchOp::NotRegex,
        matcher::Op::Unspecified => return Err(Bad("operator of a matcher")),
    };
    Matcher::new(matcher.name, op, matcher.value).map_err(|_| Bad("regular expression"))
}

pub(crate) fn write_aggregation(Aggregation { op, grouping }: Aggregation) -> proto::Aggregation {
    let op = match op {
        AggregateOp::Sum => aggregation::Op::Sum,
        AggregateOp::Avg => aggregation::Op::Avg,
        AggregateOp::Min => aggregation::Op::Min,
        AggregateOp::Max => aggregation::Op::Max,
        AggregateOp::Count => aggregation::Op::Count,
    };
    match grouping {
        Grouping::By(labels) => proto::Aggregation { op: op.into(), without: false, labels },
        Grouping::Without(labels) => proto::Aggregation { op: op.into(), without: true, labels },
    }
}

pub(crate) fn read_aggregation(
    aggregation: proto::Aggregation,
) -> Result<Aggregation, DecodeError> {
    let op = match aggregation.op() {
        aggregation::Op::Sum => AggregateOp::Sum,
        aggregation::Op::Avg => AggregateOp::Avg,
        aggregation::Op::Min => AggregateOp::Min,
        aggregation::Op::Max => AggregateOp::Max,
        aggregation::Op::Count => AggregateOp::Count,
        aggregation::Op::Unspecified => return Err(Bad("operator of an aggregation")),
    };
    if !aggregation.labels.is_sorted() {
        return Err(Bad("order of the labels of an aggregation"));
    }
    let grouping = if aggregation.without { Grouping::Without } else { Grouping::By };
    Ok(Aggregation { op, grouping: grouping(aggregation.labels) })
}
