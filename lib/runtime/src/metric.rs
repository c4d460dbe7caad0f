//! The metrics that a component reports about itself. Each component owns its metrics; the node
//! collects them.

use std::sync::atomic::{AtomicU64, Ordering};

/// A metric's value with one set of labels.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    pub name: &'static str,
    pub help: String,
    pub labels: Vec<(&'static str, String)>,
    pub value: MetricValue,
}

#[derive(Clone, Debug, PartialEq)]
pub enum MetricValue {
    Counter(f64),
    Gauge(f64),
    Histogram(Distribution),
}

/// One Prometheus sample. A counter or a gauge has one, a histogram has several.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricSample {
    pub name: String,
    /// The upper bound of a histogram bucket.
    pub le: Option<String>,
    pub value: f64,
}

impl Metric {
    /// The samples in Prometheus's form; a histogram becomes `_bucket`, `_sum` and `_count`.
    pub fn samples(&self) -> Vec<MetricSample> {
        let sample = |suffix, value| {
            let name = format!("{}{suffix}", self.name);
            MetricSample { name, le: None, value }
        };
        match &self.value {
            MetricValue::Counter(value) | MetricValue::Gauge(value) => vec![sample("", *value)],
            MetricValue::Histogram(found) => {
                let buckets = found.buckets.iter().map(|(bound, count)| {
                    let le = if bound.is_finite() { bound.to_string() } else { "+Inf".into() };
                    MetricSample { le: Some(le), ..sample("_bucket", *count as f64) }
                });
                let rest = [sample("_sum", found.sum), sample("_count", found.count() as f64)];
                buckets.chain(rest).collect()
            }
        }
    }
}

impl MetricValue {
    /// The type's name in Prometheus's text format.
    pub fn kind(&self) -> &'static str {
        match self {
            MetricValue::Counter(_) => "counter",
            MetricValue::Gauge(_) => "gauge",
            MetricValue::Histogram(_) => "histogram",
        }
    }
}

/// A counter, a gauge or a histogram.
pub trait Instrument {
    fn value(&self) -> MetricValue;
}

/// A value that only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Instrument for Counter {
    fn value(&self) -> MetricValue {
        MetricValue::Counter(self.get() as f64)
    }
}

/// A value that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn sub(&self, amount: u64) {
        self.0.fetch_sub(amount, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Instrument for Gauge {
    fn value(&self) -> MetricValue {
        MetricValue::Gauge(self.get() as f64)
    }
}

/// A snapshot of a [`Histogram`](crate::Histogram).
#[derive(Clone, Debug, PartialEq)]
pub struct Distribution {
    /// Upper bounds with the cumulative count of observations at or below each; the last bound is
    /// infinite.
    pub buckets: Vec<(f64, u64)>,
    pub sum: f64,
}

impl Distribution {
    pub fn count(&self) -> u64 {
        self.buckets.last().map_or(0, |(_, count)| *count)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Histogram, MetricKind, MetricSpec};

    #[test]
    fn histogram_has_bucket_sum_and_count_samples() {
        let histogram = Histogram::new(&[0.5, 1.0]);
        for value in [0.25, 0.75, 8.0] {
            histogram.observe(value);
        }
        let spec = MetricSpec::new(MetricKind::Histogram, "wait_seconds", "Waiting.");
        let samples = spec.read(&[], &histogram).samples();
        let found: Vec<_> =
            samples.iter().map(|s| (s.name.as_str(), s.le.as_deref(), s.value)).collect();
        let expected = [
            ("wait_seconds_bucket", Some("0.5"), 1.0),
            ("wait_seconds_bucket", Some("1"), 2.0),
            ("wait_seconds_bucket", Some("+Inf"), 3.0),
            ("wait_seconds_sum", None, 9.0),
            ("wait_seconds_count", None, 3.0),
        ];
        assert_eq!(found, expected);
    }
}
