//! [`SpanSource`]: the interface through which Tributary's own analyses read span metrics, such as
//! the web UI's overview and the search for incidents.

use async_trait::async_trait;
use tributary_model::Tenant;
use tributary_query::source::{
    AggregatedSeries, Aggregation, Computation, ExemplarSet, MAX_HOLD, RangeFunction, ScanOptions,
    Selection, SourceError,
};
use tributary_query::{FineHistograms, Steps};
use tributary_selection::Matcher;
use tributary_store::TimeRange;
use tributary_time::Millis;

/// A source of span metrics under the names of the cluster's configuration. It leaves out the stored
/// series that a selector matches too.
#[async_trait]
pub trait SpanSource: Send + Sync {
    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError>;

    /// Adds up the fine buckets, the calls and the durations of the spans that the request selects,
    /// in one pass. The request has to select all `_bucket` series of one span metric. Its
    /// aggregation is taken for a sum, and its function may not be `Latest`. Series without spans
    /// in any step may be missing.
    ///
    /// Unless `by_step`, the buckets are right only for all steps together, which takes less time.
    async fn fine_histograms(
        &self,
        request: &AggregateRequest,
        by_step: bool,
    ) -> Result<FineHistograms, SourceError>;

    /// Returns the exemplars of the calling and the called side of calls, for a time range of up to
    /// two hours.
    ///
    /// The inbound calls of each service are a series with the service label, which is returned
    /// even if it has no exemplars. The series of outbound calls to addresses also have `peer`,
    /// which is the only label that the matchers may name. If some exemplars are missing, an info
    /// says why.
    async fn call_exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError>;
}

/// A request for a function of the deltas in a time range before each evaluation time, and for an
/// aggregation over the series.
#[derive(Clone, Debug)]
pub struct AggregateRequest {
    pub tenant: Tenant,
    pub matchers: Vec<Matcher>,
    pub steps: Steps,
    /// The selector's `offset` modifier: how far the evaluation times are moved back.
    pub offset: Millis,
    pub function: SampleFunction,
    /// The aggregation over the series. With `None`, the result has a row for each series.
    pub aggregation: Option<Aggregation>,
    /// Whether evaluation times are moved back to complete data.
    pub only_complete: bool,
}

/// A function that is computed from the windows of deltas, without making samples of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampleFunction {
    /// The latest sample.
    Latest { lookback: Millis },
    /// The sum of the deltas whose windows lie in the range.
    Increase { range: Millis },
    /// The increase per second.
    Rate { range: Millis },
}

impl AggregateRequest {
    /// The data that the request reads.
    pub fn selection(&self) -> Selection {
        let TimeRange { from, to } = self.time_range();
        let tenant = self.tenant.clone();
        Selection { tenant, matchers: self.matchers.clone(), start: from, end: to }
    }

    pub(crate) fn time_range(&self) -> TimeRange {
        let hold = if self.only_complete { MAX_HOLD } else { Millis::ZERO };
        TimeRange {
            from: self.steps.start - self.offset - self.function.range() - hold,
            to: self.steps.last() - self.offset,
        }
    }

    pub(crate) fn computation(&self) -> Computation {
        let mut computation = self.function.computation(self.steps, self.aggregation.clone());
        computation.offset = self.offset;
        computation.options.only_complete = self.only_complete;
        computation
    }
}

impl SampleFunction {
    /// The function of a computation. `None` if it needs the samples of deltas.
    pub(crate) fn from_computation(computation: &Computation) -> Option<Self> {
        let range = computation.range;
        match computation.function {
            _ if !computation.options.computes_deltas => None,
            None => Some(SampleFunction::Latest { lookback: range }),
            Some(RangeFunction::Rate) => Some(SampleFunction::Rate { range }),
            Some(RangeFunction::Increase) => Some(SampleFunction::Increase { range }),
            Some(_) => None,
        }
    }

    /// Whether a computation is a `rate` or an `increase` that is computed from windows.
    pub(crate) fn is_rate(computation: &Computation) -> bool {
        Self::from_computation(computation).is_some_and(|function| !function.is_latest())
    }

    /// The computation of this function at some steps, which are not moved back to complete data.
    pub(crate) fn computation(self, steps: Steps, aggregation: Option<Aggregation>) -> Computation {
        let function = match self {
            SampleFunction::Latest { .. } => None,
            SampleFunction::Increase { .. } => Some(RangeFunction::Increase),
            SampleFunction::Rate { .. } => Some(RangeFunction::Rate),
        };
        let options =
            ScanOptions { computes_samples: true, computes_deltas: true, ..ScanOptions::default() };
        let range = self.range();
        Computation { steps, offset: Millis::ZERO, range, function, aggregation, options }
    }

    pub(crate) fn range(self) -> Millis {
        match self {
            SampleFunction::Latest { lookback } => lookback,
            SampleFunction::Increase { range } | SampleFunction::Rate { range } => range,
        }
    }

    pub(crate) fn is_latest(self) -> bool {
        matches!(self, SampleFunction::Latest { .. })
    }
}

/// The time range of the samples that a computation needs.
pub(crate) fn time_range(computation: &Computation) -> TimeRange {
    TimeRange { from: computation.start(), to: computation.steps.last() - computation.offset }
}
