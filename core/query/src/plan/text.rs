//! The span in which a read runs, and by which the report of its query names it.

use std::fmt::{self, Display};

use tracing::{Span, debug_span};
use tributary_model::{Duration, METRIC_NAME};
use tributary_store::{MatchOp, Matcher};

use crate::plan::RangeFunction;
use crate::report::TARGET;
use crate::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, SamplesRequest, TimeMs,
};

/// The span of a read of `what`, such as "labels of ", of the series that match.
pub(super) fn for_matchers(what: &str, matchers: &[Matcher]) -> Span {
    debug_span!(target: TARGET, "select", selector = %format_args!("{what}{}", Selector(matchers)))
}

/// The span of a read of `what` of the series that a request computes from deltas.
pub(super) fn for_aggregate(what: &str, request: &AggregateRequest) -> Span {
    let AggregateRequest { matchers, offset, function, aggregation, .. } = request;
    let range_ms = function.range_ms();
    let function = match function {
        SampleFunction::Latest { .. } => None,
        SampleFunction::Increase { .. } => Some(RangeFunction::Increase),
        SampleFunction::Rate { .. } => Some(RangeFunction::Rate),
    };
    let request = Request { matchers, offset: *offset, function, range_ms, aggregation };
    debug_span!(target: TARGET, "select", selector = %format_args!("{what}{request}"))
}

/// The span of a request that is computed from stored samples.
pub(super) fn for_samples(request: &SamplesRequest) -> Span {
    let SamplesRequest { offset, function, range_ms, .. } = *request;
    let SamplesRequest { matchers, aggregation, .. } = request;
    let request = Request { matchers, offset, function, range_ms, aggregation };
    debug_span!(target: TARGET, "select", selector = %format_args!("stored samples of {request}"))
}

/// Writes matchers in PromQL.
struct Selector<'a>(&'a [Matcher]);

impl Display for Selector<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_name = |one: &&Matcher| one.name() == METRIC_NAME && one.op() == MatchOp::Equal;
        let name = self.0.iter().find(is_name);
        f.write_str(name.map_or("", Matcher::value))?;
        let mut others = self.0.iter().filter(|matcher| !is_name(matcher)).peekable();
        if name.is_some() && others.peek().is_none() {
            return Ok(());
        }
        f.write_str("{")?;
        write_list(f, others)?;
        f.write_str("}")
    }
}

/// Writes a request in PromQL.
struct Request<'a> {
    matchers: &'a [Matcher],
    offset: TimeMs,
    function: Option<RangeFunction>,
    range_ms: TimeMs,
    aggregation: &'a Option<Aggregation>,
}

impl Display for Request<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Request { matchers, offset, function, range_ms, aggregation } = self;
        if let Some(aggregation) = aggregation {
            write_aggregation(f, aggregation)?;
            f.write_str(" (")?;
        }
        let selector = Selector(matchers);
        let range = Duration::ms(range_ms.unsigned_abs());
        match function {
            None => write!(f, "{selector}")?,
            Some(RangeFunction::Timestamp) => write!(f, "timestamp({selector}")?,
            Some(function) => write!(f, "{}({selector}[{range}]", function.name())?,
        }
        if *offset != 0 {
            let sign = if *offset < 0 { "-" } else { "" };
            write!(f, " offset {sign}{}", Duration::ms(offset.unsigned_abs()))?;
        }
        if function.is_some() {
            f.write_str(")")?;
        }
        if aggregation.is_some() {
            f.write_str(")")?;
        }
        Ok(())
    }
}

fn write_aggregation(f: &mut fmt::Formatter<'_>, aggregation: &Aggregation) -> fmt::Result {
    let op = match aggregation.op {
        AggregateOp::Sum => "sum",
        AggregateOp::Avg => "avg",
        AggregateOp::Min => "min",
        AggregateOp::Max => "max",
        AggregateOp::Count => "count",
    };
    let (keyword, labels) = match &aggregation.grouping {
        Grouping::By(labels) => ("by", labels),
        Grouping::Without(labels) => ("without", labels),
    };
    write!(f, "{op} {keyword} (")?;
    write_list(f, labels.iter())?;
    f.write_str(")")
}

fn write_list(f: &mut fmt::Formatter<'_>, items: impl Iterator<Item: Display>) -> fmt::Result {
    for (index, item) in items.enumerate() {
        let separator = if index > 0 { ", " } else { "" };
        write!(f, "{separator}{item}")?;
    }
    Ok(())
}
