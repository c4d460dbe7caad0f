//! Extreme remote write requests.

use std::net::SocketAddr;

use reqwest::RequestBuilder;
use tributary_prometheus::Version;

use super::message::{Message, message};
use super::node::Node;
use super::otlp::recently_ns;

/// Builds a request for the metric with this name.
type Shape = fn(&str) -> Message;

pub(super) const SHAPES: [(&str, Version, Shape); 6] = [
    ("many series with long labels", Version::One, many_series),
    ("many samples of one series", Version::One, many_samples),
    ("wide histograms", Version::One, |name| wide_histograms(name, 300)),
    ("series without samples", Version::One, |name| {
        message().repeated((1, ""), &series(name, ""), 100_000)
    }),
    ("series that share a long symbol", Version::Two, shared_symbol),
    ("empty symbols", Version::Two, |_| message().repeated((4, ""), &message(), 500_000)),
];

pub(super) fn request(
    node: &Node,
    url: (SocketAddr, &str),
    version: Version,
    content: &Message,
) -> RequestBuilder {
    let (address, path) = url;
    let body = snap::raw::Encoder::new().compress_vec(&content.protobuf).unwrap();
    let mut request = node.http1.post(format!("http://{address}{path}")).body(body);
    for (name, value) in version.headers() {
        request = request.header(name, value);
    }
    request
}

/// 2,000 series with labels of 1 KB, and an exemplar each.
pub(super) fn many_series(name: &str) -> Message {
    let exemplar = sample_at(2, 3, 1.0).list((1, ""), [label("trace_id", &"a".repeat(100))]);
    let timeseries = (0..2000).map(|index| {
        series(name, &format!("{index:-<1000}"))
            .child((2, ""), &sample_at(1, 2, 1.0))
            .child((3, ""), &exemplar)
    });
    message().list((1, ""), timeseries)
}

/// Ten series whose value takes 300 characters in a response.
pub(super) fn tiny_values(name: &str) -> Message {
    let timeseries = (0..10)
        .map(|index| series(name, &index.to_string()).child((2, ""), &sample_at(1, 2, 1e-300)));
    message().list((1, ""), timeseries)
}

/// One series of histograms with 1,024 buckets, of which each differs from the one before.
pub(super) fn wide_histograms(name: &str, samples: u64) -> Message {
    let last_ms = recently_ns() / 1_000_000;
    let histogram = |index: u64| {
        let count = 1 + index % 2;
        let mut deltas = [0; 1024];
        deltas[0] = 2 * count as u8;
        message()
            .varint((1, ""), 1024 * count)
            .signed((4, ""), 8)
            .child((11, ""), &message().varint((2, ""), 1024))
            .delimited(12, &deltas)
            .varint((15, ""), last_ms - samples + index)
    };
    let parts = (0..samples).step_by(500).map(|first| {
        let histograms = (first..samples.min(first + 500)).map(histogram);
        series(name, "").list((4, ""), histograms)
    });
    message().list((1, ""), parts)
}

fn many_samples(name: &str) -> Message {
    let first_ms = recently_ns() / 1_000_000 - 100_000;
    let samples = (0..50_000).map(|index| message().varint((2, ""), first_ms + index));
    message().child((1, ""), &series(name, "").list((2, ""), samples))
}

/// A request of 50 KB whose labels take 2 MB.
fn shared_symbol(name: &str) -> Message {
    let mut request = message();
    let names = ["", "__name__", name, "a", "b", "long", &"x".repeat(1000)].map(String::from);
    for symbol in names.into_iter().chain((0..45).map(|number| number.to_string())) {
        request = request.delimited(4, symbol.as_bytes());
    }
    let timeseries = (0..45 * 45_u16).map(|index| {
        let references = [1, 2, 3, 7 + (index / 45) as u8, 4, 7 + (index % 45) as u8, 5, 6];
        message().delimited(1, &references).child((2, ""), &sample_at(1, 2, 1.0))
    });
    request.list((5, ""), timeseries)
}

fn series(name: &str, id: &str) -> Message {
    let id = (!id.is_empty()).then(|| label("id", id));
    message().list((1, ""), [label("__name__", name)].into_iter().chain(id))
}

fn label(name: &str, value: &str) -> Message {
    message().text((1, ""), name).text((2, ""), value)
}

/// A sample or an exemplar, which have their value and their time in different fields.
fn sample_at(value_field: u32, time_field: u32, value: f64) -> Message {
    message().double((value_field, ""), value).varint((time_field, ""), recently_ns() / 1_000_000)
}
