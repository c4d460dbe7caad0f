//! The JSON of a result as a sequence of short fragments.
//!
//! The text of a result can be a hundred times as large as the result, if histograms repeat. With
//! fragments, a server writes only as much of it as its client can take (backpressure).

use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use serde::Serialize;
use tributary_model::{Labels, NativeHistogram};
use tributary_time::Timestamp;

use super::{Float, Metric, Seconds};
use crate::answer::{RangeSeries, Sample, Value};

/// The most points in one fragment. That many usually take 1 KB, and at most 11 KB.
const POINTS_AT_ONCE: usize = 32;

/// A part of a JSON text: at most one label set, one bucket or a few points, and the punctuation
/// before it.
#[derive(Debug)]
pub struct Fragment {
    prefix: &'static str,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Nothing,
    Labels(Labels),
    Point(Timestamp, f64),
    /// Some of the points of a series, with commas between them.
    Points(Arc<Vec<(Timestamp, f64)>>, Range<usize>),
    Text(Timestamp, String),
    /// The start of a histogram sample, up to its buckets.
    Totals {
        time: Timestamp,
        count: f64,
        sum: f64,
    },
    /// One bucket of a histogram, in the form of its JSON array: Prometheus's code for which bounds
    /// are inclusive, the lower bound, the upper bound, and the count.
    Bucket((u8, Float, Float, Float)),
}

/// Returns the JSON of the members `resultType` and `result` of a response's `data`, as fragments.
/// Each series is freed once its fragments are taken.
pub fn result_fragments(value: Value) -> Box<dyn Iterator<Item = Fragment> + Send> {
    match value {
        Value::Scalar(time, value) => {
            let prefix = r#""resultType":"scalar","result":"#;
            Box::new(once(Fragment { prefix, content: Content::Point(time, value) }))
        }
        Value::String(time, text) => {
            let prefix = r#""resultType":"string","result":"#;
            Box::new(once(Fragment { prefix, content: Content::Text(time, text) }))
        }
        Value::Vector(samples) => {
            let start = once(text(r#""resultType":"vector","result":["#));
            let samples = samples
                .into_iter()
                .enumerate()
                .flat_map(|(index, sample)| sample_fragments(index, sample));
            Box::new(start.chain(samples).chain([text("]")]))
        }
        Value::Matrix(series) => {
            let start = once(text(r#""resultType":"matrix","result":["#));
            let series = series
                .into_iter()
                .enumerate()
                .flat_map(|(index, series)| series_fragments(index, series));
            Box::new(start.chain(series).chain([text("]")]))
        }
    }
}

impl Fragment {
    pub fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.prefix.as_bytes());
        match self.content {
            Content::Nothing => {}
            Content::Labels(labels) => write(&Metric(&labels), out),
            Content::Point(time, value) => write_point(time, value, out),
            Content::Points(points, indexes) => {
                for (at, (time, value)) in points[indexes].iter().enumerate() {
                    if at > 0 {
                        out.push(b',');
                    }
                    write_point(*time, *value, out);
                }
            }
            Content::Text(time, text) => write(&(Seconds(time), text), out),
            Content::Totals { time, count, sum } => {
                out.push(b'[');
                write(&Seconds(time), out);
                out.extend_from_slice(br#",{"count":"#);
                write(&Float(count), out);
                out.extend_from_slice(br#","sum":"#);
                write(&Float(sum), out);
            }
            Content::Bucket(bucket) => write(&bucket, out),
        }
    }
}

#[inline]
fn write_point(time: Timestamp, value: f64, out: &mut Vec<u8>) {
    out.push(b'[');
    write(&Seconds(time), out);
    out.extend_from_slice(b",\"");
    Float(value).write(out);
    out.extend_from_slice(b"\"]");
}

fn write(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("it has only strings and numbers");
}

fn text(prefix: &'static str) -> Fragment {
    Fragment { prefix, content: Content::Nothing }
}

/// Returns the fragment that opens the JSON object of a series, with its labels. `index` is the
/// position of the series in the result.
fn labels_fragment(index: usize, labels: Labels) -> Fragment {
    let prefix = if index == 0 { r#"{"metric":"# } else { r#",{"metric":"# };
    Fragment { prefix, content: Content::Labels(labels) }
}

fn sample_fragments(index: usize, sample: Sample) -> Vec<Fragment> {
    let Sample { labels, time, value, histogram } = sample;
    let mut fragments = vec![labels_fragment(index, labels)];
    match histogram {
        Some(histogram) => {
            fragments.extend(histogram_fragments(r#","histogram":"#, time, &histogram));
        }
        None => {
            let content = Content::Point(time, value);
            fragments.push(Fragment { prefix: r#","value":"#, content });
        }
    }
    fragments.push(text("}"));
    fragments
}

fn series_fragments(index: usize, series: RangeSeries) -> impl Iterator<Item = Fragment> {
    let RangeSeries { labels, points, histograms } = series;
    let end_of_points = (!points.is_empty()).then(|| text("]"));
    let end_of_histograms = (!histograms.is_empty()).then(|| text("]"));
    let points = Arc::new(points);
    let points = (0..points.len()).step_by(POINTS_AT_ONCE).map(move |first| Fragment {
        prefix: if first == 0 { r#","values":["# } else { "," },
        content: Content::Points(points.clone(), first..points.len().min(first + POINTS_AT_ONCE)),
    });
    let histograms = histograms.into_iter().enumerate().flat_map(|(index, (time, histogram))| {
        histogram_fragments(if index == 0 { r#","histograms":["# } else { "," }, time, &histogram)
    });
    once(labels_fragment(index, labels))
        .chain(points)
        .chain(end_of_points)
        .chain(histograms)
        .chain(end_of_histograms)
        .chain([text("}")])
}

/// Returns the fragments of one histogram sample: its count, its sum and a list of its buckets with
/// their bounds.
fn histogram_fragments(
    prefix: &'static str,
    time: Timestamp,
    histogram: &NativeHistogram,
) -> Vec<Fragment> {
    let content = Content::Totals { time, count: histogram.count, sum: histogram.sum };
    let mut fragments = vec![Fragment { prefix, content }];
    fragments.extend(histogram.buckets().enumerate().map(|(index, bucket)| {
        let boundary_rule = match histogram.includes_bounds(&bucket) {
            (false, true) => 0,
            (true, false) => 1,
            (false, false) => 2,
            (true, true) => 3,
        };
        let [lower, upper, count] = [bucket.lower, bucket.upper, bucket.count].map(Float);
        Fragment {
            prefix: if index == 0 { r#","buckets":["# } else { "," },
            content: Content::Bucket((boundary_rule, lower, upper, count)),
        }
    }));
    let has_buckets = fragments.len() > 1;
    fragments.push(text(if has_buckets { "]}]" } else { "}]" }));
    fragments
}
