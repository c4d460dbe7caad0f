//! The result of a load test, which is printed as one line of JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use tributary_oracle::{BOUNDS_MS, Tally};
use tributary_traffic::spans::{Catalogue, GroupIndex};

#[derive(Debug, Serialize)]
pub struct Report {
    /// The time from the first request to the last response.
    pub seconds: f64,
    pub acked_requests: u64,
    pub acked_spans: u64,
    /// The number of spans in acknowledged requests that the receiver reports as rejected.
    pub rejected_spans: u64,
    /// The number of requests that were rejected, or not accepted before the end.
    pub failed_requests: u64,
    /// The number of requests that may or may not have been accepted.
    pub unknown_requests: u64,
    pub unknown_spans: u64,
    /// The number of retries of requests that were not accepted at first.
    pub retries: u64,
    pub sent_bytes: u64,
    pub spans_per_second: f64,
    pub ack_ms: Percentiles,
    /// The CPU time of this process while it sent.
    pub cpu_seconds: f64,
    /// The numbers of errors, by their shortened messages.
    pub errors: BTreeMap<String, u64>,
    pub tally: Expected,
}

/// Percentiles of the time from when a request was due (without a rate: when it was ready) to its
/// acknowledgement, including retries.
#[derive(Debug, Default, Serialize)]
pub struct Percentiles {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub max: f64,
}

/// The counts that the acknowledged requests must produce.
#[derive(Debug, Serialize)]
pub struct Expected {
    pub count: u64,
    pub sum_us: u128,
    pub bounds_ms: Vec<f64>,
    /// The counts of the buckets, not cumulative. The last bucket has no upper bound.
    pub buckets: Vec<u64>,
    pub groups: usize,
    pub windows: usize,
    /// (group, window) pairs that are not empty.
    pub deltas: usize,
    pub services: BTreeMap<String, u64>,
}

impl Percentiles {
    pub(super) fn from_latencies(latencies: &mut [Duration]) -> Self {
        latencies.sort_unstable();
        let at = |part: f64| {
            let nth = (latencies.len() as f64 * part).ceil() as usize;
            let found = latencies.get(nth.saturating_sub(1)).copied().unwrap_or_default();
            (found.as_secs_f64() * 1e6).round() / 1e3
        };
        Percentiles { p50: at(0.5), p90: at(0.9), p99: at(0.99), max: at(1.0) }
    }
}

impl Expected {
    pub(super) fn from_tally(tally: &Tally<GroupIndex>, catalogue: &Catalogue) -> Self {
        let total = tally.total();
        let by_group = tally.spans_by_group();
        let mut services = BTreeMap::new();
        for (group, spans) in &by_group {
            *services.entry(catalogue.group(*group).service.clone()).or_default() += spans;
        }
        Expected {
            count: total.count,
            sum_us: total.sum_us,
            bounds_ms: BOUNDS_MS.map(|ms| ms as f64).to_vec(),
            buckets: total.buckets,
            groups: by_group.len(),
            windows: tally.windows().len(),
            deltas: tally.deltas().count(),
            services,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_the_least_that_so_many_reach() {
        let mut latencies: Vec<_> = (1..=100).rev().map(Duration::from_millis).collect();
        let found = Percentiles::from_latencies(&mut latencies);
        assert_eq!((found.p50, found.p90, found.p99, found.max), (50.0, 90.0, 99.0, 100.0));
        assert_eq!(Percentiles::from_latencies(&mut [Duration::from_millis(3)]).p50, 3.0);
        assert_eq!(Percentiles::from_latencies(&mut []).p99, 0.0);
    }
}
