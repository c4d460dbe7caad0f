//! The series of one data point: one for a gauge, a sum or an exponential histogram, and several
//! for a histogram or a summary.

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::exponential_histogram_data_point::Buckets;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{
    Exemplar, ExponentialHistogramDataPoint, HistogramDataPoint, NumberDataPoint, SummaryDataPoint,
    exemplar,
};
use tributary_model::codec::hex;
use tributary_model::{
    HistogramPart, InvalidHistogram, Labels, NativeHistogram, SampleExemplar, SampleValue, day_of,
};
use tributary_time::{NanoTimestamp, Timestamp};

use super::problem::Problem;
use super::reader::{Kind, decode};
use crate::text::text;

/// The flag of a data point whose series has ended.
const NO_RECORDED_VALUE: u32 = 1;
/// The maximum size of an exemplar's labels in bytes, as in Prometheus. A larger exemplar keeps
/// only its span id and trace id.
const EXEMPLAR_BYTES: usize = 128;
/// The memory of a series or an exemplar without its labels, in bytes.
const SERIES_BYTES: usize = 80;
/// What each attribute is charged for the work of reading it, in bytes.
const ATTRIBUTE_BYTES: usize = 32;
/// The memory of an exponential bucket of a delta on its way through the journal, in bytes.
const DELTA_BUCKET_BYTES: usize = 40;

#[derive(Clone, Debug, PartialEq)]
pub enum Measure {
    Integer(i128),
    Float(f64),
    Histogram(NativeHistogram),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Temporality {
    /// Each value is a current state or a running total. The start time of a point is ignored,
    /// because a total can be older than it (decision 0063).
    Cumulative,
    /// The values are increments.
    Delta,
}

pub(super) struct DataPoint {
    pub(super) attributes: Vec<KeyValue>,
    pub(super) time: NanoTimestamp,
    pub(super) temporality: Temporality,
    pub(super) has_ended: bool,
    pub(super) values: Vec<PointValue>,
}

pub(super) struct PointValue {
    pub(super) suffix: &'static str,
    /// The name and value of the label `le` or `quantile`, if the series has one.
    pub(super) label: Option<(&'static str, String)>,
    pub(super) number: Measure,
    pub(super) exemplars: Vec<(Timestamp, SampleExemplar)>,
}

impl PointValue {
    fn plain(suffix: &'static str, number: Measure) -> Self {
        PointValue { suffix, label: None, number, exemplars: Vec::new() }
    }

    fn with_exemplars(self, exemplars: &[Exemplar]) -> Self {
        PointValue { exemplars: exemplars.iter().map(exemplar_of).collect(), ..self }
    }

    /// The memory in bytes that this value's series need, if the point's labels take `label_bytes`.
    fn bytes(&self, temporality: Temporality, label_bytes: usize) -> usize {
        let own_bytes = self.label.as_ref().map_or(0, |(_, text)| text.len());
        let series_bytes = SERIES_BYTES + label_bytes + own_bytes;
        let value_bytes = match (&self.number, temporality) {
            (Measure::Histogram(histogram), Temporality::Delta) => {
                histogram.parts().iter().map(|(_, part)| series_bytes + part_bytes(part)).sum()
            }
            (Measure::Histogram(histogram), Temporality::Cumulative) => {
                series_bytes + histogram.bytes()
            }
            _ => series_bytes,
        };
        // The index has the labels of the exemplars' series once for each day.
        let days = self.exemplars.chunk_by(|a, b| day_of(a.0) == day_of(b.0)).count();
        let exemplars =
            self.exemplars.iter().map(|(_, exemplar)| SERIES_BYTES + exemplar.labels.bytes());
        value_bytes + days * series_bytes + exemplars.sum::<usize>()
    }
}

/// The memory in bytes of the buckets of one part of a delta histogram. An open window also stores
/// a number for each empty bucket between those of a page.
fn part_bytes(part: &HistogramPart) -> usize {
    let HistogramPart::Page(buckets) = part else { return 0 };
    let width = buckets.last().zip(buckets.first()).map_or(0, |(last, first)| last.0 - first.0);
    buckets.len() * DELTA_BUCKET_BYTES + width as usize * size_of::<u64>()
}

/// Builds a [`DataPoint`] from the fields that the protobuf messages of all kinds of points share.
macro_rules! data_point {
    ($point:ident, $temporality:ident, $values:expr) => {
        DataPoint {
            values: $values.collect(),
            attributes: $point.attributes,
            time: NanoTimestamp::from_ns($point.time_unix_nano),
            has_ended: $point.flags & NO_RECORDED_VALUE != 0,
            temporality: $temporality,
        }
    };
}

impl DataPoint {
    pub(super) fn read(
        kind: Kind,
        temporality: Temporality,
        encoded: &[u8],
    ) -> Result<Self, Problem> {
        let plain = PointValue::plain;
        let labelled = |suffix, name, at: f64, number| PointValue {
            label: Some((name, text_of(at))),
            ..plain(suffix, number)
        };
        let point = match kind {
            Kind::Histogram => {
                let point = decode::<HistogramDataPoint>(encoded)?;
                let mut below = 0;
                let count = Measure::Integer(point.count.into());
                let buckets =
                    point.explicit_bounds.iter().zip(&point.bucket_counts).map(|(bound, count)| {
                        below += i128::from(*count);
                        (*bound, Measure::Integer(below))
                    });
                // If a bound is repeated, its series gets one value, which is the higher.
                let mut buckets: Vec<_> = buckets.chain([(f64::INFINITY, count.clone())]).collect();
                buckets.reverse();
                buckets.dedup_by_key(|(bound, _)| *bound);
                // Each exemplar belongs to the lowest bucket that contains it, and the buckets
                // descend.
                let mut exemplars = vec![Vec::new(); buckets.len()];
                for exemplar in point.exemplars.iter().map(exemplar_of) {
                    let containing =
                        buckets.partition_point(|(bound, _)| *bound >= exemplar.1.value);
                    exemplars[containing.max(1) - 1].push(exemplar);
                }
                let buckets =
                    buckets.into_iter().zip(exemplars).map(|((bound, below), exemplars)| {
                        PointValue { exemplars, ..labelled("_bucket", "le", bound, below) }
                    });
                let sum = point.sum.map(|sum| plain("_sum", Measure::Float(sum)));
                let bounds = point.explicit_bounds.iter().chain([&f64::INFINITY]);
                let is_consistent = bounds.is_sorted()
                    && point.bucket_counts.len() >= point.explicit_bounds.len()
                    && below <= point.count.into();
                if temporality == Temporality::Delta && !is_consistent {
                    let problem = "bounds have to ascend, and buckets must not exceed the count";
                    return Err(Problem::Delta(problem));
                }
                data_point!(point, temporality, buckets.chain(sum).chain([plain("_count", count)]))
            }
            Kind::ExponentialHistogram => {
                let point = decode::<ExponentialHistogramDataPoint>(encoded)?;
                let histogram = Measure::Histogram(native_of(&point)?);
                let value = plain("", histogram).with_exemplars(&point.exemplars);
                data_point!(point, temporality, std::iter::once(value))
            }
            Kind::Summary => {
                let point = decode::<SummaryDataPoint>(encoded)?;
                let quantiles = point
                    .quantile_values
                    .iter()
                    .map(|at| labelled("", "quantile", at.quantile, Measure::Float(at.value)));
                let totals = [
                    plain("_sum", Measure::Float(point.sum)),
                    plain("_count", Measure::Integer(point.count.into())),
                ];
                data_point!(point, temporality, quantiles.chain(totals))
            }
            _ => {
                let point = decode::<NumberDataPoint>(encoded)?;
                let number = match point.value {
                    Some(Value::AsDouble(float)) => Measure::Float(float),
                    Some(Value::AsInt(integer)) => Measure::Integer(integer.into()),
                    None if point.flags & NO_RECORDED_VALUE != 0 => Measure::Integer(0),
                    None => return Err(Problem::Point("a data point has no value")),
                };
                let value = plain("", number).with_exemplars(&point.exemplars);
                data_point!(point, temporality, std::iter::once(value))
            }
        };
        Ok(point)
    }

    /// Returns the point of an info metric such as `target_info`: its value is 1, and the caller
    /// sets its time.
    pub(super) fn info(attributes: Vec<KeyValue>) -> Self {
        DataPoint {
            attributes,
            time: NanoTimestamp::default(),
            temporality: Temporality::Cumulative,
            has_ended: false,
            values: vec![PointValue::plain("", Measure::Integer(1))],
        }
    }

    /// What the point is charged for the work of reading it, in bytes.
    pub(super) fn reading_bytes(&self) -> usize {
        let exemplars: usize = self.values.iter().map(|value| value.exemplars.len()).sum();
        self.attributes.len() * ATTRIBUTE_BYTES + (self.values.len() + exemplars) * SERIES_BYTES
    }

    /// The memory in bytes that the point's series need, if its name and labels take `label_bytes`.
    pub(super) fn series_bytes(&self, label_bytes: usize) -> usize {
        self.values.iter().map(|value| value.bytes(self.temporality, label_bytes)).sum()
    }
}

impl From<&Measure> for SampleValue {
    fn from(measure: &Measure) -> Self {
        match measure {
            Measure::Integer(integer) => (*integer as f64).into(),
            Measure::Float(float) => (*float).into(),
            Measure::Histogram(histogram) => histogram.into(),
        }
    }
}

/// Converts an exponential histogram to a native one. Bucket indexes grow by one: in OTLP, bucket 0
/// begins at 1, and in Prometheus it ends there.
fn native_of(point: &ExponentialHistogramDataPoint) -> Result<NativeHistogram, InvalidHistogram> {
    let side = |buckets: &Option<Buckets>| {
        let Some(Buckets { offset, bucket_counts }) = buckets else { return Vec::new() };
        let index = |at: usize| offset.saturating_add(1).saturating_add(at as i32);
        bucket_counts.iter().enumerate().map(|(at, count)| (index(at), *count as f64)).collect()
    };
    let histogram = NativeHistogram {
        // A lower scale would be taken for the schema of custom bounds.
        schema: point.scale.max(NativeHistogram::CUSTOM_SCHEMA + 1),
        count: point.count as f64,
        sum: point.sum.unwrap_or(0.0),
        zero_threshold: NativeHistogram::OTLP_ZERO_THRESHOLD,
        zero_count: point.zero_count as f64,
        positive: side(&point.positive),
        negative: side(&point.negative),
        ..NativeHistogram::default()
    };
    histogram.normalized()
}

fn exemplar_of(exemplar: &Exemplar) -> (Timestamp, SampleExemplar) {
    let value = match exemplar.value {
        Some(exemplar::Value::AsDouble(float)) => float,
        Some(exemplar::Value::AsInt(integer)) => integer as f64,
        None => 0.0,
    };
    let attributes = exemplar.filtered_attributes.iter().map(|attribute| {
        (attribute.key.as_str(), attribute.value.as_ref().map(text).unwrap_or_default())
    });
    let mut labels: Vec<_> =
        [("span_id", hex(&exemplar.span_id)), ("trace_id", hex(&exemplar.trace_id))]
            .into_iter()
            .chain(attributes)
            .collect();
    if labels.iter().map(|(name, value)| name.len().max(1) + value.len()).sum::<usize>()
        > EXEMPLAR_BYTES
    {
        labels.truncate(2);
    }
    (
        NanoTimestamp::from_ns(exemplar.time_unix_nano).to_timestamp(),
        SampleExemplar { value, labels: Labels::from_pairs(labels) },
    )
}

fn text_of(bound: f64) -> String {
    match bound {
        f64::INFINITY => "+Inf".into(),
        f64::NEG_INFINITY => "-Inf".into(),
        _ => bound.to_string(),
    }
}
