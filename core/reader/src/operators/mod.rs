//! The operators from which `resolve` builds the tree of a selector. Each has a file of its own.
//!
//! | leaves | read |
//! |---|---|
//! | `deltas` | span metrics, and OTLP metrics with delta temporality |
//! | `stored` | stored samples |
//! | `episodes` | the incidents, the deployments and the default thresholds of SLOs |
//! | `old_series` | the series of an old system, up to each service's cutover |
//!
//! | inner operators | make of their children |
//! |---|---|
//! | `union` | all their series |
//! | `beside_stored` | the deltas, and the stored series that do not repeat them |
//! | `pushdown` | a fallback, if the shards cannot compute a function of stored samples |
//! | `equal_labels` | one series of the groups that have the same labels |
//! | `cutover` | one history of old series and spans |
//! | `cost` | the cost of tokens |
//! | `service_graph` | the series of Grafana's service map |
//! | `counter_difference` | the same result, with a warning if a difference of counters is wrong |

pub(crate) mod beside_stored;
pub(crate) mod cost;
pub(crate) mod counter_difference;
pub(crate) mod cutover;
pub(crate) mod deltas;
pub(crate) mod deployments;
pub(crate) mod episodes;
pub(crate) mod equal_labels;
pub(crate) mod old_series;
pub(crate) mod operator;
pub(crate) mod pushdown;
pub(crate) mod service_graph;
pub(crate) mod stored;
pub(crate) mod union;
