//! Reads a metric without decoding its data points.

use std::borrow::Cow;

use prost::Message;
use tributary_model::Limit;

use super::problem::Problem;
use crate::wire::{BrokenWire, Cursor, Key, LENGTH, VARINT, each_message};

/// The kind of an OTLP metric. Each variant's value is the number of its field in the protobuf
/// message `Metric`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Gauge = 5,
    Sum = 7,
    Histogram = 9,
    ExponentialHistogram = 10,
    Summary = 11,
}

#[derive(Default)]
pub(super) struct Metric<'a> {
    pub(super) name: Cow<'a, str>,
    pub(super) description: Cow<'a, str>,
    pub(super) unit: Cow<'a, str>,
    /// The size of the metric's name and unit as they were sent, in bytes.
    name_bytes: usize,
    pub(super) kind: Kind,
    /// The metric's `AggregationTemporality`, as its protobuf number.
    temporality: u64,
    is_monotonic: bool,
    /// The metric's encoded `Gauge`, `Sum` or the like, whose field 1 has the data points.
    pub(super) data: &'a [u8],
    pub(super) points: u64,
}

const DELTA: u64 = 1;
const CUMULATIVE: u64 = 2;

impl<'a> Metric<'a> {
    pub(super) fn read(encoded: &'a [u8]) -> Result<Self, BrokenWire> {
        use Kind::{ExponentialHistogram, Gauge, Histogram, Sum, Summary};
        let mut texts: [&[u8]; 3] = Default::default();
        let mut metric = Metric::default();
        let mut fields = Cursor::new(encoded);
        while !fields.is_empty() {
            let key = fields.key()?;
            let kind = [Gauge, Sum, Histogram, ExponentialHistogram, Summary]
                .into_iter()
                .find(|kind| *kind as u32 == key.field());
            match (key == Key::new(key.field(), LENGTH), key.field(), kind) {
                (true, field @ 1..=3, _) => texts[field as usize - 1] = fields.bytes()?,
                (true, _, Some(kind)) => {
                    metric.data = fields.bytes()?;
                    metric.kind = kind;
                }
                _ => fields.skip(key)?,
            }
        }
        let [name, description, unit] = texts;
        metric.name_bytes = name.len() + unit.len();
        metric.name = text(name);
        metric.description = text(description);
        metric.unit = text(unit);

        const TEMPORALITY: Key = Key::new(2, VARINT);
        const IS_MONOTONIC: Key = Key::new(3, VARINT);
        let mut fields = Cursor::new(metric.data);
        while !fields.is_empty() {
            match fields.key()? {
                TEMPORALITY => metric.temporality = fields.varint()?,
                IS_MONOTONIC => metric.is_monotonic = fields.varint()? != 0,
                other => fields.skip(other)?,
            }
        }
        each_message(metric.data, 1, |_| {
            metric.points += 1;
            Ok::<_, BrokenWire>(())
        })?;
        Ok(metric)
    }

    /// Returns the metric's Prometheus type, and the suffix of its Prometheus name.
    pub(super) fn type_and_suffix(&self) -> (&'static str, Option<&'static str>) {
        match self.kind {
            Kind::Sum if self.is_monotonic => ("counter", Some("total")),
            Kind::Gauge if self.unit == "1" => ("gauge", Some("ratio")),
            Kind::Gauge | Kind::Sum => ("gauge", None),
            Kind::Histogram | Kind::ExponentialHistogram => ("histogram", None),
            Kind::Summary => ("summary", None),
        }
    }

    pub(super) fn is_delta(&self) -> bool {
        self.temporality == DELTA && !matches!(self.kind, Kind::Gauge | Kind::Summary)
    }

    /// Checks that the metric's points can be stored under this translated name.
    pub(super) fn check(&self, name: &str) -> Result<(), Problem> {
        Limit::OTLP_POINT_BYTES.check(self.name_bytes)?;
        if name.is_empty() {
            return Err(Problem::Metric("a name needs a letter or a digit"));
        }
        match (self.kind, self.temporality) {
            (Kind::Sum, DELTA) if !self.is_monotonic => {
                Err(Problem::Delta("a sum that can fall needs cumulative temporality"))
            }
            (Kind::Gauge | Kind::Summary, _) | (_, DELTA | CUMULATIVE) => Ok(()),
            _ => Err(Problem::Metric("the aggregation temporality is missing")),
        }
    }
}

/// Decodes a data point or an attribute.
pub(super) fn decode<M: Message + Default>(encoded: &[u8]) -> Result<M, Problem> {
    Limit::OTLP_POINT_BYTES.check(encoded.len())?;
    Ok(M::decode(encoded)?)
}

/// Truncates a text of a metric, and replaces what is not UTF-8.
fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(Limit::OTLP_POINT_BYTES.allowed)])
}
