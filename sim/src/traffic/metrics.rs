//! Random requests with samples or with OTLP deltas. Their times are mostly the present, but also
//! the last hour and the minutes around two midnights.

use bytes::Bytes;
use madsim::rand::seq::SliceRandom;
use madsim::rand::thread_rng;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{AggregationTemporality, NumberDataPoint, Sum};
use prost::Message;
use tributary_model::{Labels, METRIC_NAME, SampleValue};
use tributary_prometheus::SeriesPoints;
use tributary_time::{Millis, NanoTimestamp, Timestamp};
use tributary_traffic::otlp::{metric, metrics_request, text};

use crate::clock::now;
use crate::oracle::{DELTA_METRIC, QUEUE, SAMPLE_METRIC, SentDelta};
use crate::random::{between, one_in, one_of};

/// The interval between samples. They lie on this grid, so that many requests repeat those of
/// others.
const SCRAPE_INTERVAL: Millis = Millis::from_secs(2);
/// Each job, with the time after which its pods are replaced.
const JOBS: [(&str, Millis); 3] = [
    ("batch", Millis::from_secs(10)),
    ("web", Millis::from_secs(40)),
    ("database", Millis::from_days(1000)),
];
/// The time after which a counter begins at zero again.
const RESET_AFTER: Millis = Millis::from_secs(94);

/// Draws the series of a remote write request. A series may occur twice, and its samples are in any
/// order.
pub(crate) fn samples() -> Vec<SeriesPoints> {
    let around = random_time().floor(SCRAPE_INTERVAL);
    let mut series = Vec::new();
    for _ in 0..between(1..5) {
        let (job, life) = one_of(JOBS);
        let generation = (around - Timestamp::EPOCH) / life;
        let pod = format!("{job}-{generation}-{}", between(0..2));
        let labels =
            Labels::from_pairs([(METRIC_NAME, SAMPLE_METRIC), ("job", job), ("pod", &pod[..])]);
        let times = (0..between(1..5)).map(|_| around - between(0..4) as i64 * SCRAPE_INTERVAL);
        let mut points: Vec<_> = times.map(|time| (time, value(time))).collect();
        if (around + SCRAPE_INTERVAL).floor(life) > around {
            points.push((around + SCRAPE_INTERVAL, SampleValue::STALE));
        }
        points.shuffle(&mut thread_rng());
        series.push((labels, points));
    }
    series
}

/// The points of the `number`-th OTLP request. The first is its marker: the only point of a series.
pub(crate) fn deltas(number: usize) -> Vec<SentDelta> {
    let marker = SentDelta { queue: format!("request-{number}"), time: now(), amount: 1 };
    let others = (0..between(0..4)).map(|_| SentDelta {
        queue: one_of(["mail", "images", "reports"]).into(),
        time: random_time(),
        amount: between(one_of([1..10, 1..1 << 40])),
    });
    [marker].into_iter().chain(others).collect()
}

pub(crate) fn encode_deltas(deltas: &[SentDelta]) -> Bytes {
    let points = deltas.iter().map(|delta| NumberDataPoint {
        attributes: vec![text(QUEUE, &delta.queue)],
        time_unix_nano: NanoTimestamp::from(delta.time).as_ns(),
        value: Some(Value::AsInt(delta.amount as i64)),
        ..Default::default()
    });
    let sum = Sum {
        data_points: points.collect(),
        aggregation_temporality: AggregationTemporality::Delta.into(),
        is_monotonic: true,
    };
    metrics_request(None, [metric(DELTA_METRIC, Data::Sum(sum))]).encode_to_vec().into()
}

/// Returns a counter's value at a time. It follows from the time, but now and then a sender
/// contradicts the others.
fn value(time: Timestamp) -> SampleValue {
    let value = time.offset_in(RESET_AFTER).as_ms() as f64 / 800.0;
    if one_in(30) { (value + 0.1).into() } else { value.into() }
}

fn random_time() -> Timestamp {
    let now = now();
    let midnight = now.floor(Millis::DAY);
    let less_than = |limit_ms| Millis::from_ms(between(0..limit_ms) as i64);
    let near = less_than(40_000) - Millis::from_secs(20);
    match between(0..10) {
        0 => now - less_than(3_600_000),
        1 | 2 => now.min(midnight + near),
        3 => midnight - Millis::DAY + near,
        _ => now - less_than(3000),
    }
}
