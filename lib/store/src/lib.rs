//! The shards of a core, on top of the disk interface and the log of [`tributary_wal`].
//!
//! - [`export`]: copies of shards, for backups and for moving them.
//! - [`shard`]: one shard: how it applies commands and answers queries. `run` says how its data
//!   is laid out, `family` encodes the values, and `index` finds groups and series by their labels.
//! - [`Scrubber`]: reads all rows regularly, to find damage.
//! - [`Store`]: all shards of a node.
//!
//! Results do not depend on any clock, except for the time at which each command was received. This
//! crate knows nothing of PromQL: the `query` crate turns its results into Prometheus series.

mod command;
mod counter_sum;
mod definition;
mod delete;
mod expire_series;
pub mod export;
mod family;
mod group_selector;
mod index;
mod late_periods;
mod log_position;
mod metric_selector;
mod metrics;
mod number;
mod run;
mod scrub;
pub mod shard;
mod store;
mod store_handle;

pub use command::{RuleWrite, SetRetention, ShardCommand};
pub use counter_sum::CounterSum;
pub use definition::EncodedGroups;
pub use delete::{DeleteCommand, DeleteId, DeleteRequest, PartlyDeleted, TimeRange};
pub use expire_series::ExpireSeries;
pub use family::blocks::WindowCounts;
pub use family::{RetentionCutoffs, Tier, date};
pub use group_selector::GroupSelector;
pub use late_periods::{LATE_BATCH, LateKind, LatePeriod, MAX_LATE_PERIODS};
pub use log_position::{EntryId, Leader, LogPosition};
pub use metric_selector::MetricSelector;
pub use metrics::StoreMetrics;
pub use scrub::{Progress, ScrubHandle, Scrubber};
pub use shard::{
    Cardinality, CommandResponse, Completeness, Consensus, DeltaColumns, EntryContent, FieldValues,
    GroupHistory, LayoutHistory, LogEntry, Members, Precision, Projection, ReadBudget, Replica,
    ReplicaState, ShardFailure, View, WindowRequest, WindowVisitor,
};
pub use shard::{
    DayBytes, DerivedLabels, ListedData, ListingRequest, NameFilter, TenantContent, TenantSize,
    TenantSizes, list,
};
pub use store::{Options, Store};
pub use store_handle::StoreHandle;

/// The name of a tenant whose batches make a shard panic while it applies them. Tests use it to
/// inject a bug.
#[cfg(feature = "testing")]
pub const PANICKING_TENANT: &str = "panics-when-applied";

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[StoreMetrics::SPECS, metrics::SPECS];
