//! Reads series from the shards of all cores. This is the only place where span metric deltas become
//! Prometheus series.
//!
//! Every read is resolved first, and then executed (decision 0134):
//!
//! ```text
//! matchers ─classify─▶ Selector ─resolve─▶ tree of operators ─execute─▶ series, rows or labels
//!           selector             resolve   operators                │
//!                                                                   ▼ the leaves read
//!                                     series, sums, samples, listing, exemplars
//!                                                                   │
//!                                    shards: opens them once, retries, and asks other cores
//! ```
//!
//! * [`Reader`] lives as long as the core. For each query it creates [`QueryReads`], which is the
//!   source of the PromQL engine and of Tributary's own analyses.
//! * `selector` decides what a selector names, and in which view.
//! * `resolve` builds the tree. It asks `migration` where the series of an old system end.
//! * `series`, `sums`, `samples`, `listing` and `exemplars` do the work on the shards, both for this
//!   core and, through `serve`, for others. `messages` converts what cores send each other.
//! * [`ClusterFacts`] is all that the reader knows about tenants and edges.

mod active_ranges;
mod boundaries;
mod call_exemplars;
mod callees;
mod context;
mod day_counts;
mod deleted_ranges;
mod deletion;
mod environment;
mod exemplars;
mod facts;
mod freshness;
mod late_data;
mod limits;
mod listing;
mod messages;
mod migration;
mod operators;
mod options;
mod query_reads;
mod reader;
mod reading;
mod resolution;
mod resolve;
mod rows;
mod samples;
mod selector;
mod series;
mod serve;
mod shards;
mod shared_reads;
mod span_source;
mod statistics;
mod sums;
mod task;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use callees::{Callees, Node};
pub use day_counts::count_limited;
pub use deleted_ranges::DeletedRanges;
pub use deletion::{Deletion, DeletionError};
pub use facts::{ClusterFacts, Episode, EvaluatorMetric};
pub use freshness::{EdgeWatermark, Freshness};
pub use late_data::{LateCursor, LateData};
pub use limits::Accounting;
#[cfg(feature = "fuzzing")]
pub use messages::fuzzing;
pub use operators::deployments::{ENVIRONMENTS, VERSION};
pub use options::{History, Options, QueryOptions};
pub use query_reads::{QueryReads, SILENCE};
pub use reader::Reader;
pub use selector::fed_series::FedSeries;
pub use selector::views::Views;
pub use selector::{LE, Selector, listing_matcher};
pub use span_source::{AggregateRequest, SampleFunction, SpanSource};
