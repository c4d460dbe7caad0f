//! The series of one data point: one for a gauge or a sum, and several for a histogram or a summary.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    HistogramDataPoint, NumberDataPoint, SummaryDataPoint,
};

use super::reader::{InvalidMetrics, Kind, decode};

/// The flag of a data point whose series has ended.
const NO_RECORDED_VALUE: u32 = 1;

/// A series of a data point, as a sink gets it.
pub struct PointSeries<'a> {
    /// They are sorted, and include the name.
    pub labels: Vec<(&'a str, &'a str)>,
    /// `None` marks the end of the series.
    pub value: Option<Number>,
    /// Whether it was zero at the start time of a cumulative point, and only rises.
    pub is_counter: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    Integer(i128),
    Float(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Temporality {
    /// The values are states, or sums since the start time. That is zero if it is not known.
    Cumulative { start_ns: u64 },
    /// The values are increments.
    Delta,
}

pub(super) struct DataPoint {
    pub(super) attributes: Vec<KeyValue>,
    pub(super) start_ns: u64,
    pub(super) time_ns: u64,
    pub(super) has_ended: bool,
    /// Whether the bounds, the buckets and the count of a histogram fit together.
    pub(super) is_consistent: bool,
    pub(super) values: Vec<PointValue>,
}

pub(super) struct PointValue {
    pub(super) suffix: &'static str,
    /// The label `le` or `quantile`.
    pub(super) label: Option<(&'static str, String)>,
    pub(super) number: Number,
}

/// The messages of all kinds have these fields.
macro_rules! data_point {
    ($point:ident, $values:expr) => {
        DataPoint {
            values: $values.collect(),
            attributes: $point.attributes,
            start_ns: $point.start_time_unix_nano,
            time_ns: $point.time_unix_nano,
            has_ended: $point.flags & NO_RECORDED_VALUE != 0,
            is_consistent: true,
        }
    };
}

impl DataPoint {
    pub(super) fn read(kind: Kind, encoded: &[u8]) -> Result<Self, InvalidMetrics> {
        let plain = |suffix, number| PointValue { suffix, label: None, number };
        let labelled = |suffix, name, at: f64, number| PointValue {
            suffix,
            label: Some((name, text_of(at))),
            number,
        };
        Ok(match kind {
            Kind::Histogram => {
                let (point, mut below) = (decode::<HistogramDataPoint>(encoded)?, 0);
                let count = Number::Integer(point.count.into());
                let buckets =
                    point.explicit_bounds.iter().zip(&point.bucket_counts).map(|(bound, count)| {
                        below += i128::from(*count);
                        (*bound, Number::Integer(below))
                    });
                // If a bound is repeated, its series gets one value, which is the higher.
                let mut buckets = Vec::from_iter(buckets.chain([(f64::INFINITY, count)]));
                buckets.reverse();
                buckets.dedup_by_key(|(bound, _)| *bound);
                let buckets = buckets
                    .into_iter()
                    .map(|(bound, below)| labelled("_bucket", "le", bound, below));
                let sum = point.sum.map(|sum| plain("_sum", Number::Float(sum)));
                let bounds = point.explicit_bounds.iter().chain([&f64::INFINITY]);
                let is_consistent = bounds.is_sorted()
                    && point.bucket_counts.len() >= point.explicit_bounds.len()
                    && below <= point.count.into();
                let values = buckets.chain(sum).chain([plain("_count", count)]);
                DataPoint { is_consistent, ..data_point!(point, values) }
            }
            Kind::Summary => {
                let point = decode::<SummaryDataPoint>(encoded)?;
                let quantiles = point
                    .quantile_values
                    .iter()
                    .map(|at| labelled("", "quantile", at.quantile, Number::Float(at.value)));
                let totals = [
                    plain("_sum", Number::Float(point.sum)),
                    plain("_count", Number::Integer(point.count.into())),
                ];
                data_point!(point, quantiles.chain(totals))
            }
            _ => {
                let point = decode::<NumberDataPoint>(encoded)?;
                let number = match point.value {
                    Some(Value::AsDouble(float)) => Number::Float(float),
                    Some(Value::AsInt(integer)) => Number::Integer(integer.into()),
                    None => Number::Integer(0),
                };
                data_point!(point, std::iter::once(plain("", number)))
            }
        })
    }
}

impl From<Number> for f64 {
    fn from(number: Number) -> f64 {
        match number {
            Number::Integer(integer) => integer as f64,
            Number::Float(float) => float,
        }
    }
}

fn text_of(bound: f64) -> String {
    match bound {
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        _ => bound.to_string(),
    }
}
