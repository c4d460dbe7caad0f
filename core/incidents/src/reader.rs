//! Reads exact counts from all shards.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tributary_model::{Family, Labels, METRIC_NAME, Metric, NESTED, Naming, Tenant};
use tributary_query::Warning;
use tributary_query::source::{AggregateOp, Aggregation, Grouping, SourceError};
use tributary_query::{FineHistogram, HistogramSeries, Steps};
use tributary_reader::{AggregateRequest, SampleFunction, SpanSource};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use crate::subject::{ENVIRONMENTS, REGION, Slice};

pub(crate) const FAILED: &str = "STATUS_CODE_ERROR";

/// The times with `start < time <= end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub start: Timestamp,
    pub end: Timestamp,
}

/// Reads the span metrics of a tenant, limited to the series that `matchers` select.
pub struct Reader<'a> {
    pub source: &'a dyn SpanSource,
    pub tenant: &'a Tenant,
    pub naming: &'a Naming,
    pub matchers: Vec<Matcher>,
    /// The completeness time. Later counts are too low, because some edges have not sent them yet.
    pub complete_to: Timestamp,
    /// Collects the warnings of all reads.
    pub warnings: Mutex<BTreeSet<Warning>>,
}

/// The series that a read selects: a metric family, and label matchers within it.
#[derive(Clone)]
pub(crate) struct Scope {
    family: Family,
    matchers: Vec<Matcher>,
}

/// Label sets, each with its number of spans in each step.
pub(crate) type Counts = Vec<(Labels, Vec<f64>)>;

impl Period {
    pub fn length(self) -> Millis {
        self.end - self.start
    }

    /// The evaluation times that divide the period into steps: the end of each step.
    fn steps(self, step: Millis) -> Steps {
        Steps { start: self.start + step, end: self.end, step }
    }

    pub(crate) fn earlier_by(self, offset: Millis) -> Period {
        Period { start: self.start - offset, end: self.end - offset }
    }
}

impl Scope {
    pub(crate) fn new(family: Family) -> Self {
        Scope { family, matchers: Vec::new() }
    }

    /// The scope of the spans in a metric family that count as requests: server and consumer spans,
    /// and spans without a parent.
    pub(crate) fn requests(family: Family) -> Self {
        Scope::new(family).with(NESTED, "")
    }

    pub(crate) fn with(&self, label: &str, value: &str) -> Self {
        self.and(Matcher::new(label, MatchOp::Equal, value).ok())
    }

    /// Narrows the scope to the series whose label has any of `values`, or with a negated `op` none
    /// of them. `op` has to take a regular expression. If there are no values, or too many for one
    /// expression, the scope stays as it is.
    pub(crate) fn with_any(
        &self,
        label: &str,
        op: MatchOp,
        values: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        let values: Vec<_> = values.into_iter().collect();
        match (&values[..], op) {
            ([], _) => self.clone(),
            ([value], MatchOp::Regex) => self.with(label, value.as_ref()),
            _ => {
                let escaped: Vec<_> =
                    values.iter().map(|value| regex::escape(value.as_ref())).collect();
                self.with_pattern(label, op, escaped.join("|"))
            }
        }
    }

    /// Narrows the scope by a matcher with a pattern. If the pattern is too large for a matcher,
    /// the scope stays as it is.
    pub(crate) fn with_pattern(&self, label: &str, op: MatchOp, pattern: String) -> Self {
        self.and(Matcher::new(label, op, pattern).ok())
    }

    /// Narrows the scope to one environment and region. Several label names can hold the
    /// environment, and a span has at most one of them, so each may also be absent.
    pub(crate) fn within(&self, Slice { environment, region }: &Slice) -> Self {
        let mut scope = self.with_any(REGION, MatchOp::Regex, region);
        if let Some(name) = environment {
            for label in ENVIRONMENTS {
                scope = scope.with_any(label, MatchOp::Regex, [name, ""]);
            }
        }
        scope
    }

    /// Whether the scope selects calls to dependencies, and not the requests of services.
    pub(crate) fn has_calls(&self) -> bool {
        self.family == Family::Dependencies
    }

    fn and(&self, matcher: Option<Matcher>) -> Self {
        let matchers = self.matchers.iter().cloned().chain(matcher).collect();
        Scope { family: self.family.clone(), matchers }
    }
}

impl Reader<'_> {
    /// The number of spans in each step. The period is a whole number of steps.
    pub(crate) async fn count(
        &self,
        scope: &Scope,
        grouping: Grouping,
        period: Period,
        step: Millis,
    ) -> Result<Counts, SourceError> {
        let request = self.request(scope, Metric::Calls, grouping, period.steps(step), step);
        let found = self.source.aggregate(&request).await?;
        self.warn(found.warnings);
        let rows = found.values.chunks((period.length() / step) as usize).map(<[f64]>::to_vec);
        Ok(found.labels.into_iter().zip(rows).collect())
    }

    /// The spans and their latencies in each step. The period is a whole number of steps.
    pub(crate) async fn latencies(
        &self,
        scope: &Scope,
        grouping: Grouping,
        period: Period,
        step: Millis,
    ) -> Result<Vec<HistogramSeries>, SourceError> {
        self.histograms(scope, grouping, period.steps(step), step, true).await
    }

    /// Reads the number of spans in each step, with histogram buckets that are right only when
    /// summed over all steps.
    pub(crate) async fn total_latencies(
        &self,
        scope: &Scope,
        grouping: Grouping,
        period: Period,
        step: Millis,
    ) -> Result<Vec<HistogramSeries>, SourceError> {
        self.histograms(scope, grouping, period.steps(step), step, false).await
    }

    /// Reads the histograms of the spans in the `range` before each step. Unless `by_step` is
    /// set, the buckets are right only for all steps together.
    pub(crate) async fn histograms(
        &self,
        scope: &Scope,
        grouping: Grouping,
        steps: Steps,
        range: Millis,
        by_step: bool,
    ) -> Result<Vec<HistogramSeries>, SourceError> {
        let request = self.request(scope, Metric::Buckets, grouping, steps, range);
        let found = self.source.fine_histograms(&request, by_step).await?;
        self.warn(found.warnings);
        Ok(found.series)
    }

    fn request(
        &self,
        scope: &Scope,
        metric: Metric,
        grouping: Grouping,
        steps: Steps,
        range: Millis,
    ) -> AggregateRequest {
        let Naming { service, span_name, kind, status, .. } = self.naming;
        // These labels select requests. In calls, they have other values.
        let applies = |matcher: &&Matcher| {
            !scope.has_calls()
                || [service, span_name, kind, status].iter().all(|label| matcher.name() != *label)
        };
        let mut matchers =
            scope.with(METRIC_NAME, &self.naming.metric(&scope.family, metric)).matchers;
        matchers.extend(self.matchers.iter().filter(applies).cloned());
        AggregateRequest {
            tenant: self.tenant.clone(),
            matchers,
            steps,
            offset: Millis::ZERO,
            function: SampleFunction::Increase { range },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
            only_complete: false,
        }
    }

    pub(crate) fn warn(&self, warnings: Vec<Warning>) {
        self.warnings.lock().extend(warnings);
    }

    pub fn into_warnings(self) -> Vec<Warning> {
        self.warnings.into_inner().into_iter().collect()
    }

    pub(crate) fn service_of(&self, labels: &Labels) -> String {
        labels.get(&self.naming.service).unwrap_or_default().into()
    }

    /// The unit of the histograms' durations, in milliseconds: 1,000 if they are in seconds.
    pub(crate) fn unit_ms(&self) -> f64 {
        self.naming.unit_ns as f64 / 1e6
    }

    /// The number of calls that took longer than a bound.
    pub(crate) fn slower(&self, histogram: FineHistogram<'_>, bound_ns: u64) -> f64 {
        histogram.calls_above(bound_ns as f64 / self.naming.unit_ns as f64)
    }
}

pub(crate) fn by(labels: &[&str]) -> Grouping {
    let names: BTreeSet<_> = labels.iter().collect();
    Grouping::By(names.into_iter().map(|name| (*name).into()).collect())
}
