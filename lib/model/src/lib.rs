//! Turns OTLP trace requests into span metrics that can be added up. No IO, no clock.
//!
//! ```text
//! OTLP bytes ─Walker─▶ RequestDeltas ─merge─▶ WindowDeltas ─flush─▶ one encoded DeltaSet for each shard
//!                │                                │                        │
//!                └────────── GroupTable ──────────┘                        │
//!                      series names and labels ◀─Naming─ Group ◀───────────┘ when queried
//! ```
//!
//! - [`DeltaSet`] holds deltas by tenant, layout, group and window. Merging two sets adds them up, in any
//!   order. [`sections`] reads an encoded set without copying it.
//! - [`Walker`] reads a request and assigns each span to a group and a window, by the span's own attributes
//!   and end time.
//! - [`RequestDeltas`] and [`WindowDeltas`] hold the same deltas in flat tables, indexed by the
//!   [`GroupIndex`] of an edge's [`GroupTable`].
//! - [`Exemplars`] are the slowest spans of each group. They add nothing to the counters.
//! - [`Naming`] turns a group into metric names and labels. It has no influence on where data is stored.

pub mod codec;
mod config;
mod delta;
mod delta_set;
mod exemplar;
mod field;
mod group;
mod group_table;
mod id_hasher;
mod json;
mod labels;
mod layout;
mod limits;
mod metadata;
mod naming;
mod request_deltas;
mod request_samples;
mod rules;
mod sample;
mod section;
mod tenant;
mod text;
mod walker;
mod window;
mod window_deltas;
pub mod wire;

pub use config::{Config, ConfigVersion};
pub use delta::{Delta, DeltaSink, SPAN_WEIGHT};
pub use delta_set::{DeltaSet, GroupContent, LayoutContent, SeriesContent, TenantContent};
pub use exemplar::{
    Exemplar, Exemplars, ExemplarsByGroup, SpanIds, decode_exemplars, encode_exemplars,
};
pub use field::Field;
pub use group::{Group, GroupId, SpanKind, StatusCode};
pub use group_table::{
    Definition, Definitions, Generation, GroupIndex, GroupNumber, GroupTable, Interned,
    TenantLimits,
};
pub use json::{FieldName, JsonError, json_text};
pub use labels::{Labels, METRIC_NAME};
pub use layout::{Layout, LayoutId};
pub use limits::{Limit, LimitExceeded, MAX_AHEAD_MS};
pub use metadata::Metadata;
pub use naming::Naming;
pub use request_deltas::{Cell, RequestDeltas};
pub use request_samples::{RequestSamples, RequestSamplesBuilder};
pub use rules::{Rename, SpanFilter, SpanProcessing};
pub use sample::{Point, SampleValue, SeriesId, keep_first_values};
pub use section::{Deltas, Section, sections};
pub use tenant::{InvalidTenant, Tenant};
pub use walker::{Encoding, MAX_ATTRIBUTE_KEYS, WalkError, Walked, Walker};
pub use window::{WindowEnd, day_of};
pub use window_deltas::{BATCH_TARGET_BYTES, Totals, WindowDeltas};
