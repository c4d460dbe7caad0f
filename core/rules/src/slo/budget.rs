//! Counts how many bad requests each service may still have.

use std::collections::BTreeMap;

use tributary_model::{Family, GRID_NS, METRIC_NAME, Metric, NESTED, Naming, Tenant};
use tributary_query::Warning;
use tributary_query::source::{AggregateOp, Aggregation, Grouping, SourceError};
use tributary_query::{FineHistogram, FineHistograms, HistogramSum, Steps};
use tributary_reader::{AggregateRequest, SampleFunction, SpanSource};
use tributary_selection::{MatchOp, Matcher};
use tributary_time::{Millis, Timestamp};

use super::{FAILED, Objective, Objectives, nanoseconds};

pub const PERIOD: Millis = Millis::from_days(30);

/// The error budget of one SLO of a service: its requests and its bad requests in the last 30 days.
/// A sampled span counts for all requests that it stands for.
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

/// Returns the budgets of all services or of one, in the period that ends at `to`, and the
/// warnings of the source. One pass over the aggregates gives all of their counts.
pub async fn budgets(
    source: &dyn SpanSource,
    tenant: &Tenant,
    naming: &Naming,
    objectives: &Objectives,
    service: Option<&str>,
    to: Timestamp,
) -> Result<(Vec<Budget>, Vec<Warning>), SourceError> {
    let buckets = naming.metric(&Family::Spans, Metric::Buckets);
    let service_label = service.map(|service| (&*naming.service, service));
    let matchers = [(METRIC_NAME, &*buckets), (NESTED, "")]
        .into_iter()
        .chain(service_label)
        .map(|(name, value)| Matcher::new(name, MatchOp::Equal, value).expect("it is no pattern"))
        .collect();
    let mut by = vec![naming.service.clone(), naming.status.clone()];
    by.sort();
    let request = AggregateRequest {
        tenant: tenant.clone(),
        matchers,
        steps: Steps { start: to, end: to, step: Millis::ONE },
        offset: Millis::ZERO,
        function: SampleFunction::Increase { range: PERIOD },
        aggregation: Some(Aggregation { op: AggregateOp::Sum, grouping: Grouping::By(by) }),
        only_complete: false,
    };
    let found = source.fine_histograms(&request, true).await?;
    let mut services = BTreeMap::<&str, Requests>::new();
    for series in found.series.iter().filter(|series| series.calls[0] > 0.0) {
        let service = series.labels.get(&naming.service).unwrap_or_default();
        let requests = services.entry(service).or_default();
        requests.latencies.add(series);
        requests.seen += series.seen[0];
        if series.labels.get(&naming.status) == Some(FAILED) {
            requests.failed += series.calls[0];
        }
    }
    let mut budgets = Vec::new();
    for (service, Requests { latencies, failed, seen }) in services {
        let histogram = latencies.histogram();
        for objective in objectives.for_service(service) {
            let (bad, bad_range) = match objective.within {
                None => (failed, [failed; 2]),
                Some(within) => count_slow(histogram, nanoseconds(within), &found, naming),
            };
            let requests = histogram.calls();
            let service = service.into();
            budgets.push(Budget { service, objective, requests, bad, bad_range, seen });
        }
    }
    Ok((budgets, found.warnings))
}

/// The requests of one service.
#[derive(Default)]
struct Requests {
    latencies: HistogramSum,
    failed: f64,
    seen: f64,
}

/// Returns the estimated number of requests that took longer than `within_ns`, and its certain
/// lower and upper bounds from the nearest bucket bounds.
fn count_slow(
    histogram: FineHistogram<'_>,
    within_ns: u64,
    found: &FineHistograms,
    naming: &Naming,
) -> (f64, [f64; 2]) {
    let bounds_ns: &[u64] = if found.has_exact_bounds { &found.bounds_ns[..] } else { &[] };
    let exact = GRID_NS.iter().chain(bounds_ns).copied();
    let below = exact.clone().filter(|bound| *bound <= within_ns).max();
    let above = exact.filter(|bound| *bound >= within_ns).min();
    let slower = |ns: u64| histogram.calls_above(ns as f64 / naming.unit_ns as f64);
    let [least, most] = [above.map_or(0.0, slower), below.map_or(histogram.calls(), slower)];
    (slower(within_ns).round().max(least).min(most), [least, most])
}
