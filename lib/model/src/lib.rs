//! The data that edges and cores share: tenants, labels, groups, deltas and samples, and their
//! encoding. No IO, no clock.
//!
//! - A [`Group`] is one label set of a metric [`Family`]. A [`Delta`] is what its spans add in one
//!   window, and a [`Layout`] gives the length of the windows and the buckets of the histogram.
//! - An [aggregate](Group::aggregate) is a group that adds up the groups of one service.
//! - [`DeltaSet`] holds deltas by tenant, layout, group and window. Merging two sets adds them up,
//!   in any order. [`sections`] reads an encoded set without copying it.
//! - A batch is such a set. It may also have samples whose series are named only by their ids.
//! - [`Exemplars`] are the slowest spans of each group. They add nothing to the counters.
//! - [`Naming`] turns a group into metric names and labels. It has no influence on where data is
//!   stored. A tenant's [`MetricViews`] say which namings answer its queries.
//! - A [`SampleValue`] of a stored series is a float, a [`NativeHistogram`] or a
//!   [`SampleExemplar`].
//! - A [`Feed`] summarises the series that an edge has sent lately.
//! - An [`EdgeScope`] says which rows the cores accept from an edge.
//! - [`Limit`] is the table of limits on what clients send.

mod batches;
pub mod codec;
mod compensated_sum;
mod edge_scope;
mod encoding;
mod feed;
mod ha_labels;
mod histogram;
mod id_hasher;
mod labels;
mod limits;
mod metadata;
mod otlp_metrics;
mod sample;
mod sample_value;
mod signal;
mod spans;
mod tenant;
mod text;

pub use batches::batch_decoder::BatchDecoder;
pub use batches::batch_writer::{BATCH_TARGET_BYTES, BatchWriter, filter_batch};
pub use batches::delta_set::{DeltaSet, GroupContent, LayoutContent, SeriesContent, TenantContent};
pub use batches::references::REFERENCE_BYTES;
pub use batches::request_samples::{RequestSamples, RequestSamplesBuilder, SampleRow};
pub use batches::section::{Deltas, Section, is_filtered, is_mostly_references, sections};
pub use compensated_sum::compensated_add;
pub use edge_scope::{EdgeScope, RowCheck, is_external_label};
pub use encoding::Encoding;
pub use feed::{Feed, FeedKind, FeedSource, LabelValues};
pub use ha_labels::HaLabels;
pub use histogram::{
    HistogramBucket, HistogramPart, InvalidHistogram, MixedSchemas, NativeHistogram,
};
pub use labels::{Labels, METRIC_NAME};
pub use limits::{Limit, LimitExceeded, MAX_AHEAD};
pub use metadata::Metadata;
pub use otlp_metrics::OtlpMetrics;
pub use sample::{Point, SeriesId, keep_first_values, points_bytes};
pub use sample_value::{SampleExemplar, SampleValue};
pub use signal::Signal;
pub use spans::aggregate::CHURNING_LABELS;
pub use spans::amount::Amount;
pub use spans::attribute_sum::AttributeSum;
pub use spans::delta::{Delta, SPAN_WEIGHT};
pub use spans::exemplar::{
    Exemplar, Exemplars, ExemplarsByGroup, SpanIds, decode_exemplars, encode_exemplars,
};
pub use spans::family::{Family, INSTANCE, Metric, ModelTime, NESTED, PEER, PEER_KIND, PeerKind};
pub use spans::field::Field;
pub use spans::grid::GRID_NS;
pub use spans::group::{Group, GroupId, SpanKind, StatusCode};
pub use spans::layout::{Layout, LayoutId};
pub use spans::limited_label::{LimitedLabel, OVERFLOW};
pub use spans::model_calls::{CostMetric, ModelLabel, TokenKind};
pub use spans::naming::{JOB, Naming, SERVICE_NAMESPACE};
pub use spans::prices::{Date, ModelPrice, PriceList, Prices};
pub use spans::sampling::{InvalidWeight, Sampling, Weight};
pub use spans::span_processing::{
    DEFAULT_DIMENSIONS, MAX_DIMENSIONS, Rename, Replacement, SpanFilter, SpanProcessing,
};
pub use spans::tail_sampling::{Percentage, SamplingPolicy, TailSampling};
pub use spans::threshold::{Threshold, TraceState};
pub use spans::views::{Cutover, MetricNames, MetricViews};
pub use spans::window::{WindowEnd, day_of};
pub use tenant::{InvalidTenant, Tenant};
pub use text::duration::{Duration, InvalidDuration};
pub use text::escape::{escape_controls, escape_help, escape_value};
pub use text::rfc3339;
