//! Serialises results as the `data` object of a Prometheus response.
//!
//! Values are strings, so that NaN and infinities can be represented; times are numbers, in seconds
//! with up to three decimals.

mod fragments;

use std::fmt::{self, Write};

use serde::ser::{SerializeMap, SerializeStruct};
use serde::{Serialize, Serializer};
use tributary_model::codec::hex;
use tributary_model::{Exemplar, Labels};
use tributary_time::{Millis, Timestamp};

pub use self::fragments::{Fragment, result_fragments};
use crate::source::SeriesExemplars;

/// Writes a float like Prometheus: with the fewest digits that read back as the same value, and
/// without an exponent.
#[derive(Clone, Copy, Debug)]
pub struct Float(pub f64);

/// Serialises a label set as an object.
#[derive(Clone, Copy, Debug)]
pub struct Metric<'a>(pub &'a Labels);

/// Serialises a series' exemplars as `{"seriesLabels": …, "exemplars": […]}`.
#[derive(Clone, Copy, Debug)]
pub struct ExemplarsJson<'a>(pub &'a SeriesExemplars);

/// Serialises a [`Timestamp`] or [`Millis`] as seconds. Whole seconds have no fraction.
#[derive(Clone, Copy, Debug)]
pub struct Seconds<T = Timestamp>(pub T);

impl Serialize for ExemplarsJson<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct ExemplarJson {
            labels: Labels,
            value: Float,
            timestamp: Seconds,
        }
        let SeriesExemplars { labels, exemplars, unit_ns, sample_exemplars } = self.0;
        let span_exemplars =
            exemplars.iter().map(|Exemplar { duration_ns, end, ids }| ExemplarJson {
                labels: Labels::from_pairs([
                    ("span_id", hex(&ids.span)),
                    ("trace_id", hex(&ids.trace)),
                ]),
                value: Float(*duration_ns as f64 / *unit_ns as f64),
                timestamp: Seconds(*end),
            });
        let sample_exemplars = sample_exemplars.iter().map(|(time, exemplar)| ExemplarJson {
            labels: exemplar.labels.clone(),
            value: Float(exemplar.value),
            timestamp: Seconds(*time),
        });
        let mut series = serializer.serialize_struct("ExemplarsJson", 2)?;
        series.serialize_field("seriesLabels", &Metric(labels))?;
        series.serialize_field(
            "exemplars",
            &span_exemplars.chain(sample_exemplars).collect::<Vec<_>>(),
        )?;
        series.end()
    }
}

impl Serialize for Metric<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut metric = serializer.serialize_map(Some(self.0.len()))?;
        for (name, value) in self.0.iter() {
            metric.serialize_entry(name, value)?;
        }
        metric.end()
    }
}

impl Serialize for Seconds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Seconds(self.0 - Timestamp::EPOCH).serialize(serializer)
    }
}

impl Serialize for Seconds<Millis> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 % Millis::SECOND == Millis::ZERO {
            serializer.serialize_i64(self.0.as_secs())
        } else {
            serializer.serialize_f64(self.0.as_secs_f64())
        }
    }
}

impl Serialize for Float {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Float {
    /// Appends the same text as `Display`, in a fraction of its time.
    fn write(self, out: &mut Vec<u8>) {
        // Outside of this range, the faster formatter writes an exponent.
        if self.0 == 0.0 || (1e-4..1e15).contains(&self.0.abs()) {
            let mut buffer = zmij::Buffer::new();
            let text = buffer.format_finite(self.0);
            out.extend_from_slice(text.strip_suffix(".0").unwrap_or(text).as_bytes());
        } else {
            out.extend_from_slice(self.to_string().as_bytes());
        }
    }
}

impl fmt::Display for Float {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            v if v.is_nan() => f.write_str("NaN"),
            v if v.is_infinite() => {
                f.write_char(if v > 0.0 { '+' } else { '-' })?;
                f.write_str("Inf")
            }
            // Rust's own format has these properties.
            v => write!(f, "{v}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::NativeHistogram;

    use super::*;
    use crate::answer::{RangeSeries, Sample, Value};
    use crate::{MemoryCheck, SharedHistogram};

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn json(value: &Value) -> String {
        let mut text = Vec::new();
        for fragment in result_fragments(value.clone()) {
            fragment.write(&mut text);
        }
        format!("{{{}}}", String::from_utf8(text).expect("it is JSON"))
    }

    #[test]
    fn floats_are_written_without_exponents() {
        let written = |value: f64| {
            let mut text = Vec::new();
            Float(value).write(&mut text);
            assert_eq!(text, Float(value).to_string().as_bytes());
            Float(value).to_string()
        };
        for exponent in -30..30 {
            for digits in [1.0, -2.5, 1.0 / 3.0, 123_456_789.0] {
                written(digits * 10f64.powi(exponent));
            }
        }
        assert_eq!(written(f64::NAN), "NaN");
        assert_eq!(written(f64::INFINITY), "+Inf");
        assert_eq!(written(f64::NEG_INFINITY), "-Inf");
        assert_eq!(written(-0.0), "-0");
        assert_eq!(written(0.1 + 0.2), "0.30000000000000004");
        assert_eq!(written(1e21), "1000000000000000000000");
        assert_eq!(written(1e-7), "0.0000001");
    }

    #[test]
    fn times_are_seconds_with_decimals_only_where_needed() {
        assert_eq!(
            json(&Value::Scalar(at(1_700_004_200_500), 1.0)),
            r#"{"resultType":"scalar","result":[1700004200.5,"1"]}"#
        );
        assert_eq!(
            json(&Value::String(at(1_700_004_200_000), "a\"b".into())),
            r#"{"resultType":"string","result":[1700004200,"a\"b"]}"#
        );
    }

    #[test]
    fn a_histogram_lists_its_buckets_with_their_bounds() {
        let histogram: NativeHistogram =
            "{{count:6 sum:1.5 z_bucket:1 z_bucket_w:0.75 buckets:[2] n_offset:1 n_buckets:[3]}}"
                .parse()
                .unwrap();
        let [full, empty] = [histogram, NativeHistogram::default()]
            .map(|histogram| SharedHistogram::new(histogram, &MemoryCheck::default()).unwrap());
        let series = RangeSeries {
            labels: Labels::default(),
            points: vec![(at(0), 1.0)],
            histograms: vec![(at(1_000), full), (at(2_000), empty.clone())],
        };
        assert_eq!(
            json(&Value::Matrix(vec![series])),
            r#"{"resultType":"matrix","result":[{"metric":{},"values":[[0,"1"]],"histograms":[[1,{"count":"6","sum":"1.5","buckets":[[1,"-2","-1","3"],[3,"-0.75","0.75","1"],[0,"0.75","1","2"]]}],[2,{"count":"0","sum":"0"}]]}]}"#
        );
        let float = Sample::float(Labels::default(), at(1_000), 2.0);
        assert_eq!(
            json(&Value::Vector(vec![Sample { histogram: Some(empty), ..float.clone() }, float])),
            r#"{"resultType":"vector","result":[{"metric":{},"histogram":[1,{"count":"0","sum":"0"}]},{"metric":{},"value":[1,"2"]}]}"#
        );
    }

    #[test]
    fn vectors_and_matrices_have_prometheus_shape() {
        let labels = Labels::from_pairs([("__name__", "up"), ("job", "edge")]);
        let sample = Sample::float(labels.clone(), at(1_500), 2.5);
        assert_eq!(
            json(&Value::Vector(vec![sample])),
            r#"{"resultType":"vector","result":[{"metric":{"__name__":"up","job":"edge"},"value":[1.5,"2.5"]}]}"#
        );
        let series = RangeSeries {
            labels,
            points: vec![(at(0), f64::NAN), (at(10_000), 3.0)],
            histograms: Vec::new(),
        };
        assert_eq!(
            json(&Value::Matrix(vec![series])),
            r#"{"resultType":"matrix","result":[{"metric":{"__name__":"up","job":"edge"},"values":[[0,"NaN"],[10,"3"]]}]}"#
        );
        assert_eq!(json(&Value::Vector(vec![])), r#"{"resultType":"vector","result":[]}"#);
    }
}
