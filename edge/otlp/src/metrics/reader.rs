//! Reads a metric without decoding its data points.

use prost::Message;
use tributary_model::{Limit, LimitExceeded};

use crate::wire::{BrokenWire, Cursor, Key, LENGTH, VARINT};

/// Why nothing of a request is stored.
#[derive(Debug, thiserror::Error)]
pub enum InvalidMetrics {
    #[error("not an OTLP metrics request: {0}")]
    Wire(#[from] BrokenWire),
    #[error("not an OTLP metrics request: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("{0}: send smaller requests")]
    TooLarge(#[from] LimitExceeded),
}

/// The kinds of metrics, by the number of their field.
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
    pub(super) name: String,
    pub(super) description: String,
    pub(super) unit: String,
    pub(super) kind: Kind,
    /// The number of its `AggregationTemporality`.
    pub(super) temporality: u64,
    pub(super) is_monotonic: bool,
    /// The message whose first field has the data points.
    pub(super) data: &'a [u8],
}

impl<'a> Metric<'a> {
    pub(super) fn read(encoded: &'a [u8]) -> Result<Self, InvalidMetrics> {
        use Kind::{ExponentialHistogram, Gauge, Histogram, Sum, Summary};
        let text = |bytes: &[u8]| {
            Limit::OTLP_POINT_BYTES
                .check(bytes.len())
                .map(|()| String::from_utf8_lossy(bytes).into_owned())
        };
        let mut metric = Metric::default();
        let mut fields = Cursor::new(encoded);
        while !fields.is_empty() {
            let key = fields.key()?;
            let kind = [Gauge, Sum, Histogram, ExponentialHistogram, Summary]
                .into_iter()
                .find(|kind| *kind as u32 == key.field());
            match (key == Key::of(key.field(), LENGTH), key.field(), kind) {
                (true, 1, _) => metric.name = text(fields.bytes()?)?,
                (true, 2, _) => metric.description = text(fields.bytes()?)?,
                (true, 3, _) => metric.unit = text(fields.bytes()?)?,
                (true, _, Some(kind)) => {
                    metric.data = fields.bytes()?;
                    metric.kind = kind;
                }
                _ => fields.skip(key)?,
            }
        }
        const TEMPORALITY: Key = Key::of(2, VARINT);
        const IS_MONOTONIC: Key = Key::of(3, VARINT);
        let mut fields = Cursor::new(metric.data);
        while !fields.is_empty() {
            match fields.key()? {
                TEMPORALITY => metric.temporality = fields.varint()?,
                IS_MONOTONIC => metric.is_monotonic = fields.varint()? != 0,
                other => fields.skip(other)?,
            }
        }
        Ok(metric)
    }
}

/// Decodes a data point or a resource.
pub(super) fn decode<M: Message + Default>(encoded: &[u8]) -> Result<M, InvalidMetrics> {
    Limit::OTLP_POINT_BYTES.check(encoded.len())?;
    Ok(M::decode(encoded)?)
}
