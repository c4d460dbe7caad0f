//! What a node is asked for: the groups of all its shards.

use tributary_model::Naming;

use crate::source::{AggregateRequest, TimeMs};

/// An aggregation with the settings of the node that runs the query, so that other nodes compute their parts alike.
#[derive(Clone, Debug)]
pub(in crate::span_series) struct NodeRequest {
    pub(in crate::span_series) aggregate: AggregateRequest,
    pub(in crate::span_series) naming: Naming,
    /// How long a group's series continue after its last delta.
    pub(in crate::span_series) idle_ms: TimeMs,
    /// The time up to which all shards are complete.
    pub(in crate::span_series) complete_to: Option<TimeMs>,
}
