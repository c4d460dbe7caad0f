//! Gives old histograms the bounds of the spans. Buckets with different bounds cannot be added up.

use std::collections::BTreeMap;

use tributary_model::{Labels, Naming};

use crate::span_series::rows::Rows;
use crate::span_series::service_graph::LE;

/// The cumulative buckets of one classic histogram at each step, by ascending bounds.
#[derive(Default)]
pub(super) struct OldHistogram(Vec<(f64, Vec<Option<f64>>)>);

impl OldHistogram {
    /// The histograms of which these rows are the buckets, by their labels without `le`.
    pub(super) fn all(rows: &Rows) -> BTreeMap<Labels, OldHistogram> {
        let mut all = BTreeMap::<Labels, OldHistogram>::new();
        for (labels, values) in &rows.0 {
            let mut labels = labels.clone();
            if let Some(bound) = labels.remove(LE).and_then(|le| le.parse().ok()) {
                all.entry(labels).or_default().0.push((bound, values.clone()));
            }
        }
        all.values_mut().for_each(|of| of.0.sort_by(|a, b| a.0.total_cmp(&b.0)));
        all
    }

    /// The calls of a step that took at most this long. As in Prometheus, those of a bucket are
    /// spread evenly. Those above the highest bound count as just above it.
    pub(super) fn calls_up_to(&self, step: usize, bound: f64) -> Option<f64> {
        let mut below = None;
        for (upper, calls) in self.0.iter().filter_map(|(upper, of)| Some((*upper, of[step]?))) {
            if bound == upper || upper == f64::INFINITY {
                return Some(calls);
            }
            if bound < upper {
                let (lower, earlier) = below.unwrap_or((0.0, 0.0));
                return Some(earlier + (calls - earlier) * (bound - lower) / (upper - lower));
            }
            below = Some((upper, calls));
        }
        below.map(|(_, calls)| calls)
    }
}

/// Replaces the old bounds by these at the steps that have spans. The other steps keep the buckets
/// that the old system had.
pub(super) fn with_bounds(
    old: Rows,
    (naming, bounds_ns): (&Naming, &[u64]),
    has_spans: &[bool],
) -> Rows {
    let mut rows = Rows::default();
    for (mut labels, histogram) in OldHistogram::all(&old) {
        for bound_ns in bounds_ns.iter().copied().map(Some).chain([None]) {
            let bound = bound_ns.map_or(f64::INFINITY, |ns| ns as f64 / naming.unit_ns as f64);
            let calls = |(step, is_wanted): (usize, &bool)| {
                is_wanted.then(|| histogram.calls_up_to(step, bound)).flatten()
            };
            labels.set(LE, naming.le(bound_ns));
            rows.add(labels.clone(), has_spans.iter().enumerate().map(calls).collect());
        }
    }
    for (labels, values) in old.0 {
        let kept = values.into_iter().zip(has_spans).map(|(value, has)| value.filter(|_| !has));
        rows.add(labels, kept.collect());
    }
    rows
}
