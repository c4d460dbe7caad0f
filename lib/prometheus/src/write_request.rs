//! Encodes the body of a remote write request.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Deserialize, Serialize};
use tributary_model::points_bytes;

use crate::histogram::Histogram;
use crate::messages::{Sample, SeriesList, SeriesPoints, TimeSeries, by_kind};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum Version {
    #[default]
    #[serde(rename = "1.0")]
    One,
    #[serde(rename = "2.0")]
    Two,
}

impl Version {
    /// The headers that a request needs.
    pub fn headers(self) -> [(&'static str, &'static str); 3] {
        let (content_type, version) = match self {
            Version::One => ("application/x-protobuf", "0.1.0"),
            Version::Two => {
                ("application/x-protobuf;proto=io.prometheus.write.v2.Request", "2.0.0")
            }
        };
        [
            ("content-type", content_type),
            ("content-encoding", "snappy"),
            ("x-prometheus-remote-write-version", version),
        ]
    }
}

/// The number of floats and histograms that a receiver has written, according to the response
/// headers of version 2.0. `header` looks up a header's value. Returns `None` if the response has
/// none of these headers.
pub fn written_samples<'a>(header: impl Fn(&str) -> &'a str) -> Option<u64> {
    let [floats, histograms, exemplars] = ["samples", "histograms", "exemplars"].map(|kind| {
        header(&format!("x-prometheus-remote-write-{kind}-written")).parse::<u64>().ok()
    });
    if floats.is_none() && histograms.is_none() && exemplars.is_none() {
        return None;
    }
    Some(floats.unwrap_or(0).saturating_add(histograms.unwrap_or(0)))
}

/// A remote write request of version 2.0, whose labels are indexes into its symbols.
#[derive(Message)]
struct SymbolRequest {
    #[prost(string, repeated, tag = "4")]
    symbols: Vec<String>,
    #[prost(message, repeated, tag = "5")]
    series: Vec<SymbolSeries>,
}

#[derive(Message)]
struct SymbolSeries {
    #[prost(uint32, repeated, tag = "1")]
    labels: Vec<u32>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    histograms: Vec<Histogram>,
}

/// The memory of a request's labels and samples at which no further series is added, in bytes.
const REQUEST_BYTES: usize = 1 << 20;

/// Divides series into requests of about `samples` samples. No series is divided.
pub fn divide_into_requests(
    mut series: &[SeriesPoints],
    samples: usize,
) -> impl Iterator<Item = &[SeriesPoints]> {
    std::iter::from_fn(move || {
        let mut count = 0;
        let mut bytes = 0;
        let fills_request = |(labels, points): &SeriesPoints| {
            count += points.len();
            bytes += labels.bytes() + points_bytes(points);
            count >= samples || bytes >= REQUEST_BYTES
        };
        let length = series.iter().position(fills_request).map_or(series.len(), |last| last + 1);
        let (request, rest) = series.split_at(length);
        series = rest;
        (!request.is_empty()).then_some(request)
    })
}

/// Encodes series as the body of a remote write request, compressed with snappy.
pub fn encode_write_request(series: &[SeriesPoints], version: Version) -> Vec<u8> {
    // Receivers append the floats of a message before its histograms, so each segment of samples of
    // one kind gets a message of its own.
    let segments = series.iter().flat_map(|(labels, points)| {
        points
            .chunk_by(|a, b| a.1.is_histogram() == b.1.is_histogram())
            .map(move |segment| (labels, segment))
    });
    let message = match version {
        Version::One => {
            let series =
                segments.map(|(labels, segment)| TimeSeries::new(labels, segment)).collect();
            SeriesList { series }.encode_to_vec()
        }
        Version::Two => {
            let mut request = SymbolRequest { symbols: vec![String::new()], series: Vec::new() };
            let mut known = BTreeMap::new();
            for (labels, segment) in segments {
                let symbol_index = |text| {
                    *known.entry(text).or_insert_with(|| {
                        request.symbols.push(String::from(text));
                        request.symbols.len() as u32 - 1
                    })
                };
                let labels = labels
                    .iter()
                    .flat_map(|(name, value)| [name, value])
                    .map(symbol_index)
                    .collect();
                let (samples, histograms) = by_kind(segment);
                request.series.push(SymbolSeries { labels, samples, histograms });
            }
            request.encode_to_vec()
        }
    };
    snap::raw::Encoder::new().compress_vec(&message).expect("a request is far smaller than 4 GiB")
}
