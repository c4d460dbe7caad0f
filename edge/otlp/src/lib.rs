//! Turns OTLP trace requests into span metrics that can be added up. No IO, no clock.
//!
//! ```text
//! OTLP bytes ─Walker─▶ RequestDeltas ─merge─▶ WindowDeltas ─flush─▶ one encoded DeltaSet for each shard
//!                │                                │
//!                └────────── GroupTable ──────────┘
//! ```
//!
//! - [`Walker`] reads a request and assigns each span to a group and a window, by the span's own
//!   attributes and end time.
//! - [`RequestDeltas`] and [`WindowDeltas`] hold deltas in flat tables, indexed by the
//!   [`GroupIndex`] of an edge's [`GroupTable`].
//! - [`metrics`] translates OTLP metrics to the series of Prometheus.
//! - [`convert_json`] converts a request to protobuf by its [`schema`]. [`fields`] reads and writes
//!   encoded messages field by field.

mod config;
pub mod exception;
mod external_labels;
pub mod fields;
mod group_table;
mod items;
mod json;
pub mod metrics;
mod overflow;
pub mod pod;
mod request_deltas;
pub mod schema;
mod service_names;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod text;
mod walker;
mod window_deltas;
pub mod wire;

pub use config::{Config, ConfigVersion};
pub use external_labels::{ExternalLabels, TooManyRenames};
pub use group_table::{
    Definition, Definitions, Generation, GroupIndex, GroupLimits, GroupNumber, GroupTable,
    Interned, TenantLimits, WantedGroup,
};
pub use items::{count_items, is_well_formed, without_broken_items};
pub use json::{Converted, JsonError, convert_json, escaped_code_unit};
pub use request_deltas::{BucketCount, Cell, Observation, RequestDeltas};
pub use service_names::{OriginalName, ServiceNames};
pub use walker::{
    ClaimedCalls, MAX_ATTRIBUTE_KEYS, ReceivedSpans, RecentCalls, WalkError, Walked, Walker,
};
pub use window_deltas::{Totals, WindowDeltas};
