//! The buckets of output histograms.
//!
//! A group may have had several layouts. Its series then have the bounds of all of them, and each layout's spans count
//! from the bound of their own bucket on.

use std::collections::HashMap;
use std::sync::Arc;

use tributary_model::LayoutId;
use tributary_store::GroupHistory;

use crate::span_series::requested_series::Metric;

/// The buckets of the groups that have had the same layouts.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Buckets {
    /// The upper bounds in nanoseconds, without that of the last bucket, which has none. Empty for other metrics.
    pub(super) bounds: Arc<[u64]>,
    /// For each layout, the index of each of its buckets here.
    pub(super) of_layouts: Vec<Vec<usize>>,
}

/// The buckets of each set of layouts that was found so far.
#[derive(Debug, Default)]
pub(super) struct KnownBuckets {
    known: HashMap<Vec<LayoutId>, Arc<Buckets>>,
    /// The latest result. Mostly all groups have the same layouts.
    latest: Option<(Vec<LayoutId>, Arc<Buckets>)>,
}

impl Buckets {
    fn of(history: &GroupHistory, metric: Metric) -> Self {
        let layouts = || history.layouts.values().map(|of_layout| &of_layout.layout);
        if metric != Metric::Buckets {
            return Buckets {
                bounds: Arc::from([]),
                of_layouts: layouts().map(|_| vec![0]).collect(),
            };
        }
        let mut bounds: Vec<u64> =
            layouts().flat_map(|layout| layout.bounds_ns()).copied().collect();
        bounds.sort_unstable();
        bounds.dedup();
        let index = |bound: &u64| bounds.partition_point(|other| other < bound);
        let of_layouts = layouts()
            .map(|layout| layout.bounds_ns().iter().map(index).chain([bounds.len()]).collect())
            .collect();
        Buckets { of_layouts, bounds: bounds.into() }
    }

    pub(super) fn len(&self) -> usize {
        self.bounds.len() + 1
    }
}

impl KnownBuckets {
    pub(super) fn of(&mut self, history: &GroupHistory, metric: Metric) -> Arc<Buckets> {
        if let Some((layouts, buckets)) = &self.latest
            && history.layouts.keys().eq(layouts)
        {
            return buckets.clone();
        }
        let layouts: Vec<_> = history.layouts.keys().copied().collect();
        let buckets = self.known.entry(layouts.clone());
        let buckets = buckets.or_insert_with(|| Arc::new(Buckets::of(history, metric))).clone();
        self.latest = Some((layouts, buckets.clone()));
        buckets
    }
}
