//! What the reader has to know about the cluster, besides the data in its shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_model::{Feed, Labels, MetricViews, Tenant};
use tributary_proto::EdgeId;
use tributary_query::Warning;
use tributary_selection::Matcher;
use tributary_store::TimeRange;
use tributary_time::Timestamp;

/// The facts about tenants, edges and rules on which results depend. A core takes them from the
/// cluster metadata and from the states of the rules. No method has a default, since a missing fact
/// would make a result look complete.
pub trait ClusterFacts: Send + Sync {
    /// The cluster's format level, which says what all cores support.
    fn level(&self) -> u32;

    /// The names, the cutover and the prices of a tenant's span metrics.
    fn views(&self, tenant: &Tenant) -> MetricViews;

    /// The bucket bounds in a tenant's file, if it has any.
    fn bounds_ns(&self, tenant: &Tenant) -> Option<Vec<u64>>;

    /// The edges for whose data no query waits, such as the built-in edges of cores.
    fn not_awaited(&self) -> BTreeSet<EdgeId>;

    /// The edges whose scope lacks a tenant. Its queries never wait for them.
    fn outside_scope(&self, tenant: &Tenant) -> BTreeSet<EdgeId>;

    /// The Kafka sources that are behind or down, each with its watermark. They count as edges of their
    /// own.
    fn held_sources(&self) -> BTreeMap<EdgeId, Timestamp>;

    /// The name by which warnings call an edge.
    fn edge_name(&self, edge: EdgeId) -> String;

    /// What an edge may have sent lately.
    fn feed(&self, edge: EdgeId) -> Arc<Feed>;

    /// What a tenant may lack of an edge that is late with this watermark, in the time after `from`.
    /// That is its feed without the series that other edges had taken over by then.
    fn missing_feed(
        &self,
        tenant: &Tenant,
        edge: EdgeId,
        watermark: Timestamp,
        from: Timestamp,
    ) -> Arc<Feed>;

    /// The selectors from which rules compute the series of a selector. `None` if no rule writes
    /// these series.
    fn recorded_from(&self, tenant: &Tenant, matchers: &[Matcher]) -> Option<Vec<Vec<Matcher>>>;

    /// The edges without which a tenant's rules were evaluated, each with the start of its outage.
    fn unhealed_outages(&self, tenant: &Tenant) -> BTreeMap<EdgeId, Timestamp>;

    /// The warnings about a tenant's data in a time range that the cluster has lost.
    fn losses(&self, tenant: &Tenant, range: TimeRange) -> Vec<Warning>;

    /// Whether the edges are ignoring the sampling probability of many spans of a tenant.
    fn has_ignored_weights(&self, tenant: &Tenant) -> bool;

    /// A tenant's episodes of a metric. No two of them have the same labels.
    fn episodes(&self, tenant: &Tenant, metric: EvaluatorMetric) -> Vec<Episode>;
}

/// A metric that has no stored samples, and is computed from the evaluator's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EvaluatorMetric {
    /// It is 1 while an incident goes on.
    Incidents,
    /// The default latency threshold of each service's SLO.
    DefaultThreshold,
}

/// A period in which a label set has one value.
#[derive(Clone, Debug, PartialEq)]
pub struct Episode {
    /// The labels, without the name of the metric.
    pub labels: Labels,
    pub value: f64,
    pub start: Timestamp,
    /// `None` while the episode goes on.
    pub end: Option<Timestamp>,
}

impl EvaluatorMetric {
    pub(crate) const ALL: [Self; 2] = [Self::Incidents, Self::DefaultThreshold];

    pub const fn name(self) -> &'static str {
        match self {
            EvaluatorMetric::Incidents => "INCIDENTS",
            EvaluatorMetric::DefaultThreshold => "slo:default_threshold:seconds",
        }
    }
}
