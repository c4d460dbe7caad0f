//! A selector of a plan, and the selection that it requests from the source.

use tributary_model::Tenant;
use tributary_store::Matcher;

use super::RangeFunction;
use super::op::{KeptFirst, Op, SelectorId};
use crate::fine::Statistic;
use crate::source::{
    AggregateRequest, Aggregation, Grouping, SampleFunction, SamplesRequest, Selection, TimeMs,
    TopK,
};
use crate::steps::Steps;

#[derive(Debug)]
pub(crate) struct Selector {
    pub(crate) matchers: Vec<Matcher>,
    /// The `offset` modifier: how far the evaluation time is moved back, or forward if negative.
    pub(crate) offset: TimeMs,
    /// The `@` modifier: the time at which the selector is evaluated, whatever the evaluation time.
    pub(crate) at: Option<TimeMs>,
    /// The samples are the results of this query. `None`: they are stored, and selected by the
    /// matchers.
    pub(crate) subquery: Option<Subquery>,
    pub(crate) range_length: RangeLength,
    /// The range function that is applied to the samples of each range.
    pub(crate) function: Option<RangeFunction>,
    pub(crate) aggregation: Option<Aggregation>,
    /// What the next operation computes from the selector's histograms, if it may be computed from
    /// their fine buckets instead.
    pub(crate) statistic: Option<Statistic>,
    /// The series that are needed, if the result is only the operand of `topk` or `bottomk`.
    pub(crate) top_k: Option<TopK>,
}

/// A query that is evaluated at regular times, whose results are the samples of a selector.
#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) plan: Box<Plan>,
    /// `None`: the engine's default.
    pub(crate) step: Option<TimeMs>,
}

/// The length of the time range that a selector reads before each evaluation time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RangeLength {
    Lookback,
    Range(TimeMs),
}

impl RangeLength {
    pub(crate) fn millis(self, lookback: TimeMs) -> TimeMs {
        match self {
            RangeLength::Lookback => lookback,
            RangeLength::Range(range) => range,
        }
    }
}

impl Selector {
    /// The times at which the selector is evaluated.
    pub(crate) fn steps(&self, steps: Steps) -> Steps {
        self.at.map_or(steps, Steps::instant)
    }

    /// The times at which the subquery is evaluated: multiples of its step.
    pub(crate) fn substeps(&self, steps: Steps, step: TimeMs) -> Steps {
        let steps = self.steps(steps);
        let after = steps.start - self.offset - self.range_length.millis(0);
        let aligned = after / step * step;
        let start = if aligned <= after { aligned + step } else { aligned };
        Steps { start, end: (steps.last() - self.offset).max(start), step }
    }

    /// The data to fetch for these evaluation times. `hold` is how far an evaluation time may be
    /// moved back to reach complete data.
    pub(crate) fn selection(
        &self,
        tenant: &Tenant,
        steps: Steps,
        lookback: TimeMs,
        hold: TimeMs,
    ) -> Selection {
        let steps = self.steps(steps);
        Selection {
            tenant: tenant.clone(),
            matchers: self.matchers.clone(),
            start: steps.start - self.offset - self.range_length.millis(lookback) - hold,
            end: steps.last() - self.offset,
        }
    }

    /// The request for a source that can apply the selector's function and its aggregation. `None`
    /// if no source can.
    pub(crate) fn aggregate_request(
        &self,
        tenant: &Tenant,
        steps: Steps,
        lookback: TimeMs,
        only_complete: bool,
    ) -> Option<AggregateRequest> {
        if self.subquery.is_some() {
            return None;
        }
        let function = match (self.range_length, self.function) {
            (RangeLength::Lookback, None) => SampleFunction::Latest { lookback_ms: lookback },
            (RangeLength::Range(range_ms), Some(RangeFunction::Rate)) => {
                SampleFunction::Rate { range_ms }
            }
            (RangeLength::Range(range_ms), Some(RangeFunction::Increase)) => {
                SampleFunction::Increase { range_ms }
            }
            _ => return None,
        };
        Some(AggregateRequest {
            tenant: tenant.clone(),
            matchers: self.matchers.clone(),
            steps,
            offset: self.offset,
            function,
            aggregation: self.aggregation.clone(),
            only_complete,
        })
    }

    /// The request for pushdown of the selector's function and aggregation to stored samples.
    /// `steps` are the selector's own.
    pub(crate) fn samples_request(
        &self,
        tenant: &Tenant,
        steps: Steps,
        lookback: TimeMs,
    ) -> Option<SamplesRequest> {
        let is_computable = match self.function {
            Some(function) => !function.takes_scalar(),
            // The result of a range selector alone is its samples.
            None => self.range_length == RangeLength::Lookback,
        };
        if !is_computable || self.subquery.is_some() {
            return None;
        }
        Some(SamplesRequest {
            tenant: tenant.clone(),
            matchers: self.matchers.clone(),
            steps,
            offset: self.offset,
            range_ms: self.range_length.millis(lookback),
            function: self.function,
            aggregation: self.aggregation.clone(),
        })
    }

    /// Whether both selectors have the same result.
    pub(super) fn is_same(&self, other: &Selector) -> bool {
        self.function == other.function
            && self.aggregation == other.aggregation
            && self.statistic == other.statistic
            && self.needs_same_samples(other)
    }

    pub(crate) fn needs_same_samples(&self, other: &Selector) -> bool {
        let alike = |a: &Matcher, b: &Matcher| {
            (a.name(), a.op(), a.value()) == (b.name(), b.op(), b.value())
        };
        self.subquery.is_none()
            && other.subquery.is_none()
            && self.at == other.at
            && self.offset == other.offset
            && self.range_length == other.range_length
            && self.matchers.len() == other.matchers.len()
            && self.matchers.iter().zip(&other.matchers).all(|(a, b)| alike(a, b))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) root: Root,
    /// All distinct selectors of the query.
    pub(crate) selectors: Vec<Selector>,
    /// The order of an instant query's result: by group, and in each by value. `None`: by labels.
    pub(crate) sorted_by: Option<(KeptFirst, Grouping)>,
    /// Whether the query sorts anything.
    pub(crate) sorts: bool,
}

impl Plan {
    /// The plan that applies a function to the samples of its only selector. Without a function, it
    /// takes the latest sample in each range.
    pub(crate) fn for_function(
        function: Option<RangeFunction>,
        range_ms: TimeMs,
        offset: TimeMs,
    ) -> Self {
        let selector = Selector {
            matchers: Vec::new(),
            offset,
            at: None,
            subquery: None,
            range_length: RangeLength::Range(range_ms),
            function,
            aggregation: None,
            statistic: None,
            top_k: None,
        };
        let root = Root::Program(vec![Op::Select(SelectorId(0))]);
        Plan { root, selectors: vec![selector], ..Plan::default() }
    }
}

impl Default for Root {
    fn default() -> Self {
        Root::Text(String::new())
    }
}

#[derive(Debug)]
pub(crate) enum Root {
    /// A program that leaves one scalar or vector on the stack.
    Program(Vec<Op>),
    /// The query is only a range selector: its result is the stored samples.
    Samples(SelectorId),
    Text(String),
}
