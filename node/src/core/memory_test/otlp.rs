//! Extreme OTLP requests, and the ways in which they can be sent.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use reqwest::RequestBuilder;
use tributary_model::Signal;
use tributary_runtime::{Clock, SystemClock};

use super::MIB;
use super::message::{Field, Message, message};
use super::node::Node;

pub(super) const SECOND_NS: u64 = 1_000_000_000;
const DELTA: u64 = 1;
const CUMULATIVE: u64 = 2;

/// Builds a request. Each is for another service, so that none is a retry or has known series.
pub(super) type Shape = fn(Signal, &str) -> Message;

/// Each item costs two bytes, so anything that is kept for each shows.
pub(super) const EMPTY_ITEMS: (&str, Shape) = ("empty items", |signal, service| {
    request(signal, service, &message().repeated(fields(signal)[2], &message(), 150_000))
});

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Protocol {
    Protobuf,
    Json,
    Grpc,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Transport {
    pub(super) protocol: Protocol,
    pub(super) is_compressed: bool,
}

impl Transport {
    /// Profiles have no JSON.
    pub(super) fn all(signal: Signal) -> Vec<Transport> {
        let protocols = [Protocol::Protobuf, Protocol::Json, Protocol::Grpc].into_iter();
        protocols
            .filter(|protocol| (*protocol, signal) != (Protocol::Json, Signal::Profiles))
            .flat_map(|protocol| {
                [false, true].map(|is_compressed| Transport { protocol, is_compressed })
            })
            .collect()
    }

    pub(super) fn request(self, node: &Node, signal: Signal, content: Message) -> RequestBuilder {
        let is_json = self.protocol == Protocol::Json;
        let mut body = if is_json { content.json().into_bytes() } else { content.protobuf };
        if self.is_compressed {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&body).unwrap();
            body = encoder.finish().unwrap();
        }
        let encoding = if self.is_compressed { "gzip" } else { "identity" };
        if self.protocol == Protocol::Grpc {
            let length = (body.len() as u32).to_be_bytes();
            let frame = [&[u8::from(self.is_compressed)][..], &length[..], &body[..]].concat();
            let request =
                node.http2.post(format!("http://{}{}", node.otlp_grpc, signal.grpc_path()));
            return request
                .header("content-type", "application/grpc")
                .header("grpc-encoding", encoding)
                .body(frame);
        }
        let content_type = if is_json { "application/json" } else { "application/x-protobuf" };
        let request = node.http1.post(format!("http://{}{}", node.otlp_http, signal.http_path()));
        request.header("content-type", content_type).header("content-encoding", encoding).body(body)
    }
}

/// The requests of a signal beside [`EMPTY_ITEMS`].
pub(super) fn shapes(signal: Signal) -> Vec<(&'static str, Shape)> {
    let mut shapes: Vec<(&str, Shape)> = vec![
        ("empty resources", empty_resources),
        ("a long attribute", |signal, service| {
            with_attribute(signal, service, &text(&"x".repeat(8 * MIB)))
        }),
        ("an attribute with many empty values", |signal, service| {
            let array = message().repeated((1, "values"), &message(), 200_000);
            with_attribute(signal, service, &message().child((5, "arrayValue"), &array))
        }),
    ];
    match signal {
        Signal::Traces => shapes.push(("many label sets with a long service", many_label_sets)),
        Signal::Metrics => {
            shapes.push(("many series with a long service", many_series));
            shapes.push(("wide classic histograms", classic_histograms));
            shapes.push(("wide cumulative histograms", |_, service| {
                exponential_histograms(service, CUMULATIVE, 300)
            }));
            shapes.push(("wide delta histograms", |_, service| {
                exponential_histograms(service, DELTA, 20)
            }));
        }
        Signal::Logs | Signal::Profiles => {}
    }
    shapes
}

/// A time whose window has ended.
pub(super) fn recently_ns() -> u64 {
    SystemClock.now_ns().as_ns() - 3 * SECOND_NS
}

pub(super) fn span(name: &str, end_ns: u64, duration_ns: u64) -> Message {
    message()
        .id((1, "traceId"), &[1; 16])
        .id((2, "spanId"), &[2; 8])
        .text((5, "name"), name)
        .varint((6, "kind"), 2)
        .fixed((7, "startTimeUnixNano"), end_ns - duration_ns)
        .fixed((8, "endTimeUnixNano"), end_ns)
}

pub(super) fn spans(service: &str, spans: impl Iterator<Item = Message>) -> Message {
    request(Signal::Traces, service, &message().list((2, "spans"), spans))
}

/// Each series has 1,000 buckets.
fn exponential_histograms(service: &str, temporality: u64, series: usize) -> Message {
    let buckets = message().packed((2, "bucketCounts"), &[1; 1000], |count| [count]);
    let points = (0..series).map(|index| {
        point(1, index)
            .fixed((4, "count"), 1000)
            .signed((6, "scale"), 3)
            .child((8, "positive"), &buckets)
    });
    metric(service, (10, "exponentialHistogram"), temporality, points)
}

/// The lists of resources, of scopes and of items.
fn fields(signal: Signal) -> [Field; 3] {
    let [resources, scopes, items] = match signal {
        Signal::Traces => ["resourceSpans", "scopeSpans", "spans"],
        Signal::Metrics => ["resourceMetrics", "scopeMetrics", "metrics"],
        Signal::Logs => ["resourceLogs", "scopeLogs", "logRecords"],
        Signal::Profiles => ["resourceProfiles", "scopeProfiles", "profiles"],
    };
    [(1, resources), (2, scopes), (2, items)]
}

fn request(signal: Signal, service: &str, scope: &Message) -> Message {
    request_with(signal, [attribute("service.name", &text(service))], scope)
}

fn request_with(
    signal: Signal,
    attributes: impl IntoIterator<Item = Message>,
    scope: &Message,
) -> Message {
    let [resources, scopes, _] = fields(signal);
    let resource = message().list((1, "attributes"), attributes);
    let block = message().child((1, "resource"), &resource).repeated(scopes, scope, 1);
    message().repeated(resources, &block, 1)
}

fn attribute(key: &str, value: &Message) -> Message {
    message().text((1, "key"), key).child((2, "value"), value)
}

fn text(text: &str) -> Message {
    message().text((1, "stringValue"), text)
}

/// The item of a signal with the least content that counts.
fn item(signal: Signal) -> Message {
    if signal != Signal::Metrics {
        return message();
    }
    message().child((5, "gauge"), &message().repeated((1, "dataPoints"), &message(), 1))
}

/// An edit that adds an attribute to each resource makes this request 200 times as large.
fn empty_resources(signal: Signal, service: &str) -> Message {
    let [resources, scopes, items] = fields(signal);
    let scope = message().repeated(items, &item(signal), 1);
    let block = message().repeated(scopes, &scope, 1);
    let named = block.clone().text((3, "schemaUrl"), service);
    message().list(resources, std::iter::repeat_n(block, 15_000).chain([named]))
}

fn with_attribute(signal: Signal, service: &str, value: &Message) -> Message {
    let attributes = [attribute("service.name", &text(service)), attribute("extreme", value)];
    request_with(signal, attributes, &message().repeated(fields(signal)[2], &item(signal), 1))
}

/// Each series or label set has its own copy of the service's name.
fn long(service: &str) -> String {
    format!("{service:-<1000}")
}

fn many_label_sets(_: Signal, service: &str) -> Message {
    let end_ns = recently_ns();
    spans(&long(service), (0..2000).map(|index| span(&index.to_string(), end_ns, 1000)))
}

fn many_series(_: Signal, service: &str) -> Message {
    let points = (0..2000).map(|index| point(7, index).double((4, "asDouble"), 1.0));
    metric(&long(service), (7, "sum"), CUMULATIVE, points)
}

fn classic_histograms(_: Signal, service: &str) -> Message {
    let bounds: Vec<_> = (1..200).collect();
    let points = (0..10).map(|index| {
        point(9, index)
            .fixed((4, "count"), 200)
            .packed((6, "bucketCounts"), &[1; 200], |count| u64::from(count).to_le_bytes())
            .packed((7, "explicitBounds"), &bounds, |bound| f64::from(bound).to_le_bytes())
    });
    metric(&long(service), (9, "histogram"), CUMULATIVE, points)
}

/// `attributes` is the number of that field in this kind of point.
fn point(attributes: u32, index: usize) -> Message {
    message()
        .list((attributes, "attributes"), [attribute("index", &text(&index.to_string()))])
        .fixed((3, "timeUnixNano"), recently_ns())
}

/// A metric that is named after its kind.
fn metric(
    service: &str,
    kind: Field,
    temporality: u64,
    points: impl Iterator<Item = Message>,
) -> Message {
    let data = message()
        .list((1, "dataPoints"), points)
        .varint((2, "aggregationTemporality"), temporality);
    let metric =
        message().text((1, "name"), &format!("{}_{temporality}", kind.1)).child(kind, &data);
    request(Signal::Metrics, service, &message().repeated((2, "metrics"), &metric, 1))
}

/// A delta with 1,000 buckets, of the metric `exponentialHistogram_1`.
pub(super) fn wide_delta(service: &str) -> Message {
    exponential_histograms(service, DELTA, 1)
}

/// 300 metrics with descriptions of 1 KB.
pub(super) fn long_descriptions(service: &str) -> Message {
    let gauge = message().list((1, "dataPoints"), [point(7, 0).double((4, "asDouble"), 1.0)]);
    let metrics = (0..300).map(|index| {
        message()
            .text((1, "name"), &format!("described_{index}"))
            .text((2, "description"), &"x".repeat(1000))
            .child((5, "gauge"), &gauge)
    });
    request(Signal::Metrics, service, &message().list((2, "metrics"), metrics))
}
