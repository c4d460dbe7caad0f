//! The guarantees that shards give to edges and to queries.

pub(super) mod acked_batches_stay;
pub(super) mod aggregates_are_sums;
pub(super) mod answers_are_complete;
pub(super) mod closed_refuses_batches;
pub(super) mod closed_stays_closed;
pub(super) mod completeness_covers;
pub(super) mod heals;
pub(super) mod metric_rates_are_exact;
pub(super) mod never_forked;
pub(super) mod promql_agrees;
pub(super) mod rates_are_exact;
pub(super) mod replicas_are_alike;
pub(super) mod stays_readable;
