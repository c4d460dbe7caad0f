//! The fields of OTLP's messages for traces, logs and metrics, with their names in JSON.

use Kind::{
    Attribute, Base64, Bool, Double, Enum, Fixed32, Fixed64, Id, Message, SignedFixed64,
    SignedVarint, Text, Value, Varint, ZigZag,
};
use tributary_model::Signal;

use crate::wire::{FIXED32, FIXED64, Key, LENGTH, VARINT};

pub type Schema = &'static [Field];

pub struct Field {
    pub number: u32,
    pub name: &'static str,
    pub kind: Kind,
    pub(crate) shape: Shape,
}

/// Whether a protobuf field is repeated, and if so, whether its elements are or contain items such
/// as spans.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    One,
    List,
    /// A list of messages that contain items: the blocks of resources and scopes, and metrics.
    Blocks,
    /// A list of spans, log records or data points.
    Items,
}

#[derive(Clone, Copy)]
pub enum Kind {
    Message(Schema),
    /// A `KeyValue` that edits apply to.
    Attribute,
    /// An `AnyValue`, which can contain others to any depth.
    Value,
    Text,
    /// A trace or span id of this many bytes, which JSON has as hexadecimal digits.
    Id(usize),
    Base64,
    Bool,
    Enum,
    Varint,
    SignedVarint,
    ZigZag,
    Fixed32,
    Fixed64,
    SignedFixed64,
    Double,
}

impl Field {
    /// Whether an encoded field is this one, with a wire type that it can have.
    pub fn accepts(&self, key: Key) -> bool {
        if key.field() != self.number {
            return false;
        }
        let wire_type = match self.kind {
            Message(_) | Attribute | Value | Text | Id(_) | Base64 => LENGTH,
            Bool | Enum | Varint | SignedVarint | ZigZag => VARINT,
            Fixed32 => FIXED32,
            Fixed64 | SignedFixed64 | Double => FIXED64,
        };
        // A list of numbers can be packed.
        let is_list = self.shape == Shape::List;
        key == Key::new(self.number, wire_type) || (is_list && key == Key::new(self.number, LENGTH))
    }
}

/// The schema of a request. Profiles have none, because their messages still change.
pub(crate) fn request(signal: Signal) -> Option<Schema> {
    match signal {
        Signal::Traces => Some(&TRACES),
        Signal::Metrics => Some(&METRICS),
        Signal::Logs => Some(&LOGS),
        Signal::Profiles => None,
    }
}

/// The schemas of a resource's block, of a scope's block, and of an item.
pub fn levels(signal: Signal) -> Option<[Schema; 3]> {
    match signal {
        Signal::Traces => Some([&RESOURCE_SPANS, &SCOPE_SPANS, &SPAN]),
        Signal::Metrics => Some([&RESOURCE_METRICS, &SCOPE_METRICS, &METRIC]),
        Signal::Logs => Some([&RESOURCE_LOGS, &SCOPE_LOGS, &LOG_RECORD]),
        Signal::Profiles => None,
    }
}

/// Returns the number of an OTLP enum value that a client has written by name, such as 2 for
/// `SPAN_KIND_SERVER`. Each log severity has four names, as from `SEVERITY_NUMBER_INFO` to
/// `…INFO4`.
pub(crate) fn enum_value(name: &str) -> Option<i64> {
    let position = |prefix, names: &[&str]| {
        let name = name.strip_prefix(prefix)?;
        names.iter().position(|known| *known == name).map(|position| position as i64)
    };
    let severity = || {
        let name = name.strip_prefix("SEVERITY_NUMBER_")?;
        let range = name.trim_end_matches(['2', '3', '4']);
        let first = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"]
            .iter()
            .position(|known| *known == range)?;
        Some(4 * first as i64 + name[range.len()..].parse().unwrap_or(1).min(4))
    };
    position("SPAN_KIND_", &["UNSPECIFIED", "INTERNAL", "SERVER", "CLIENT", "PRODUCER", "CONSUMER"])
        .or_else(|| position("STATUS_CODE_", &["UNSET", "OK", "ERROR"]))
        .or_else(|| position("AGGREGATION_TEMPORALITY_", &["UNSPECIFIED", "DELTA", "CUMULATIVE"]))
        .or_else(|| position("SEVERITY_NUMBER_", &["UNSPECIFIED"]))
        .or_else(severity)
}

const fn field(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, shape: Shape::One }
}

const fn list(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, shape: Shape::List }
}

const fn blocks(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, shape: Shape::Blocks }
}

const fn items(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { number, name, kind, shape: Shape::Items }
}

#[rustfmt::skip]
pub static RESOURCE: [Field; 3] = [
    list(1, "attributes", Attribute), field(2, "droppedAttributesCount", Varint), list(3, "entityRefs", Message(&ENTITY)),
];
#[rustfmt::skip]
static ENTITY: [Field; 4] = [
    field(1, "schemaUrl", Text), field(2, "type", Text), list(3, "idKeys", Text),
    list(4, "descriptionKeys", Text),
];
#[rustfmt::skip]
static SCOPE: [Field; 4] = [
    field(1, "name", Text), field(2, "version", Text), list(3, "attributes", Attribute),
    field(4, "droppedAttributesCount", Varint),
];
#[rustfmt::skip]
pub(crate) static KEY_VALUE: [Field; 2] = [
    field(1, "key", Text), field(2, "value", Value),
];
#[rustfmt::skip]
pub(crate) static ANY_VALUE: [Field; 8] = [
    field(1, "stringValue", Text), field(2, "boolValue", Bool), field(3, "intValue", SignedVarint),
    field(4, "doubleValue", Double), field(5, "arrayValue", Message(&ARRAY)), field(6, "kvlistValue", Message(&KEY_VALUES)),
    field(7, "bytesValue", Base64), field(8, "stringValueStrindex", SignedVarint),
];
#[rustfmt::skip]
static ARRAY: [Field; 1] = [
    list(1, "values", Value),
];
#[rustfmt::skip]
static KEY_VALUES: [Field; 1] = [
    list(1, "values", Message(&KEY_VALUE)),
];
#[rustfmt::skip]
static TRACES: [Field; 1] = [
    blocks(1, "resourceSpans", Message(&RESOURCE_SPANS)),
];
#[rustfmt::skip]
static RESOURCE_SPANS: [Field; 3] = [
    field(1, "resource", Message(&RESOURCE)), blocks(2, "scopeSpans", Message(&SCOPE_SPANS)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static SCOPE_SPANS: [Field; 3] = [
    field(1, "scope", Message(&SCOPE)), items(2, "spans", Message(&SPAN)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static SPAN: [Field; 16] = [
    field(1, "traceId", Id(16)), field(2, "spanId", Id(8)), field(3, "traceState", Text),
    field(4, "parentSpanId", Id(8)), field(5, "name", Text), field(6, "kind", Enum),
    field(7, "startTimeUnixNano", Fixed64), field(8, "endTimeUnixNano", Fixed64), list(9, "attributes", Attribute),
    field(10, "droppedAttributesCount", Varint), list(11, "events", Message(&EVENT)), field(12, "droppedEventsCount", Varint),
    list(13, "links", Message(&LINK)), field(14, "droppedLinksCount", Varint), field(15, "status", Message(&STATUS)),
    field(16, "flags", Fixed32),
];
#[rustfmt::skip]
static EVENT: [Field; 4] = [
    field(1, "timeUnixNano", Fixed64), field(2, "name", Text), list(3, "attributes", Attribute),
    field(4, "droppedAttributesCount", Varint),
];
#[rustfmt::skip]
static LINK: [Field; 6] = [
    field(1, "traceId", Id(16)), field(2, "spanId", Id(8)), field(3, "traceState", Text),
    list(4, "attributes", Attribute), field(5, "droppedAttributesCount", Varint), field(6, "flags", Fixed32),
];
#[rustfmt::skip]
static STATUS: [Field; 2] = [
    field(2, "message", Text), field(3, "code", Enum),
];
#[rustfmt::skip]
static LOGS: [Field; 1] = [
    blocks(1, "resourceLogs", Message(&RESOURCE_LOGS)),
];
#[rustfmt::skip]
static RESOURCE_LOGS: [Field; 3] = [
    field(1, "resource", Message(&RESOURCE)), blocks(2, "scopeLogs", Message(&SCOPE_LOGS)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static SCOPE_LOGS: [Field; 3] = [
    field(1, "scope", Message(&SCOPE)), items(2, "logRecords", Message(&LOG_RECORD)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static LOG_RECORD: [Field; 11] = [
    field(1, "timeUnixNano", Fixed64), field(2, "severityNumber", Enum), field(3, "severityText", Text),
    field(5, "body", Value), list(6, "attributes", Attribute), field(7, "droppedAttributesCount", Varint),
    field(8, "flags", Fixed32), field(9, "traceId", Id(16)), field(10, "spanId", Id(8)),
    field(11, "observedTimeUnixNano", Fixed64), field(12, "eventName", Text),
];
#[rustfmt::skip]
static METRICS: [Field; 1] = [
    blocks(1, "resourceMetrics", Message(&RESOURCE_METRICS)),
];
#[rustfmt::skip]
static RESOURCE_METRICS: [Field; 3] = [
    field(1, "resource", Message(&RESOURCE)), blocks(2, "scopeMetrics", Message(&SCOPE_METRICS)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static SCOPE_METRICS: [Field; 3] = [
    field(1, "scope", Message(&SCOPE)), blocks(2, "metrics", Message(&METRIC)), field(3, "schemaUrl", Text),
];
#[rustfmt::skip]
static METRIC: [Field; 9] = [
    field(1, "name", Text), field(2, "description", Text), field(3, "unit", Text),
    field(5, "gauge", Message(&GAUGE)), field(7, "sum", Message(&SUMS)), field(9, "histogram", Message(&HISTOGRAM)),
    field(10, "exponentialHistogram", Message(&EXPONENTIAL)), field(11, "summary", Message(&SUMMARY)), list(12, "metadata", Attribute),
];
#[rustfmt::skip]
static GAUGE: [Field; 1] = [
    items(1, "dataPoints", Message(&NUMBER_POINT)),
];
#[rustfmt::skip]
static SUMS: [Field; 3] = [
    items(1, "dataPoints", Message(&NUMBER_POINT)), field(2, "aggregationTemporality", Enum), field(3, "isMonotonic", Bool),
];
#[rustfmt::skip]
static HISTOGRAM: [Field; 2] = [
    items(1, "dataPoints", Message(&HISTOGRAM_POINT)), field(2, "aggregationTemporality", Enum),
];
#[rustfmt::skip]
static EXPONENTIAL: [Field; 2] = [
    items(1, "dataPoints", Message(&EXPONENTIAL_POINT)), field(2, "aggregationTemporality", Enum),
];
#[rustfmt::skip]
static SUMMARY: [Field; 1] = [
    items(1, "dataPoints", Message(&SUMMARY_POINT)),
];
#[rustfmt::skip]
static NUMBER_POINT: [Field; 7] = [
    field(2, "startTimeUnixNano", Fixed64), field(3, "timeUnixNano", Fixed64), field(4, "asDouble", Double),
    list(5, "exemplars", Message(&EXEMPLAR)), field(6, "asInt", SignedFixed64), list(7, "attributes", Attribute),
    field(8, "flags", Varint),
];
#[rustfmt::skip]
static HISTOGRAM_POINT: [Field; 11] = [
    field(2, "startTimeUnixNano", Fixed64), field(3, "timeUnixNano", Fixed64), field(4, "count", Fixed64),
    field(5, "sum", Double), list(6, "bucketCounts", Fixed64), list(7, "explicitBounds", Double),
    list(8, "exemplars", Message(&EXEMPLAR)), list(9, "attributes", Attribute), field(10, "flags", Varint),
    field(11, "min", Double), field(12, "max", Double),
];
#[rustfmt::skip]
static EXPONENTIAL_POINT: [Field; 14] = [
    list(1, "attributes", Attribute), field(2, "startTimeUnixNano", Fixed64), field(3, "timeUnixNano", Fixed64),
    field(4, "count", Fixed64), field(5, "sum", Double), field(6, "scale", ZigZag),
    field(7, "zeroCount", Fixed64), field(8, "positive", Message(&BUCKETS)), field(9, "negative", Message(&BUCKETS)),
    field(10, "flags", Varint), list(11, "exemplars", Message(&EXEMPLAR)), field(12, "min", Double),
    field(13, "max", Double), field(14, "zeroThreshold", Double),
];
#[rustfmt::skip]
static BUCKETS: [Field; 2] = [
    field(1, "offset", ZigZag), list(2, "bucketCounts", Varint),
];
#[rustfmt::skip]
static SUMMARY_POINT: [Field; 7] = [
    field(2, "startTimeUnixNano", Fixed64), field(3, "timeUnixNano", Fixed64), field(4, "count", Fixed64),
    field(5, "sum", Double), list(6, "quantileValues", Message(&QUANTILE)), list(7, "attributes", Attribute),
    field(8, "flags", Varint),
];
#[rustfmt::skip]
static QUANTILE: [Field; 2] = [
    field(1, "quantile", Double), field(2, "value", Double),
];
#[rustfmt::skip]
static EXEMPLAR: [Field; 6] = [
    field(2, "timeUnixNano", Fixed64), field(3, "asDouble", Double), field(4, "spanId", Id(8)),
    field(5, "traceId", Id(16)), field(6, "asInt", SignedFixed64), list(7, "filteredAttributes", Attribute),
];
