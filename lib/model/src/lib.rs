//! The data that edges and cores share: tenants, labels, groups, deltas and samples, and their encoding. No IO, no clock.
//!
//! - A [`Group`] is one label set of span metrics. A [`Delta`] is what its spans add in one window, and a [`Layout`]
//!   gives the length of the windows and the bounds of the histogram.
//! - [`DeltaSet`] holds deltas by tenant, layout, group and window. Merging two sets adds them up, in any
//!   order. [`sections`] reads an encoded set without copying it.
//! - [`Exemplars`] are the slowest spans of each group. They add nothing to the counters.
//! - [`Naming`] turns a group into metric names and labels. It has no influence on where data is stored.
//! - [`Limit`] is the table of limits on what clients send.

mod batch_writer;
pub mod codec;
mod delta;
mod delta_set;
mod encoding;
mod exemplar;
mod field;
mod group;
mod id_hasher;
mod labels;
mod layout;
mod limits;
mod metadata;
mod naming;
mod request_samples;
mod sample;
mod section;
mod span_processing;
mod tenant;
mod text;
mod window;

pub use batch_writer::{BATCH_TARGET_BYTES, BatchWriter};
pub use delta::{Delta, DeltaSink, SPAN_WEIGHT};
pub use delta_set::{DeltaSet, GroupContent, LayoutContent, SeriesContent, TenantContent};
pub use encoding::Encoding;
pub use exemplar::{
    Exemplar, Exemplars, ExemplarsByGroup, SpanIds, decode_exemplars, encode_exemplars,
};
pub use field::Field;
pub use group::{Group, GroupId, SpanKind, StatusCode};
pub use labels::{Labels, METRIC_NAME};
pub use layout::{Layout, LayoutId};
pub use limits::{Limit, LimitExceeded, MAX_AHEAD_MS};
pub use metadata::Metadata;
pub use naming::Naming;
pub use request_samples::{RequestSamples, RequestSamplesBuilder, SampleRow};
pub use sample::{Point, SampleValue, SeriesId, keep_first_values};
pub use section::{Deltas, Section, sections};
pub use span_processing::{Rename, SpanFilter, SpanProcessing};
pub use tenant::{InvalidTenant, Tenant};
pub use text::duration::{Duration, InvalidDuration};
pub use text::escape::{escape_help, escape_value};
pub use text::rfc3339;
pub use window::{WindowEnd, day_of};
