//! Gives old histograms the bounds of the spans. Buckets with different bounds cannot be added up.

use std::collections::BTreeMap;

use tributary_model::{Labels, Naming};

use crate::rows::Rows;
use crate::selector::LE;

/// The cumulative buckets of one classic histogram at each step, by ascending bounds.
#[derive(Default)]
pub(crate) struct OldHistogram(Vec<(f64, Vec<Option<f64>>)>);

impl OldHistogram {
    /// The histograms of which these rows are the buckets, by their labels without `le`.
    pub(crate) fn all(rows: &Rows) -> BTreeMap<Labels, OldHistogram> {
        let mut all = BTreeMap::<Labels, OldHistogram>::new();
        for (labels, values) in &rows.0 {
            let mut labels = labels.clone();
            if let Some(bound) = labels.remove(LE).and_then(|le| le.parse().ok()) {
                all.entry(labels).or_default().0.push((bound, values.clone()));
            }
        }
        for histogram in all.values_mut() {
            histogram.0.sort_by(|a, b| a.0.total_cmp(&b.0));
        }
        all
    }

    /// The calls of a step that took at most this long. As in Prometheus, those of a bucket are
    /// spread evenly. Those above the highest bound count as just above it.
    pub(crate) fn calls_up_to(&self, step: usize, bound: f64) -> Option<f64> {
        let mut below = None;
        for (upper, calls) in self.0.iter().filter_map(|(upper, row)| Some((*upper, row[step]?))) {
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

/// Replaces the old bounds by `bounds_ns` at the steps at which an old series is added to spans.
/// `has_spans` tells that for its labels and a step. Elsewhere it keeps the buckets that it had, so its
/// quantiles do not depend on the other services of a query.
pub(crate) fn with_bounds(
    old: Rows,
    naming: &Naming,
    bounds_ns: &[u64],
    has_spans: impl Fn(&Labels) -> Vec<bool>,
) -> Rows {
    let mut rows = Rows::default();
    for (mut labels, histogram) in OldHistogram::all(&old) {
        let has_spans = has_spans(&labels);
        if !has_spans.contains(&true) {
            continue;
        }
        for bound_ns in bounds_ns.iter().copied().map(Some).chain([None]) {
            let bound = bound_ns.map_or(f64::INFINITY, |ns| ns as f64 / naming.unit_ns as f64);
            let calls = has_spans.iter().enumerate().map(|(step, is_wanted)| {
                is_wanted.then(|| histogram.calls_up_to(step, bound)).flatten()
            });
            labels.set(LE, naming.le(bound_ns));
            rows.add(labels.clone(), calls.collect());
        }
    }
    for (labels, values) in old.0 {
        let steps = values.into_iter().zip(has_spans(&labels));
        let kept = steps.map(|(value, has_spans)| value.filter(|_| !has_spans)).collect();
        rows.add(labels, kept);
    }
    rows
}
