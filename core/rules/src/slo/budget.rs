//! Counts how many bad requests each service may still have.

use std::collections::BTreeMap;

use tributary_model::{Family, GRID_NS, METRIC_NAME, Metric, NESTED, Naming, Tenant};
use tributary_proto::DAY_MS;
use tributary_query::source::{
    AggregateOp, AggregateRequest, Aggregation, Grouping, SampleFunction, SeriesSource, SourceError,
};
use tributary_query::{FineHistogram, FineHistograms, HistogramSeries, Steps};
use tributary_store::{MatchOp, Matcher};

use super::{FAILED, Objective, Objectives, nanoseconds};

pub const PERIOD_MS: i64 = 30 * DAY_MS;

/// The requests of a service in the last 30 days, by one of its objectives. A sampled span counts
/// for all requests that it stands for.
#[derive(Clone, Debug, PartialEq)]
pub struct Budget {
    pub service: String,
    pub objective: Objective,
    pub requests: f64,
    pub bad: f64,
    /// The least and the greatest number that `bad` may really be. They differ if the threshold of
    /// a latency objective lies inside a fine bucket.
    pub bad_range: [f64; 2],
    /// The number of spans from which the requests were counted. It is less than that of the
    /// requests if they were sampled.
    pub seen: f64,
}

impl Budget {
    /// The number of bad requests that the objective allows.
    pub fn allowed(&self) -> f64 {
        self.requests * self.objective.allowed()
    }
}

/// Returns the budgets of the period that ends at `to_ms`, and the warnings of the source.
pub async fn budgets(
    source: &dyn SeriesSource,
    tenant: &Tenant,
    naming: &Naming,
    objectives: &Objectives,
    to_ms: i64,
) -> Result<(Vec<Budget>, Vec<String>), SourceError> {
    let request = |metric: &str, label: &str| {
        let matchers = [(METRIC_NAME, MatchOp::Equal, metric), (NESTED, MatchOp::Equal, "")];
        let mut by = vec![naming.service.clone(), label.into()];
        by.sort();
        AggregateRequest {
            tenant: tenant.clone(),
            matchers: matchers
                .map(|(name, op, value)| Matcher::new(name, op, value).expect("valid"))
                .into(),
            steps: Steps { start: to_ms, end: to_ms, step: 1 },
            offset: 0,
            function: SampleFunction::Count { range_ms: PERIOD_MS },
            aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(by) }),
            only_complete: false,
        }
    };
    let has_samples = || {
        SourceError::Store("budgets are counted from spans, but the span metrics also have written samples: delete them".into())
    };
    let calls =
        source.aggregate(&request(&naming.calls, &naming.status)).await?.ok_or_else(has_samples)?;
    let latencies = source
        .fine_histograms(&request(&naming.metric(&Family::Spans, Metric::Buckets), "le"))
        .await?
        .ok_or_else(has_samples)?;
    let mut services = BTreeMap::<&str, Requests<'_>>::new();
    for (labels, calls) in calls.labels.iter().zip(calls.values) {
        let requests = services.entry(labels.get(&naming.service).unwrap_or_default()).or_default();
        requests.all += calls;
        requests.failed += if labels.get(&naming.status) == Some(FAILED) { calls } else { 0.0 };
    }
    for series in &latencies.series {
        services
            .entry(series.labels.get(&naming.service).unwrap_or_default())
            .or_default()
            .latency = Some(series);
    }
    let mut budgets = Vec::new();
    for (service, Requests { all, failed, latency }) in services {
        let seen = latency.map_or(all, |series| series.seen.iter().sum());
        for objective in objectives.of(service) {
            let (requests, bad, bad_range) = match (objective.within_ms, latency) {
                (None, _) => (all, failed, [failed; 2]),
                (Some(within_ms), Some(series)) => series.map_total(|histogram| {
                    count_slow(histogram, nanoseconds(within_ms), &latencies, naming)
                }),
                (Some(_), None) => continue,
            };
            budgets.extend((requests > 0.0).then(|| Budget {
                service: service.into(),
                objective,
                requests,
                bad,
                bad_range,
                seen,
            }));
        }
    }
    Ok((budgets, calls.warnings))
}

/// The requests of one service.
#[derive(Default)]
struct Requests<'a> {
    all: f64,
    failed: f64,
    latency: Option<&'a HistogramSeries>,
}

/// Returns the number of requests, that of the slow ones, and the range in which the latter lies
/// for certain.
fn count_slow(
    histogram: FineHistogram<'_>,
    within_ns: u64,
    of: &FineHistograms,
    naming: &Naming,
) -> (f64, f64, [f64; 2]) {
    let bounds_ns: &[u64] = if of.has_exact_bounds { &of.bounds_ns[..] } else { &[] };
    let exact = GRID_NS.iter().chain(bounds_ns).copied();
    let below = exact.clone().filter(|bound| *bound <= within_ns).max();
    let above = exact.filter(|bound| *bound >= within_ns).min();
    let slower = |ns: u64| histogram.calls_above(ns as f64 / naming.unit_ns as f64);
    let [least, most] = [above.map_or(0.0, slower), below.map_or(histogram.calls(), slower)];
    (histogram.calls(), slower(within_ns).round().max(least).min(most), [least, most])
}
