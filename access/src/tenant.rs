//! The configuration of a tenant. A field that is `None` has the cluster's default.

use serde::{Deserialize, Serialize};
use tributary_spanmetrics::SpanRules;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TenantSpec {
    /// The version of the directory in which the tenant changed last. It is zero for a tenant that was never applied.
    pub revision: u64,
    pub retention: Retention,
    pub limits: Limits,
    pub metrics: MetricRules,
}

/// How long each tier of the tenant's data is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub raw_ms: Option<u64>,
    pub minutes_ms: Option<u64>,
    pub hours_ms: Option<u64>,
    pub exemplars_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The two rates hold at each node.
    pub spans_per_second: Option<u64>,
    pub samples_per_second: Option<u64>,
    /// The number of groups that have spans on one day, in the whole cluster.
    pub groups: Option<u64>,
    /// The number of queries that run at the same time on each core.
    pub running_queries: Option<u64>,
}

/// How the tenant's spans are counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricRules {
    pub dimensions: Option<Vec<String>>,
    pub histogram: Option<Histogram>,
    pub spans: SpanRules,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Histogram {
    BoundsNs(Vec<u64>),
    BucketsPerDoubling(u64),
}
