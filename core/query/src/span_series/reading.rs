//! How one query turns groups into series. The node that runs the query decides it, so that all
//! nodes compute their parts alike.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Layout, Metric, Naming, Tenant};
use tributary_store::View;
use tributary_time::{Millis, Timestamp};

use crate::source::Selection;

#[derive(Clone, Debug)]
pub(super) struct Reading {
    pub(super) naming: Naming,
    /// How long a group's series continue after its last delta. With 0, it does not matter at which
    /// steps without spans they have values.
    pub(super) idle: Millis,
    /// The time up to which all shards are complete.
    pub(super) complete_to: Option<Timestamp>,
    /// Sums are computed as if they were complete only up to this time.
    pub(super) held_at: Option<Timestamp>,
    /// Spans before this time do not count in sums: see `Cutover::At`, and the changes of prices.
    pub(super) first_counted: Option<Timestamp>,
    /// Whether a counter keeps its value until the next rollup. In release 0.1.0 it does so only for
    /// the lookback, and a sum must not have the parts of only some cores.
    pub(super) fills_rollups: bool,
    /// The tenant's present bounds, which are the `le` values of all its groups at all times.
    pub(super) bounds_ns: Arc<[u64]>,
    /// Whether a request for series leaves out those that are made from deltas.
    pub(super) only_stored: bool,
    /// Whether a request for series is for all span metrics that have ever matched, and for nothing
    /// else. Each then has a first sample at the start of the selection.
    pub(super) with_ended_counters: bool,
}

/// A request for series, labels or exemplars.
#[derive(Clone, Debug)]
pub(super) struct ReadRequest {
    pub(super) selection: Selection,
    pub(super) reading: Reading,
}

impl Reading {
    /// For a request that leaves out the series that are made from deltas.
    pub(super) fn for_stored_series(naming: &Naming) -> Self {
        let naming = naming.clone();
        Reading {
            naming,
            idle: Millis::ZERO,
            complete_to: None,
            held_at: None,
            first_counted: None,
            fills_rollups: false,
            bounds_ns: Arc::default(),
            only_stored: true,
            with_ended_counters: false,
        }
    }

    /// The number of series that a group has of a metric.
    pub(super) fn rows_of(&self, metric: Metric) -> usize {
        if metric == Metric::Buckets { self.bounds_ns.len() + 1 } else { 1 }
    }

    /// A layout with the present bounds. Its fine buckets are those of the query's fine histograms.
    pub(super) fn layout(&self) -> Layout {
        Layout::new(Layout::MIN_WINDOW, self.bounds_ns.to_vec()).expect("the bounds were checked")
    }
}

/// The bounds of a layout, and when a shard last received a batch with it.
pub(super) type UsedBounds = (Timestamp, Vec<u64>);

/// Bounds stay present for this long after others have taken their place. Otherwise the `le` values
/// would change all the time while edges have different configurations.
const OVERLAP: Millis = Millis::MINUTE;

/// The bounds with which a shard has most recently received a tenant's spans.
pub(super) fn recent_bounds(view: &View, tenant: &Tenant) -> Vec<UsedBounds> {
    let recent = recent(used_bounds(view, tenant).collect()).into_iter();
    recent.map(|(used_at, bounds)| (used_at, bounds.to_vec())).collect()
}

/// All bounds with which a shard has received a tenant's spans, and when it last did.
pub(super) fn used_bounds<'a>(
    view: &'a View,
    tenant: &'a Tenant,
) -> impl Iterator<Item = (Timestamp, &'a [u64])> {
    view.layouts_with_last_use(tenant).map(|(used_at, layout)| (used_at, layout.bounds_ns()))
}

/// All bounds with which edges have most recently sent spans.
pub(super) fn present_bounds<'a>(
    of_shards: impl Iterator<Item = (Timestamp, &'a [u64])>,
) -> Vec<u64> {
    let mut recent = recent(of_shards.collect());
    // Mostly all shards have the same.
    recent.dedup_by_key(|(_, bounds)| *bounds);
    let all = BTreeSet::from_iter(recent.into_iter().flat_map(|(_, bounds)| bounds));
    all.into_iter().copied().take(Layout::MAX_BOUNDS).collect()
}

fn recent(mut all: Vec<(Timestamp, &[u64])>) -> Vec<(Timestamp, &[u64])> {
    let latest = all.iter().map(|(used_at, _)| *used_at).max().unwrap_or(Timestamp::EPOCH);
    all.retain(|(used_at, _)| *used_at >= latest.saturating_sub(OVERLAP));
    all
}
