//! The settings with which a query turns groups into series. The core that runs the query chooses
//! them, so that all cores compute their partial results in the same way.

use std::collections::BTreeSet;
use std::sync::Arc;

use tributary_model::{Layout, Metric, Naming, Tenant};
use tributary_query::source::Selection;
use tributary_store::View;
use tributary_time::{Millis, Timestamp};

#[derive(Clone, Debug)]
pub(crate) struct Reading {
    pub(crate) naming: Naming,
    /// How long a group's series continue after its last delta. Zero means that the caller does not
    /// care whether they have values at steps without spans.
    pub(crate) idle: Millis,
    /// The time up to which all shards are complete.
    pub(crate) complete_to: Option<Timestamp>,
    /// An upper limit for the completeness time with which sums are computed.
    pub(crate) held_at: Option<Timestamp>,
    /// The time up to which deltas are excluded from sums, because of a cutover or a change of
    /// prices.
    pub(crate) first_counted: Option<Timestamp>,
    /// Whether a counter keeps its value until the next rollup, even if that is longer than the
    /// lookback. Cores of release 0.1.0 cannot do this, so it is off while they may take part.
    /// Otherwise a sum would include the values of only some cores.
    pub(crate) fills_rollups: bool,
    /// The tenant's current bucket bounds. They are the `le` values of all its groups, also for
    /// data that was recorded with other bounds.
    pub(crate) bounds_ns: Arc<[u64]>,
    pub(crate) sources: Sources,
    /// Whether a request for series returns all span metrics that have ever matched, including
    /// those that have ended, and no other series. Each then has a first sample at the start of the
    /// selection.
    pub(crate) with_ended_counters: bool,
}

/// A request for series, labels or exemplars.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    pub(crate) selection: Selection,
    pub(crate) reading: Reading,
}

/// The kinds of series that a read looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sources {
    pub(crate) span_metrics: bool,
    /// OTLP metrics with delta temporality, which are stored as groups too.
    pub(crate) otlp_deltas: bool,
    /// Series of stored samples.
    pub(crate) stored: bool,
}

impl Sources {
    pub(crate) const ALL: Self = Sources { span_metrics: true, otlp_deltas: true, stored: true };
    pub(crate) const STORED: Self =
        Sources { span_metrics: false, otlp_deltas: false, stored: true };
}

impl Reading {
    /// Creates the settings for a read of stored series. To read deltas, the caller also has to set
    /// the idle time, the completeness time and the bucket bounds.
    pub(crate) fn new(naming: Naming, sources: Sources) -> Self {
        Reading {
            naming,
            idle: Millis::ZERO,
            complete_to: None,
            held_at: None,
            first_counted: None,
            fills_rollups: false,
            bounds_ns: Arc::default(),
            sources,
            with_ended_counters: false,
        }
    }

    /// The number of series that a group has of a metric.
    pub(crate) fn rows_of(&self, metric: Metric) -> usize {
        if metric == Metric::Buckets { self.bounds_ns.len() + 1 } else { 1 }
    }

    /// Returns a layout with the current bucket bounds. Its fine buckets are those of the query's
    /// fine histograms.
    pub(crate) fn layout(&self) -> Layout {
        Layout::new(Layout::MIN_WINDOW, self.bounds_ns.to_vec()).expect("the bounds were checked")
    }
}

/// The bounds of a layout, and when a shard last received a batch with it.
pub(crate) type UsedBounds = (Timestamp, Vec<u64>);

/// How long bucket bounds still count as current after a batch with other bounds has arrived.
/// Without it, the `le` values would flap while edges have different configurations.
const OVERLAP: Millis = Millis::MINUTE;

/// The bounds with which a shard has most recently received a tenant's spans.
pub(crate) fn recent_bounds(view: &View, tenant: &Tenant) -> Vec<UsedBounds> {
    let recent = recent(used_bounds(view, tenant).collect()).into_iter();
    recent.map(|(used_at, bounds)| (used_at, bounds.to_vec())).collect()
}

/// All bounds with which a shard has received a tenant's spans, and when it last did.
pub(crate) fn used_bounds<'a>(
    view: &'a View,
    tenant: &'a Tenant,
) -> impl Iterator<Item = (Timestamp, &'a [u64])> {
    view.layouts_with_last_use(tenant).map(|(used_at, layout)| (used_at, layout.bounds_ns()))
}

/// Returns the tenant's current bucket bounds: the sorted union of those with which edges have most
/// recently sent spans.
pub(crate) fn present_bounds<'a>(used: impl Iterator<Item = (Timestamp, &'a [u64])>) -> Vec<u64> {
    let mut recent = recent(used.collect());
    // Usually all shards have the same bounds.
    recent.dedup_by_key(|(_, bounds)| *bounds);
    let all: BTreeSet<_> = recent.into_iter().flat_map(|(_, bounds)| bounds).collect();
    all.into_iter().copied().take(Layout::MAX_BOUNDS).collect()
}

fn recent(mut all: Vec<(Timestamp, &[u64])>) -> Vec<(Timestamp, &[u64])> {
    let latest = all.iter().map(|(used_at, _)| *used_at).max().unwrap_or(Timestamp::EPOCH);
    all.retain(|(used_at, _)| *used_at >= latest.saturating_sub(OVERLAP));
    all
}
