//! Reads exact counts from all shards.

use std::collections::BTreeSet;
use std::sync::Mutex;

use tributary_model::{Family, Labels, METRIC_NAME, Metric, Naming, Tenant};
use tributary_query::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, SeriesSource, SourceError,
};
use tributary_query::{FineHistogram, FineHistograms, Steps};
use tributary_store::{MatchOp, Matcher};

pub(crate) const FAILED: &str = "STATUS_CODE_ERROR";

/// The times with `start_ms < time <= end_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    pub start_ms: i64,
    pub end_ms: i64,
}

/// Reads the spans of a tenant that some matchers select.
pub struct Reader<'a> {
    pub source: &'a dyn SeriesSource,
    pub tenant: &'a Tenant,
    pub naming: &'a Naming,
    pub matchers: Vec<Matcher>,
    /// Later counts are too low, because some edges have not sent them yet.
    pub complete_to_ms: i64,
    /// Collects the warnings of all reads.
    pub warnings: Mutex<BTreeSet<String>>,
}

/// The number of spans in each step.
pub(crate) type Counts = Vec<(Labels, Vec<f64>)>;

impl Period {
    pub fn length_ms(self) -> i64 {
        self.end_ms - self.start_ms
    }

    pub(crate) fn earlier_by(self, offset_ms: i64) -> Period {
        Period { start_ms: self.start_ms - offset_ms, end_ms: self.end_ms - offset_ms }
    }
}

impl Reader<'_> {
    /// `equal` names the metric, and may add other labels. The period is a whole number of steps.
    pub(crate) async fn count(
        &self,
        equal: &[(&str, &str)],
        grouping: Grouping,
        period: Period,
        step_ms: i64,
    ) -> Result<Counts, SourceError> {
        let matcher = |(name, value): &(&str, &str)| {
            Matcher::new(*name, MatchOp::Equal, *value).expect("it is no pattern")
        };
        self.count_matching(equal.iter().map(matcher).collect(), grouping, period, step_ms).await
    }

    /// The requests of each service. Those of the `known` services are not read, unless they are too many for a pattern.
    pub(crate) async fn count_other_services(
        &self,
        known: impl Iterator<Item = &String>,
        period: Period,
        step_ms: i64,
    ) -> Result<Counts, SourceError> {
        let service = &*self.naming.service;
        let names = Vec::from_iter(known.map(|name| regex::escape(name)));
        let others = Matcher::new(service, MatchOp::NotRegex, names.join("|"));
        let calls = Matcher::new(METRIC_NAME, MatchOp::Equal, &self.naming.calls);
        let matchers = calls.into_iter().chain(others.ok().filter(|_| !names.is_empty()));
        self.count_matching(matchers.collect(), by(&[service]), period, step_ms).await
    }

    /// The latencies in each step. The period is a whole number of steps.
    pub(crate) async fn latencies(
        &self,
        grouping: Grouping,
        period: Period,
        step_ms: i64,
    ) -> Result<FineHistograms, SourceError> {
        let name = self.naming.metric(&Family::Spans, Metric::Buckets);
        let metric = Matcher::new(METRIC_NAME, MatchOp::Equal, name).expect("it is no pattern");
        let request = self.request(vec![metric], grouping, period, step_ms);
        let mut found = self.source.fine_histograms(&request).await?.ok_or_else(has_samples)?;
        self.warnings
            .lock()
            .expect("nothing panics while it is held")
            .extend(found.warnings.drain(..));
        Ok(found)
    }

    fn request(
        &self,
        matchers: Vec<Matcher>,
        grouping: Grouping,
        period: Period,
        step_ms: i64,
    ) -> AggregateRequest {
        AggregateRequest {
            tenant: self.tenant.clone(),
            matchers: matchers.into_iter().chain(self.matchers.iter().cloned()).collect(),
            steps: Steps { start: period.start_ms + step_ms, end: period.end_ms, step: step_ms },
            offset: 0,
            function: SampleFunction::Count { range_ms: step_ms },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping }),
            only_complete: false,
        }
    }

    async fn count_matching(
        &self,
        matchers: Vec<Matcher>,
        grouping: Grouping,
        period: Period,
        step_ms: i64,
    ) -> Result<Counts, SourceError> {
        let request = self.request(matchers, grouping, period, step_ms);
        let found = self.source.aggregate(&request).await?.ok_or_else(has_samples)?;
        self.warnings.lock().expect("nothing panics while it is held").extend(found.warnings);
        let rows =
            found.values.chunks((period.length_ms() / step_ms) as usize).map(<[f64]>::to_vec);
        Ok(found.labels.into_iter().zip(rows).collect())
    }

    pub fn into_warnings(self) -> Vec<String> {
        self.warnings.into_inner().expect("nothing panics while it is held").into_iter().collect()
    }

    pub(crate) fn calls(&self) -> (&str, &str) {
        (METRIC_NAME, &self.naming.calls)
    }

    pub(crate) fn service_of(&self, labels: &Labels) -> String {
        labels.get(&self.naming.service).unwrap_or_default().into()
    }

    /// The length in milliseconds of the unit that histograms have.
    pub(crate) fn unit_ms(&self) -> f64 {
        self.naming.unit_ns as f64 / 1e6
    }

    /// The number of calls that took longer than a bound.
    pub(crate) fn slower(&self, histogram: FineHistogram<'_>, bound_ns: u64) -> f64 {
        histogram.calls_above(bound_ns as f64 / self.naming.unit_ns as f64)
    }
}

fn has_samples() -> SourceError {
    SourceError::Store(
        "changes are found in spans, but the span metrics also have written samples: delete them"
            .into(),
    )
}

pub(crate) fn by(labels: &[&str]) -> Grouping {
    Grouping::By(BTreeSet::from_iter(labels).into_iter().map(|name| (*name).into()).collect())
}
